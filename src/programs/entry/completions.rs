//! `highwater completions`: prints the script with which a shell completes commands and flags.

use clap::Args;
use clap_complete::Shell;
use std::io::{self, Write};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  source <(highwater completions bash)
  highwater completions zsh > ~/.zfunc/_highwater
  highwater completions fish > ~/.config/fish/completions/highwater.fish")]
pub(crate) struct Completions {
    /// The shell that will run the script
    #[arg(ignore_case = true)]
    shell: Shell,
}

pub(crate) fn run(completions: &Completions, mut definition: clap::Command) -> anyhow::Result<()> {
    // The library panics if it cannot write, as into a closed pipe.
    let mut script = Vec::new();
    clap_complete::generate(completions.shell, &mut definition, "highwater", &mut script);
    Ok(io::stdout().write_all(&script)?)
}
