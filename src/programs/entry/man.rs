//! `highwater man`: writes the manual pages, for packages.

use anyhow::Context;
use clap::Args;
use highwater_platform::disk;
use std::io;
use std::path::{Path, PathBuf};

/// Write a manual page for each command into a directory.
#[derive(Debug, Args)]
pub(crate) struct Man {
    #[arg(value_parser = highwater_cli::options::path)]
    directory: PathBuf,
}

pub(crate) fn run(man: &Man, definition: clap::Command) -> anyhow::Result<()> {
    let mut definition = definition.disable_help_subcommand(true);
    // This gives each subcommand its full name and the global options.
    definition.build();
    disk::create_dir_all(&man.directory)
        .and_then(|()| write_pages(definition, &man.directory))
        .with_context(|| format!("cannot write the manual pages to {}", man.directory.display()))
}

/// Writes the pages of a command and its subcommands. The synopsis is the usage of `--help`, because clap_mangen's own
/// lists the options without their values.
fn write_pages(mut command: clap::Command, directory: &Path) -> io::Result<()> {
    for subcommand in command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set()) {
        write_pages(subcommand.clone(), directory)?;
    }
    let usage = command.render_usage().to_string().trim_start_matches("Usage:").to_owned();
    clap_mangen::Man::new(command.override_usage(usage)).generate_to(directory)?;
    Ok(())
}
