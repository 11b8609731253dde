//! Reads the replicas of a partition from the simulated disks, and compares them batch by batch.

use crate::cluster::Cluster;
use crate::cluster::node::Node;
use crate::machine::disk;
use highwater_proto::admin::{DescribeTopicResponse, Partition};
use highwater_records::batch::{self, BatchHeader};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// The batches of a replica by their base offsets.
pub type Log = BTreeMap<i64, (BatchHeader, Vec<u8>)>;

/// Reads the segments of one replica, each up to its first bytes that are no batch.
pub fn read(node: &Node, topic: &DescribeTopicResponse, partition: i32) -> Log {
    let directory = format!("{}-{partition}.{}", topic.name, topic.id.replace('-', ""));
    let is_segment = |path: &PathBuf| {
        path.extension().is_some_and(|end| end == "log")
            && path.parent().is_some_and(|above| above.ends_with(&directory))
    };
    disk::of(node.host, |disk| {
        let mut log = Log::new();
        for path in disk.files().into_iter().filter(is_segment) {
            let bytes = disk.content(&path, false);
            let batches = batch::batches(bytes).map_while(Result::ok);
            log.extend(batches.map(|found| (found.header.base_offset.0, (found.header, found.of(bytes).to_vec()))));
        }
        log
    })
}

/// Returns the number of a topic's replicas, or the first reason why they are not in sync and equal.
pub(super) fn compare(cluster: &Cluster, topic: &DescribeTopicResponse, may_have_flips: bool) -> Result<usize, String> {
    let of_partition = |partition: &Partition| {
        compare_partition(cluster, topic, partition, may_have_flips)
            .map_err(|why| format!("{}-{}: {why}", topic.name, partition.partition))
    };
    topic.partitions.iter().map(of_partition).sum()
}

fn compare_partition(
    cluster: &Cluster,
    topic: &DescribeTopicResponse,
    partition: &Partition,
    may_have_flips: bool,
) -> Result<usize, String> {
    let Partition { leader, replicas, isr, elr, .. } = partition;
    let offsets = partition.offsets.as_ref().filter(|offsets| offsets.told_by_leader && isr.len() == replicas.len());
    let offsets =
        offsets.ok_or_else(|| format!("leader {leader:?}, replicas {replicas:?}, ISR {isr:?}, ELR {elr:?}"))?;
    // Each replica compacts by itself, and keeps its own part of a tiered log. Retention removes whole segments, which
    // end at other offsets on each replica.
    let is_compacted =
        topic.internal || topic.configs.get("cleanup.policy").is_some_and(|policy| policy.contains("compact"));
    let is_tiered = partition.remote_bytes.is_some();
    let has_own_start = is_tiered || topic.configs.get("retention.bytes").is_some_and(|bytes| bytes != "-1");
    // In a mirror, and below feature level 6, a replica keeps a purge that the present leader has missed.
    let purged = cluster.purged.borrow().get(&(topic.name.clone(), partition.partition)).copied().unwrap_or(0);
    let mut first: Option<(i32, Log)> = None;
    for id in replicas {
        let node = cluster.node(*id).ok_or(format!("node {id} has a replica, but has left the cluster"))?;
        let mut log = read(&node, topic, partition.partition);
        log.retain(|base, (header, _)| *base < offsets.high_watermark && header.end_offset().0 > offsets.log_start);
        if let Some((base, _)) = log.iter().find(|(_, (header, bytes))| batch::compute_crc(bytes) != header.crc) {
            return Err(format!("node {id} has a damaged batch at offset {base}"));
        }
        if is_compacted {
            continue;
        }
        let own_start = log.keys().next().copied().unwrap_or(offsets.high_watermark);
        let start = if has_own_start { own_start } else { own_start.min(purged).max(offsets.log_start) };
        let end =
            log.iter().fold(start, |end, (base, (header, _))| if *base <= end { header.end_offset().0 } else { end });
        // A replica that downloads records from the bucket leaves out those of aborted transactions.
        let may_have_gaps = is_tiered && log.values().any(|(header, _)| header.is_transactional());
        if end < offsets.high_watermark && !may_have_gaps {
            return Err(format!("node {id} lacks offset {end}, below the high watermark {}", offsets.high_watermark));
        }
        let (other, reference) = first.get_or_insert_with(|| (*id, log.clone()));
        // A recovery accepts a flipped bit in a leader epoch if the epochs still rise (decision 6).
        let may_hide_flips = may_have_flips && [&log, reference].into_iter().all(has_rising_epochs);
        let agree = |ours: &[u8], theirs: &[u8]| ours == theirs || (may_hide_flips && is_epoch_flipped(ours, theirs));
        if let Some((base, _)) =
            log.iter().find(|(base, (_, bytes))| reference.get(base).is_some_and(|known| !agree(bytes, &known.1)))
        {
            return Err(format!("nodes {other} and {id} have different batches at offset {base}"));
        }
    }
    Ok(replicas.len())
}

fn has_rising_epochs(log: &Log) -> bool {
    log.values().map(|(header, _)| header.leader_epoch).is_sorted()
}

/// Whether two batches differ in one bit of their leader epochs, and in nothing else.
fn is_epoch_flipped(one: &[u8], other: &[u8]) -> bool {
    let differences =
        Vec::from_iter(one.iter().zip(other).map(|(a, b)| a ^ b).enumerate().filter(|(_, bits)| *bits != 0));
    matches!(differences[..], [(12..16, bits)] if bits.is_power_of_two())
}
