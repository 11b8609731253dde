//! `highwater tier status`.

use crate::cluster_access::{ClusterAccess, call_error};
use crate::json;
use crate::output::{self, Format, Table, or_dash};
use highwater_platform::clock;
use highwater_proto::admin::{DescribeTierRequest, DescribeTierResponse, TierLog, TierNode, TierPartition};
use highwater_text::amounts;
use serde_json::{Value, json};

pub(crate) async fn run(topic: Option<String>, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let request = DescribeTierRequest { topic: topic.clone().unwrap_or_default(), with_disks: false };
    let status = access.tier().await?.describe(request).await.map_err(call_error)?.into_inner();
    if format == Format::Json {
        return output::json(&to_json(&status));
    }
    if status.state == "off" {
        return output::line(
            "tiered storage is off; set highwater.tier.url on all nodes, or try `highwater dev --tiered`",
        );
    }
    print_bucket(&status)?;
    output::line("")?;
    node_table(&status.nodes).print()?;
    output::line("")?;
    match topic {
        _ if status.partitions.is_empty() => output::line("no topic is tiered; set remote.storage.enable=true on one"),
        Some(_) => partition_table(&status.partitions).print(),
        None => topic_table(&status.partitions).print(),
    }
}

fn print_bucket(status: &DescribeTierResponse) -> anyhow::Result<()> {
    output::line(format!("bucket      {}", status.url))?;
    for node in status.nodes.iter().filter(|node| !node.url.is_empty() && node.url != status.url) {
        output::line(format!("            but node {} uses {}", node.node, node.url))?;
    }
    output::line(format!("state       {}", status.state))?;
    if status.state == "read-only" {
        output::line(
            "            a restored copy of the bucket's owner; new records stay on the disks, without a backup",
        )?;
    }
    if !status.problem.is_empty() {
        output::line(format!("problem     {}", status.problem))?;
    }
    let Some(checkpoint) = status.checkpoint else { return Ok(()) };
    output::line(format!(
        "checkpoint  {}, written {} ago{}",
        checkpoint.number,
        amounts::duration(clock::wall_ms().saturating_sub(checkpoint.time_ms)),
        if status.has_encryption_key {
            ""
        } else {
            "; without users, because highwater.tier.encryption.key is not set"
        }
    ))
}

fn node_table(nodes: &[TierNode]) -> Table {
    let mut table = Table::new(&["node", "puts", "gets", "lists", "deletes", "errors", "problem"]);
    for node in nodes {
        let mut row = vec![node.node.to_string()];
        row.extend(["put", "get", "list", "delete"].map(|operation| or_dash(node.requests.get(operation))));
        row.extend([or_dash((!node.is_silent).then_some(node.errors)), node.problem.clone()]);
        table.row(row);
    }
    table
}

fn by_topic(partitions: &[TierPartition]) -> impl Iterator<Item = &[TierPartition]> {
    partitions.chunk_by(|a, b| a.topic == b.topic)
}

/// Returns the bytes on the leaders' disks, in the bucket, and not yet in the bucket. The first and the last are
/// unknown while a leader does not respond.
fn sizes(partitions: &[TierPartition]) -> [Option<u64>; 3] {
    let of_logs = |bytes: fn(TierLog) -> u64| partitions.iter().map(|one| one.log.map(bytes)).sum();
    let tiered = partitions.iter().map(|one| one.remote_bytes).sum();
    [of_logs(|log| log.local_bytes), Some(tiered), of_logs(|log| log.pending_bytes)]
}

const SIZE_HEADS: [&str; 3] = ["local", "remote", "to upload"];

fn size_cells(partitions: &[TierPartition]) -> impl Iterator<Item = String> + use<> {
    let is_silent = partitions.iter().any(|one| one.log.is_none());
    let problem = partitions.iter().map(|one| one.problem.as_str()).find(|problem| !problem.is_empty());
    let problem = problem.unwrap_or(if is_silent { "a leader does not respond" } else { "" });
    sizes(partitions).map(|bytes| or_dash(bytes.map(amounts::bytes))).into_iter().chain([problem.to_string()])
}

fn topic_table(partitions: &[TierPartition]) -> Table {
    let mut table =
        Table::new(&[&["topic", "partitions"][..], &SIZE_HEADS, &["problem"]].concat()).align_right(&SIZE_HEADS);
    for topic in by_topic(partitions) {
        table.row([topic[0].topic.clone(), topic.len().to_string()].into_iter().chain(size_cells(topic)).collect());
    }
    table
}

fn partition_table(partitions: &[TierPartition]) -> Table {
    let offsets = ["partition", "leader", "start", "local start", "tiered end", "high watermark"];
    let mut table = Table::new(&[&offsets[..], &SIZE_HEADS, &["problem"]].concat()).align_right(&SIZE_HEADS);
    for one in partitions {
        let cells = [
            one.partition.to_string(),
            or_dash(one.leader),
            one.start.to_string(),
            or_dash(one.log.map(|log| log.local_start)),
            one.tiered_end.to_string(),
            or_dash(one.log.map(|log| log.high_watermark)),
        ];
        table.row(cells.into_iter().chain(size_cells(std::slice::from_ref(one))).collect());
    }
    table
}

fn to_json(status: &DescribeTierResponse) -> Value {
    let nodes = status.nodes.iter().map(|node| {
        json!({
            "node": node.node, "url": node.url, "problem": node.problem, "requests": node.requests,
            "errors": node.errors,
        })
    });
    let partition = |one: &TierPartition| {
        json!({
            "partition": one.partition, "leader": one.leader, "start": one.start, "tiered_end": one.tiered_end,
            "local_start": one.log.map(|log| log.local_start), "high_watermark": one.log.map(|log| log.high_watermark),
            "local_bytes": one.log.map(|log| log.local_bytes), "remote_bytes": one.remote_bytes,
            "pending_bytes": one.log.map(|log| log.pending_bytes),
            "pending_since_ms": one.log.and_then(|log| log.pending_since_ms), "problem": one.problem,
        })
    };
    let topics = by_topic(&status.partitions).map(|topic| {
        let [local, tiered, pending] = sizes(topic);
        json!({
            "topic": topic[0].topic, "local_bytes": local, "remote_bytes": tiered, "pending_bytes": pending,
            "partitions": Value::from_iter(topic.iter().map(partition)),
        })
    });
    json!({
        "url": status.url, "state": status.state, "problem": status.problem,
        "checkpoint": status.checkpoint.as_ref().map(json::of),
        "has_encryption_key": status.has_encryption_key,
        "nodes": Value::from_iter(nodes), "topics": Value::from_iter(topics),
    })
}
