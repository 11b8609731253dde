//! `highwater broker`: list, disks, drain, undrain, remove.

mod drain;
mod vote;

use super::cluster_access::{BrokersClient, ClusterAccess, ReassignmentsClient, call_error};
use super::output::{self, Format, Table, or_dash};
use super::reassignments::{self, RemainingData};
use crate::admin::proto::{
    BrokerSummary, ListBrokersRequest, ListReassignmentsRequest, Liveness, MoveAwayRequest, Reassignment,
    SetDrainingRequest, UnregisterBrokerRequest,
};
use anyhow::Context;
use clap::{Args, Subcommand};
use serde_json::json;
use std::time::Duration;
use tokio::time::{MissedTickBehavior, interval};

const LINE_EVERY: Duration = Duration::from_secs(1);
/// After this many failures to reach a node, one after the other, the command stops watching.
const FAILURES_MAX: u32 = 10;

/// List, drain and remove brokers.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater broker list
  highwater broker disks
  highwater broker drain 3        move leadership away; the broker keeps its replicas in sync
  highwater broker undrain 3
  highwater broker remove 3       move its replicas to other brokers, then remove it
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
    /// Move leadership away from a broker, and place no new replicas on it, until it is undrained
    Drain {
        broker: i32,
        /// Wait until the broker leads nothing
        #[arg(long)]
        wait: bool,
    },
    /// Let a drained broker lead partitions and get new replicas again
    Undrain { broker: i32 },
    /// Move all replicas of a broker to other brokers, then remove it from the cluster
    ///
    /// The broker may be alive or dead. The command prints its progress every second. After Ctrl-C the moves continue.
    /// Run the command again to complete the removal, or with --cancel to undo it.
    ///
    /// A live broker cannot be removed, because its process would register again. When it has no replicas left, the
    /// command tells you to stop the process, and waits for that.
    ///
    /// At the end the node leaves the metadata quorum. If it is a voter, another node gets its vote. If there is no
    /// such node, the command warns; run it again when you have started one.
    Remove {
        broker: i32,
        /// Remove a dead broker at once, and copy its replicas to other brokers afterwards
        #[arg(long)]
        force: bool,
        /// Cancel the moves that are not complete, and let the broker lead and get replicas again
        #[arg(long, conflicts_with = "force")]
        cancel: bool,
    },
}

pub async fn run(broker: Broker, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let mut brokers = access.brokers().await?;
    match broker.command {
        Command::List => list(&mut brokers, format).await,
        Command::Disks => super::disks::list(access, format).await,
        Command::Drain { broker, wait } => {
            if wait {
                drain::and_wait(&mut brokers, broker, format).await?;
            }
            set_draining(&mut brokers, broker, true, format).await
        }
        Command::Undrain { broker } => set_draining(&mut brokers, broker, false, format).await,
        Command::Remove { broker, cancel: true, .. } => cancel(access, &mut brokers, broker, format).await,
        Command::Remove { broker, force, .. } => remove(access, brokers, broker, force, format).await,
    }
}

async fn summaries(brokers: &mut BrokersClient) -> anyhow::Result<Vec<BrokerSummary>> {
    let answer = brokers.list(ListBrokersRequest {}).await.map_err(call_error)?;
    Ok(answer.into_inner().brokers)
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
        let brokers = found.iter().map(|b| {
            json!({
                "id": b.id, "liveness": liveness(b), "draining": b.draining, "rack": b.rack, "leaders": b.leaders,
                "replicas": b.replicas, "arriving": b.arriving, "leaving": b.leaving,
            })
        });
        return output::json(&json!({ "brokers": brokers.collect::<Vec<_>>() }));
    }
    let mut table = Table::new(&["broker", "is", "drained", "rack", "leaders", "replicas", "arriving", "leaving"]);
    for broker in found {
        table.row(vec![
            broker.id.to_string(),
            liveness(&broker).to_string(),
            if broker.draining { "yes" } else { "no" }.to_string(),
            or_dash(broker.rack),
            broker.leaders.to_string(),
            broker.replicas.to_string(),
            broker.arriving.to_string(),
            broker.leaving.to_string(),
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

/// Tells a person to stop a live broker's process once the broker is empty.
fn ask_to_stop_process(broker: i32) -> String {
    format!(
        "broker {broker} has no replicas any more, but its process still runs: stop it now. This command waits for \
         that and then removes the broker. (After Ctrl-C, `highwater broker remove {broker}` continues; \
         `highwater broker remove {broker} --cancel` undoes the removal.)"
    )
}

async fn reassignments(client: &mut ReassignmentsClient, broker: i32) -> anyhow::Result<Vec<Reassignment>> {
    let request = ListReassignmentsRequest { topic: None, broker: Some(broker) };
    Ok(client.list(request).await.map_err(call_error)?.into_inner().reassignments)
}

async fn cancel(
    access: &ClusterAccess,
    brokers: &mut BrokersClient,
    broker: i32,
    format: Format,
) -> anyhow::Result<()> {
    let mut client = access.reassignments().await?;
    let leaving: Vec<Reassignment> =
        reassignments(&mut client, broker).await?.into_iter().filter(|r| r.removing.contains(&broker)).collect();
    let changes = leaving.iter().map(|r| reassignments::change(&r.topic, r.partition, Vec::new())).collect();
    reassignments::alter(&mut client, changes).await?;
    if format == Format::Table {
        output::line(format!("cancelled {} moves of replicas away from broker {broker}", leaving.len()))?;
    }
    set_draining(brokers, broker, false, format).await
}

async fn remove(
    access: &ClusterAccess,
    mut brokers: BrokersClient,
    broker: i32,
    force: bool,
    format: Format,
) -> anyhow::Result<()> {
    // Move replicas first, so that a broker that cannot be removed is not drained for nothing.
    match brokers.move_away(MoveAwayRequest { broker }).await {
        Ok(_) => empty_and_unregister(access, brokers, broker, force, format).await?,
        Err(status) if status.code() == tonic::Code::NotFound && vote::is_left_over(access, broker).await? => {}
        Err(status) => return Err(call_error(status)),
    }
    let vote::VoteOutcome { successor, warning } = vote::hand_over(access, broker).await.with_context(|| {
        format!("broker {broker} is unregistered, but still a member of the quorum; run the command again")
    })?;
    if let Some(warning) = &warning {
        output::note(&format!("warning: {warning}"));
    }
    if format == Format::Json {
        return output::json_line(
            &json!({"broker": broker, "removed": true, "vote_to": successor, "warning": warning}),
        );
    }
    if let Some(successor) = successor {
        output::line(format!("node {successor} votes instead of node {broker}"))?;
    }
    output::line(format!("broker {broker} is removed from the cluster"))
}

async fn empty_and_unregister(
    access: &ClusterAccess,
    mut brokers: BrokersClient,
    broker: i32,
    force: bool,
    format: Format,
) -> anyhow::Result<()> {
    brokers.set_draining(SetDrainingRequest { broker, draining: true }).await.map_err(call_error)?;
    let mut ticks = interval(LINE_EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut told_to_stop, mut failures) = (false, 0);
    loop {
        ticks.tick().await;
        let found = match summaries(&mut brokers).await {
            Ok(found) => found,
            // The node that was asked may be the one that is being removed, so try another.
            Err(error) if failures >= FAILURES_MAX => return Err(error),
            Err(_) => {
                failures += 1;
                brokers = access.brokers().await?;
                continue;
            }
        };
        failures = 0;
        let Some(summary) = found.iter().find(|b| b.id == broker) else { break };
        let dead = summary.liveness() == Liveness::Fenced;
        if summary.replicas == 0 || (force && dead) {
            if dead {
                brokers.unregister(UnregisterBrokerRequest { broker, force }).await.map_err(call_error)?;
                break;
            }
            if !std::mem::replace(&mut told_to_stop, true) {
                output::note(&ask_to_stop_process(broker));
            }
            continue;
        }
        let Ok(moving) = reassignments(&mut access.reassignments().await?, broker).await else { continue };
        let left = RemainingData::of(&moving);
        match format {
            Format::Table => output::line(format!(
                "{}  broker {broker}: {} partitions left, {left}",
                output::time_of_day(),
                summary.replicas
            ))?,
            Format::Json => output::json_line(&json!({
                "broker": broker, "partitions_left": summary.replicas, "bytes_left": left.bytes_left,
                "bytes_total": left.bytes_total, "records_left": left.records_left,
            }))?,
        }
        // Ask again in each round. Moves under way continue, and partitions that changed or were created meanwhile
        // begin to move.
        match brokers.move_away(MoveAwayRequest { broker }).await {
            Err(status) if status.code() == tonic::Code::FailedPrecondition => return Err(call_error(status)),
            // Other errors pass, such as a missing controller. The next round asks again.
            _ => {}
        }
    }
    Ok(())
}
