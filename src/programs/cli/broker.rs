//! `highwater broker`: list, disks, config, can-stop, drain, undrain, remove.

mod can_stop;
mod config;
mod drain;
mod remove;
mod stop;
mod vote;

use self::remove::{Remove, summaries};
use super::cluster_access::{BrokersClient, ClusterAccess, call_error};
use super::output::{self, Format, Table, or_dash};
use super::{json, reassignments};
use crate::cells;
use clap::{Args, Subcommand};
use highwater_proto::admin::{BrokerSummary, Liveness, Reassignment, SetDrainingRequest};
use serde_json::json;

/// List, drain and remove brokers.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater broker list
  highwater broker disks
  highwater broker config list 3
  highwater broker can-stop 3 --wait 10m
  highwater broker drain 3        move leadership away; the broker keeps its replicas in sync
  highwater broker undrain 3
  highwater broker remove 3       move its replicas to other brokers, then remove it
  highwater broker remove 3 --stop    also stop its process
  highwater broker remove 3 --cancel")]
pub struct Broker {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the brokers with their state, and the numbers of partitions that they lead and host
    List,
    /// List the log folders of all brokers: online, full or offline, with their space and replicas
    Disks,
    /// List, set and unset the configs of a broker, or the defaults of all brokers
    #[command(after_help = "\
Examples:
  highwater broker config list 2
  highwater broker config set default log.retention.ms=86400000
  highwater broker config set 2 max.connections=20000
  highwater broker config unset 2 max.connections")]
    Config(config::Config),
    /// Tell whether a node can stop now: exit code 0 if so, and 1 if not or if that is unknown
    ///
    /// A node can stop if each partition keeps its min.insync.replicas, and the metadata quorum keeps its majority.
    /// The command reserves nothing, so stop one node at a time, and ask again before the next.
    CanStop(can_stop::CanStop),
    /// Move leadership away from a broker, and place no new replicas on it, until it is undrained
    Drain {
        /// The id of the broker
        broker: i32,
        /// Wait until the broker leads nothing
        #[arg(long)]
        wait: bool,
    },
    /// Let a drained broker lead partitions and get new replicas again
    Undrain {
        /// The id of the broker
        broker: i32,
    },
    /// Move all replicas of a broker to other brokers, then remove it from the cluster
    ///
    /// The broker may be alive or dead. The command prints its progress every second. After Ctrl-C the moves continue.
    /// Run the command again to complete the removal, or with --cancel to undo it.
    ///
    /// A broker cannot be removed while its process runs, because it would register again. When the broker has no
    /// replicas left, the command tells you to stop the process, and waits for that. With --stop the command stops the
    /// process for you.
    ///
    /// At the end the node leaves the metadata quorum. If it is a voter, another node gets its vote. If there is no
    /// such node, the command warns; run it again when you have started one.
    Remove(Remove),
}

pub async fn run(broker: Broker, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    match broker.command {
        Command::List => list(&mut access.brokers().await?, format).await,
        Command::CanStop(command) => can_stop::run(command, access, format).await,
        Command::Config(command) => config::run(command, access, format).await,
        Command::Disks => super::disks::list(access, format).await,
        Command::Drain { broker, wait } => {
            let mut brokers = access.brokers().await?;
            if wait {
                drain::and_wait(&mut brokers, broker, format).await?;
            }
            set_draining(&mut brokers, broker, true, format).await
        }
        Command::Undrain { broker } => set_draining(&mut access.brokers().await?, broker, false, format).await,
        Command::Remove(Remove { broker, cancel: true, .. }) => {
            cancel(access, &mut access.brokers().await?, broker, format).await
        }
        Command::Remove(removal) => remove::run(removal, access, format).await,
    }
}

fn liveness(summary: &BrokerSummary) -> &'static str {
    match summary.liveness() {
        Liveness::Unspecified => "unknown",
        Liveness::Alive => "alive",
        Liveness::Fenced => "fenced",
        Liveness::ShuttingDown => "shutting down",
    }
}

async fn list(brokers: &mut BrokersClient, format: Format) -> anyhow::Result<()> {
    let found = summaries(brokers).await?;
    if format == Format::Json {
        let brokers = found.iter().map(|broker| json::with(broker, json!({ "liveness": liveness(broker) })));
        return output::json(&json!({ "brokers": brokers.collect::<Vec<_>>() }));
    }
    let mut table = Table::new(&["broker", "is", "drained", "rack", "leaders", "replicas", "arriving", "leaving"]);
    for broker in found {
        table.row(cells![
            broker.id,
            liveness(&broker),
            if broker.draining { "yes" } else { "no" },
            or_dash(broker.rack),
            broker.leaders,
            broker.replicas,
            broker.arriving,
            broker.leaving
        ]);
    }
    table.print()
}

async fn set_draining(brokers: &mut BrokersClient, broker: i32, draining: bool, format: Format) -> anyhow::Result<()> {
    let request = SetDrainingRequest { broker, draining };
    brokers.set_draining(request).await.map_err(call_error)?;
    let leads = summaries(brokers).await?.iter().find(|b| b.id == broker).map_or(0, |b| b.leaders);
    match format {
        Format::Json => output::json(&json!({"broker": broker, "draining": draining, "leaders": leads})),
        Format::Table if !draining => output::line(format!("broker {broker} may lead and take replicas again")),
        Format::Table if leads == 0 => output::line(format!("broker {broker} is drained: it leads nothing")),
        Format::Table => output::line(format!(
            "broker {broker} is drained, but still leads {leads} partitions that no other broker can lead now; they \
             move when another replica is in sync"
        )),
    }
}

async fn cancel(
    access: &ClusterAccess,
    brokers: &mut BrokersClient,
    broker: i32,
    format: Format,
) -> anyhow::Result<()> {
    let mut client = access.reassignments().await?;
    let leaving: Vec<Reassignment> =
        remove::reassignments(access, broker).await?.into_iter().filter(|r| r.removing.contains(&broker)).collect();
    let changes = leaving.iter().map(|r| reassignments::change(&r.topic, r.partition, Vec::new())).collect();
    reassignments::alter(&mut client, changes).await?;
    if format == Format::Table {
        output::line(format!("cancelled {} moves of replicas away from broker {broker}", leaving.len()))?;
    }
    set_draining(brokers, broker, false, format).await
}
