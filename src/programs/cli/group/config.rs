//! `highwater group config`. It asks before a change that gives up dead letters.

use crate::cluster_access::ClusterAccess;
use crate::dynamic_configs::{self, Command, GroupName};
use crate::output::Format;
use anyhow::ensure;
use clap::Args;
use highwater_config::share::DEAD_LETTER_TOPIC;

#[derive(Debug, Args)]
pub(crate) struct Config {
    #[command(subcommand)]
    command: Command<GroupName>,
    /// Do not ask before unsetting the group's dead-letter topic, even if dead letters that are not written yet are
    /// lost
    #[arg(long, global = true)]
    yes: bool,
}

pub(crate) async fn run(Config { command, yes }: Config, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let may_ask = match &command {
        Command::Set { configs, validate_only: false, .. } => {
            configs.iter().any(|(name, value)| name == DEAD_LETTER_TOPIC.name() && value.is_empty())
        }
        Command::Unset { names, .. } => names.iter().any(|name| name == DEAD_LETTER_TOPIC.name()),
        _ => false,
    };
    ensure!(may_ask || !yes, "--yes applies only to a change that removes {DEAD_LETTER_TOPIC}; leave it out");
    dynamic_configs::run(command, yes, access, format).await
}
