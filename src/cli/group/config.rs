//! `highwater group config`. It asks before a change that gives up dead letters.

use crate::cluster_access::ClusterAccess;
use crate::dynamic_configs::{self, Command, GroupName};
use crate::output::Format;
use crate::waiting_letters;
use anyhow::{Context, ensure};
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
    let Some(group) = group_losing_its_topic(&command) else {
        ensure!(!yes, "--yes applies only to a change that removes {DEAD_LETTER_TOPIC}; leave it out");
        return dynamic_configs::run(command, access, format).await;
    };
    let described = match waiting_letters::describe(access, group).await {
        Err(_) if yes => None,
        described => described.context("cannot check whether dead letters wait; --yes gives them up unseen")?,
    };
    let records = described.and_then(|group| group.queue).map_or(0, |queue| queue.archiving);
    if records > 0 {
        waiting_letters::confirm(group, records, yes)?;
    }
    dynamic_configs::run(command, access, format).await
}

fn group_losing_its_topic(command: &Command<GroupName>) -> Option<&str> {
    let (target, is_removed) = match command {
        Command::Set { target, configs, validate_only: false, .. } => {
            (target, configs.iter().any(|(name, value)| name == DEAD_LETTER_TOPIC.name() && value.is_empty()))
        }
        Command::Unset { target, names, .. } => (target, names.iter().any(|name| name == DEAD_LETTER_TOPIC.name())),
        _ => return None,
    };
    is_removed.then_some(target.group.as_str())
}
