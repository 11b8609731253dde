//! `highwater topic reassign`: moves the partitions of a topic to other brokers, or changes their number of replicas.

use super::move_plan;
use crate::cluster_access::{ClusterAccess, ReassignmentsClient, call_error};
use crate::output::{self, Format, Table, list, or_dash};
use crate::progress::{MoveProgress, each_second};
use crate::reassignments::{alter, change, obstacles};
use crate::{cells, json};
use clap::Args;
use highwater_proto::admin::{
    DescribeTopicRequest, ListReassignmentsRequest, MoveTopicRequest, Partition, Reassignment,
};
use serde_json::json;
use std::collections::BTreeSet;

#[derive(Debug, Args)]
pub(crate) struct Reassign {
    /// The name of the topic
    name: String,
    /// Move only this partition. Without it, all partitions move, and the brokers of --replicas take turns as preferred
    /// leader
    #[arg(long, short = 'p', value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// The brokers that get the replicas, the preferred leader first
    #[arg(
        long,
        short = 'r',
        value_name = "ID,…",
        value_delimiter = ',',
        required_unless_present_any = ["status", "cancel", "replication_factor"],
        conflicts_with_all = ["status", "cancel", "replication_factor"]
    )]
    replicas: Vec<i32>,
    /// Add or drop replicas until each partition has this many, evenly over racks and brokers
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..), conflicts_with_all = ["status", "cancel"])]
    replication_factor: Option<u32>,
    /// Show the plan, and move nothing
    #[arg(long, conflicts_with_all = ["status", "cancel", "no_wait"])]
    dry_run: bool,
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

pub(crate) async fn run(reassign: Reassign, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let Reassign { name, partition, replicas, replication_factor, dry_run, status, cancel, no_wait } = reassign;
    let mut client = access.reassignments().await?;
    let partitions = partitions(access, &name).await?;
    if let Some(number) = partition.filter(|number| partitions.iter().all(|known| known.partition != *number)) {
        anyhow::bail!("topic '{name}' has no partition {number}; it has {}", partitions.len());
    }
    if status {
        let moving = moving(&mut client, &name, partition).await?;
        return match format {
            Format::Json => output::json(&json!({"reassignments": json::list(&moving)})),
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
    let request = MoveTopicRequest { topic: name.clone(), partition, replication_factor, replicas, plan_id: None };
    if dry_run {
        return move_plan::show(access, request, format).await;
    }
    let numbers = partition.map_or_else(|| partitions.iter().map(|p| p.partition).collect(), |only| vec![only]);
    let count = move_plan::begin(access, &request, &numbers, format).await?;
    if no_wait {
        return match format {
            Format::Json => output::json(&json!({"topic": name, "moving": count})),
            Format::Table => output::line(format!("{count} partitions of topic {name} began to move; see --status")),
        };
    }
    wait(&mut client, &name, partition, format).await?;
    check_arrival(access, &request, &numbers).await?;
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
async fn check_arrival(access: &ClusterAccess, request: &MoveTopicRequest, numbers: &[i32]) -> anyhow::Result<()> {
    let name = &request.topic;
    let present = partitions(access, name).await?;
    let has_arrived = |number: i32| {
        let found = usize::try_from(number).ok().and_then(|index| present.get(index));
        found.is_some_and(|found| match request.replication_factor {
            Some(factor) => found.replicas.len() == factor as usize + found.removing.len(),
            // The balancer may choose another preferred leader at any time.
            None => BTreeSet::from_iter(&found.replicas) == BTreeSet::from_iter(&request.replicas),
        })
    };
    let astray: Vec<i32> = numbers.iter().copied().filter(|number| !has_arrived(*number)).collect();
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
    let mut ticks = each_second();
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
        table.row(cells![
            r.partition,
            or_dash(r.leader),
            list(&r.from),
            list(&r.to),
            list(&r.adding),
            list(&r.removing),
            list(&r.isr),
            or_dash(r.bytes_left),
            or_dash(r.records_left)
        ]);
    }
    table.print()?;
    obstacles(moving).iter().for_each(|warning| output::note(warning));
    Ok(())
}
