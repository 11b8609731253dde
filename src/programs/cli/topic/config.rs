//! `highwater topic config`. It asks before an inherited config deletes records, because the command does not show that
//! value.

use crate::cluster_access::ClusterAccess;
use crate::dynamic_configs::{self, Command, TopicName};
use crate::output::Format;
use anyhow::ensure;
use clap::Args;
use highwater_config::topic::{CLEANUP_POLICY, RETENTION_BYTES, RETENTION_MS};

const DELETING_CONFIGS: [&str; 3] = [RETENTION_MS.name(), RETENTION_BYTES.name(), CLEANUP_POLICY.name()];

#[derive(Debug, Args)]
pub(crate) struct Config {
    #[command(subcommand)]
    command: Command<TopicName>,
    /// Do not ask before unsetting retention.ms, retention.bytes or cleanup.policy, even if the brokers' value deletes
    /// records
    #[arg(long, global = true)]
    yes: bool,
}

pub(crate) async fn run(Config { command, yes }: Config, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let is_deleting = |name: &String| DELETING_CONFIGS.contains(&name.as_str());
    let may_ask = matches!(&command, Command::Unset { names, .. } if names.iter().any(is_deleting));
    ensure!(may_ask || !yes, "--yes applies only when you unset {}; leave it out", DELETING_CONFIGS.join(", "));
    dynamic_configs::run(command, yes, access, format).await
}
