//! Reads the replicas of a partition from the simulated disks, and has them compared with the committed records.

use crate::cluster::node::Node;
use crate::inside;
use crate::machine::disk;
use highwater_ids::{BrokerId, ClusterId, Offset, TopicId, TopicPartition};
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

/// Returns the number of a topic's replicas, or the first reason why one is out of sync or lacks a committed record.
pub(super) fn compare(cluster: ClusterId, topic: &DescribeTopicResponse) -> Result<usize, String> {
    let topic_id = TopicId(topic.id.parse().map_err(|_| "a topic has no id")?);
    for Partition { partition, leader, replicas, isr, elr, offsets, .. } in &topic.partitions {
        let (id, name) = (TopicPartition::new(topic_id, *partition), format!("{}-{partition}", topic.name));
        let offsets = offsets.as_ref().filter(|offsets| offsets.told_by_leader && isr.len() == replicas.len());
        let offsets = offsets.ok_or(format!("{name}: leader {leader:?} of {replicas:?}, ISR {isr:?}, ELR {elr:?}"))?;
        for broker in replicas {
            let compared = inside::compare_at_rest(cluster, id, BrokerId(*broker), Offset(offsets.high_watermark));
            compared.map_err(|why| format!("{name} on node {broker}: {why}"))?;
        }
    }
    Ok(topic.partitions.iter().map(|partition| partition.replicas.len()).sum())
}
