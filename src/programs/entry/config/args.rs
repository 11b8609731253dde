//! The subcommands of `highwater config`.

use super::check::{self, Sources};
use super::init::{self, Init};
use clap::{Args, Subcommand};
use highwater_cli::output::Format;
use std::path::PathBuf;
use std::process::ExitCode;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater config check server.properties
  highwater config convert server.properties --to highwater.toml
  highwater config init --nodes host-a,host-b,host-c")]
pub(crate) struct Config {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List all problems of a configuration, and the ports that the node would open
    ///
    /// It reads what `highwater serve` would read: the file, environment variables, and the certificates that they name.
    /// It changes nothing. The exit code is 2 if it finds an error.
    Check {
        #[command(flatten)]
        sources: Sources,
        /// Also call the listed controllers, to see that the running nodes accept this node's TLS settings
        #[arg(long)]
        peers: bool,
    },
    /// Translate Kafka's server.properties or KAFKA_… variables into a TOML file
    Convert {
        #[command(flatten)]
        sources: Sources,
        /// Write this new file, which only its owner may read, and print nothing
        #[arg(long, value_name = "FILE")]
        to: Option<PathBuf>,
    },
    /// Write a configuration file for each machine of a new cluster, without TLS and logins
    Init(Init),
}

pub(crate) fn run(config: Config, format: Format) -> anyhow::Result<ExitCode> {
    match config.command {
        Command::Check { sources, peers } => check::check(&sources, peers, format),
        Command::Convert { sources, to } => check::convert(&sources, to.as_deref()),
        Command::Init(init) => init::run(&init, format).map(|()| ExitCode::SUCCESS),
    }
}
