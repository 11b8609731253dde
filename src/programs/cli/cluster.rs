//! `highwater cluster`: the state of nodes and partitions, events, upgrades, and the ways back after a disaster.

mod hold;
mod recover;
mod recovery_report;
mod restore;
pub mod status;
mod upgrade;

use super::cluster_access::{ClusterAccess, call_error};
use super::events::watcher::Watcher;
use super::events::{self, EventLines};
use super::output::{self, Format};
use super::staleness;
use clap::{Args, Subcommand};
use highwater_platform::clock;
use serde_json::json;
use std::time::Duration;

/// Describe the cluster, watch its events, finalize an upgrade, and recover or restore it.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater cluster status
  highwater cluster watch                       print elections, with their reasons, and other events
  highwater cluster watch -o json --from 120    print events after Raft index 120, one JSON object a line
  highwater cluster ready --admin host:9094     check one node; exit code 0 if it is ready
  highwater cluster upgrade status              show the nodes' releases, and whether a rollback is possible
  highwater cluster recover --lost 2,3          plan to go on without the lost majority
  highwater cluster restore                     rebuild a lost cluster in this new one, from the bucket
  highwater cluster hold release                after either: see what retention would delete, and allow it")]
pub struct Cluster {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Show health, nodes, controller, quorum and partitions, as one node sees them; exit code 1 if it has no quorum
    Status,
    /// Print events as they happen, until Ctrl-C; if the connection to a node is lost, continue with another node
    Watch {
        /// Begin with the events after this Raft index, instead of with new ones
        #[arg(long, value_name = "INDEX")]
        from: Option<u64>,
        /// Also print once a second the Raft index up to which all events were printed
        #[arg(long)]
        progress: bool,
    },
    /// Check whether nodes are ready for clients; exit code 0 if all are, else 1
    Ready,
    /// Show the state of an upgrade, or finalize it
    #[command(subcommand)]
    Upgrade(upgrade::Upgrade),
    /// Go on with the surviving nodes, after a majority of the controllers has lost its data directories
    ///
    /// The command shows a plan, which says for each partition whether acknowledged records may be missing. It changes
    /// nothing until you confirm the plan. If it is interrupted, the nodes finish the recovery by themselves.
    ///
    /// Do not use it for nodes that are only down or cut off. Start or reconnect those instead, because a node that was
    /// called lost can never return with its data.
    Recover(recover::Recover),
    /// Rebuild a lost cluster from its bucket: topics, tiered records, configs, users, ACLs, quotas and group offsets
    ///
    /// First start a new cluster with empty data directories and the old cluster's highwater.tier configs. Keep clients
    /// away until the restore is complete. If it is interrupted, run it again.
    ///
    /// For a drill beside the running cluster, give --read-only. With --topic, the command runs against the cluster that
    /// owns the bucket, and brings back one topic: --topic orders --as orders-old.
    Restore(restore::Restore),
    /// Show or end the hold on deletions that a recovery or a restore has begun
    ///
    /// The configs may be outdated after both. So retention, compaction, the expiry of offsets and the collection of
    /// garbage wait until you have seen what they would delete.
    #[command(subcommand)]
    Hold(hold::Hold),
}

impl Cluster {
    pub fn is_watch(&self) -> bool {
        matches!(self.command, Command::Watch { .. })
    }
}

pub async fn run(cluster: Cluster, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    match cluster.command {
        Command::Status => status::run(access, format).await,
        Command::Watch { from, progress } => watch(access, format, from, progress).await,
        Command::Ready => ready(access).await,
        Command::Upgrade(upgrade) => upgrade::run(upgrade, access, format).await,
        Command::Recover(recover) => recover::run(recover, access, format).await,
        Command::Hold(hold) => hold::run(hold, access, format).await,
        Command::Restore(restore) => restore::run(restore, access, format).await,
    }
}

async fn watch(access: &ClusterAccess, format: Format, from: Option<u64>, progress: bool) -> anyhow::Result<()> {
    let mut watcher = Watcher::connect(access.clone(), from).await?;
    let mut lines = EventLines::new(from.is_some(), clock::wall_ms());
    if format == Format::Table {
        output::line(format!(
            "watching {}; times are UTC, numbers are Raft indexes; stop with Ctrl-C",
            watcher.address()
        ))?;
    }
    let mut was_stale = false;
    loop {
        let message = watcher.next(|lost| output::note(&format!("{} {lost}", output::time_of_day()))).await;
        let message = message.map_err(call_error)?;
        match (message.stale_ms, was_stale) {
            (Some(stale_ms), false) => {
                let node = format!("the node at {}", watcher.address());
                output::note(&format!(
                    "{} warning: {}",
                    output::time_of_day(),
                    staleness::explanation(&node, stale_ms)
                ));
            }
            (None, true) => output::note(&format!("{} {} has a quorum", output::time_of_day(), watcher.address())),
            _ => {}
        }
        was_stale = message.stale_ms.is_some();
        for event in &message.events {
            match format {
                Format::Json => output::json_line(&events::to_json(message.index, event))?,
                Format::Table => output::lines(lines.line(message.index, event, clock::wall_ms()))?,
            }
        }
        if message.events.is_empty() {
            lines.reached_now();
        }
        if progress && message.events.is_empty() {
            match format {
                Format::Json => output::json_line(&json!({"index": message.index, "event": "progress"}))?,
                Format::Table => output::line(format!("{} {:>6}", output::time_of_day(), message.index))?,
            }
        }
    }
}

async fn ready(access: &ClusterAccess) -> anyhow::Result<()> {
    for address in &access.admin {
        let probed = tokio::time::timeout(Duration::from_secs(3), access.probe(address)).await;
        match probed.unwrap_or_else(|_| Err("no answer".to_string())) {
            Ok((_, true)) => {
                output::line(format!("{address} is ready"))?;
            }
            Ok((_, false)) => anyhow::bail!("{address} is not ready: it is starting, or cut off from the cluster"),
            Err(error) => anyhow::bail!("{address}: {error}\n{}", access.settings.advice()),
        }
    }
    Ok(())
}
