//! `highwater topic reassign`: moves the partitions of a topic to other brokers.

use crate::admin::proto::{
    DescribeTopicRequest, ListReassignmentsRequest, Partition, Reassignment, ReassignmentChange,
};
use crate::cli::cluster_access::{ClusterAccess, ReassignmentsClient, call_error};
use crate::cli::output::{self, Format, Table, list, or_dash};
use crate::cli::progress::MoveProgress;
use crate::cli::reassignments::{alter, change};
use crate::cli::tier::disks;
use clap::Args;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{MissedTickBehavior, interval};

const LINE_EVERY: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
pub struct Reassign {
    name: String,
    /// Move only this partition [default: all, with each of the brokers as preferred leader in turn]
    #[arg(long, short = 'p', value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// The brokers that get the replicas, the preferred leader first
    #[arg(
        long,
        short = 'r',
        value_name = "ID,…",
        value_delimiter = ',',
        required_unless_present_any = ["status", "cancel"],
        conflicts_with_all = ["status", "cancel"]
    )]
    replicas: Vec<i32>,
    /// Show the progress of the present moves
    #[arg(long, conflicts_with = "cancel")]
    status: bool,
    /// Cancel the present moves, and restore the old replicas
    #[arg(long)]
    cancel: bool,
    /// Do not wait until the moves are complete
    #[arg(long, conflicts_with_all = ["status", "cancel"])]
    no_wait: bool,
}

/// Returns the replicas of a partition: partition n prefers the n-th broker, and the others follow in turn.
fn rotated_replicas(replicas: &[i32], partition: i32) -> Vec<i32> {
    let mut turned = replicas.to_vec();
    let by = usize::try_from(partition).unwrap_or(0) % turned.len().max(1);
    turned.rotate_left(by);
    turned
}

pub async fn run(reassign: Reassign, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let Reassign { name, partition, replicas, status, cancel, no_wait } = reassign;
    let mut client = access.reassignments().await?;
    let partitions = partitions(access, &name).await?;
    if let Some(number) = partition.filter(|number| partitions.iter().all(|known| known.partition != *number)) {
        anyhow::bail!("topic '{name}' has no partition {number}; it has {}", partitions.len());
    }
    if status {
        let moving = moving(&mut client, &name, partition).await?;
        return match format {
            Format::Json => output::json(&json!({"reassignments": moving.iter().map(to_json).collect::<Vec<_>>()})),
            Format::Table => print(&moving),
        };
    }
    if cancel {
        let moving = moving(&mut client, &name, partition).await?;
        anyhow::ensure!(!moving.is_empty(), "no partition of topic {name} is being moved");
        let changes = moving.iter().map(|r| change(&name, r.partition, Vec::new())).collect();
        alter(&mut client, changes).await?;
        return match format {
            Format::Json => output::json(&json!({"topic": name, "cancelled": moving.len()})),
            Format::Table => output::line(format!("cancelled {} moves of topic {name}", moving.len())),
        };
    }
    let changes: Vec<_> = match partition {
        Some(partition) => vec![change(&name, partition, replicas)],
        None => {
            let numbers = partitions.iter().map(|p| p.partition);
            numbers.map(|number| change(&name, number, rotated_replicas(&replicas, number))).collect()
        }
    };
    disks::check_leaving(access, &name, &changes, format).await?;
    let count = changes.len();
    let refusal = "some moves were refused; any others have begun, see --status";
    alter(&mut client, changes.clone())
        .await
        .map_err(|error| if count > 1 { error.context(refusal) } else { error })?;
    if no_wait {
        return match format {
            Format::Json => output::json(&json!({"topic": name, "moving": count})),
            Format::Table => output::line(format!("{count} partitions of topic {name} began to move; see --status")),
        };
    }
    wait(&mut client, &name, partition, format).await?;
    check_arrival(access, &name, &changes).await?;
    match format {
        Format::Json => output::json_line(&json!({"topic": name, "partitions_left": 0})),
        Format::Table => output::line(format!("all moves of topic {name} are complete")),
    }
}

async fn partitions(access: &ClusterAccess, name: &str) -> anyhow::Result<Vec<Partition>> {
    let request = DescribeTopicRequest { name: name.to_string(), local_only: true };
    Ok(access.topics().await?.describe(request).await.map_err(call_error)?.into_inner().partitions)
}

/// Fails unless the partitions are on the wanted brokers. A move also ends when somebody cancels or replaces it.
async fn check_arrival(access: &ClusterAccess, name: &str, changes: &[ReassignmentChange]) -> anyhow::Result<()> {
    let present = partitions(access, name).await?;
    let has_arrived = |change: &ReassignmentChange| {
        let found = usize::try_from(change.partition).ok().and_then(|index| present.get(index));
        // The balancer may choose another preferred leader at any time.
        found.is_some_and(|found| BTreeSet::from_iter(&found.replicas) == BTreeSet::from_iter(&change.replicas))
    };
    let astray: Vec<i32> =
        changes.iter().filter(|change| !has_arrived(change)).map(|change| change.partition).collect();
    anyhow::ensure!(
        astray.is_empty(),
        "partitions {} of topic {name} are not on the wanted brokers: their moves were cancelled or replaced; see \
         `highwater topic describe {name}`",
        list(&astray)
    );
    Ok(())
}

/// Shows the progress each second until no partition moves. Ctrl-C ends the watching; the moves continue.
async fn wait(
    client: &mut ReassignmentsClient,
    name: &str,
    partition: Option<i32>,
    format: Format,
) -> anyhow::Result<()> {
    let mut ticks = interval(LINE_EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut progress = MoveProgress::new(&format!("topic {name}"), json!({"topic": name}), format);
    loop {
        ticks.tick().await;
        let moving = moving(client, name, partition).await?;
        if moving.is_empty() {
            return Ok(());
        }
        progress.show(moving.len(), &moving)?;
    }
}

async fn moving(
    client: &mut ReassignmentsClient,
    topic: &str,
    partition: Option<i32>,
) -> anyhow::Result<Vec<Reassignment>> {
    let request = ListReassignmentsRequest { topic: Some(topic.to_string()), broker: None };
    let found = client.list(request).await.map_err(call_error)?.into_inner().reassignments;
    Ok(found.into_iter().filter(|r| partition.is_none_or(|p| p == r.partition)).collect())
}

fn print(moving: &[Reassignment]) -> anyhow::Result<()> {
    let head = &["partition", "leader", "from", "to", "adding", "removing", "in sync", "bytes left", "records left"];
    let mut table = Table::new(head);
    for r in moving {
        table.row(vec![
            r.partition.to_string(),
            or_dash(r.leader),
            list(&r.from),
            list(&r.to),
            list(&r.adding),
            list(&r.removing),
            list(&r.isr),
            or_dash(r.bytes_left),
            or_dash(r.records_left),
        ]);
    }
    table.print()
}

fn to_json(r: &Reassignment) -> Value {
    json!({
        "topic": r.topic, "partition": r.partition, "leader": r.leader, "from": r.from, "to": r.to,
        "adding": r.adding, "removing": r.removing, "isr": r.isr, "bytes_total": r.bytes_total,
        "bytes_left": r.bytes_left, "records_left": r.records_left,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_prefer_the_brokers_in_turn() {
        assert_eq!(rotated_replicas(&[1, 2, 4], 0), [1, 2, 4]);
        assert_eq!(rotated_replicas(&[1, 2, 4], 1), [2, 4, 1]);
        assert_eq!(rotated_replicas(&[1, 2, 4], 5), [4, 1, 2]);
    }
}
