//! `highwater broker config`. It asks before a change of the groups claim.

use crate::cluster_access::ClusterAccess;
use crate::dynamic_configs::{self, BrokerName, Command};
use crate::output::Format;
use anyhow::ensure;
use clap::Args;
use highwater_config::sign_on::GROUPS_CLAIM;

#[derive(Debug, Args)]
pub(crate) struct Config {
    #[command(subcommand)]
    command: Command<BrokerName>,
    /// Do not ask before a change of highwater.oidc.groups.claim, by which ACLs for groups begin or cease to count
    #[arg(long, global = true)]
    yes: bool,
}

pub(crate) async fn run(Config { command, yes }: Config, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let may_ask = match &command {
        Command::Set { configs, validate_only: false, .. } => {
            configs.iter().any(|(name, _)| name == GROUPS_CLAIM.name())
        }
        Command::Unset { names, .. } => names.iter().any(|name| name == GROUPS_CLAIM.name()),
        _ => false,
    };
    ensure!(may_ask || !yes, "--yes applies only to a change of {GROUPS_CLAIM}; leave it out");
    dynamic_configs::run(command, yes, access, format).await
}
