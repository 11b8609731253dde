//! `highwater topic config`. It asks before an inherited config deletes records, because the command does not show that
//! value.

use crate::cluster_access::{ClusterAccess, call_error};
use crate::confirmation;
use crate::dynamic_configs::{self, Command, TopicName};
use crate::output::{self, Format};
use anyhow::ensure;
use clap::Args;
use highwater_config::topic::{CLEANUP_POLICY, RETENTION_BYTES, RETENTION_MS};
use highwater_proto::admin::AlterConfigsRequest;
use highwater_proto::admin::configs_client::ConfigsClient;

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
    match &command {
        Command::Unset { target, names, .. } if names.iter().any(|name| DELETING_CONFIGS.contains(&name.as_str())) => {
            let (topic, unset) = (&target.topic, names.clone());
            let request =
                AlterConfigsRequest { topic: Some(topic.clone()), unset, validate_only: true, ..Default::default() };
            let checked = ConfigsClient::new(access.admin().await?).alter(request).await.map_err(call_error)?;
            let losses = checked.into_inner().losses;
            for loss in &losses {
                output::note(&format!("warning: topic {topic} inherits the brokers' value, and {loss}"));
            }
            if !losses.is_empty() && !yes {
                confirmation::ask(topic, "nothing was changed")?;
            }
        }
        _ => ensure!(!yes, "--yes applies only when you unset {}; leave it out", DELETING_CONFIGS.join(", ")),
    }
    dynamic_configs::run(command, access, format).await
}
