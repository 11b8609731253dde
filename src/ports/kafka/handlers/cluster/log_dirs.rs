//! DescribeLogDirs (KIP-113, KIP-827): tells where this broker's logs lie, how large they are, and how much space is
//! left.
//!
//! A broker answers only for replicas that it has itself: kafka-reassign-partitions and
//! kafka-log-dirs ask each broker for its own.

use crate::authorize::proof::Authorized;
use crate::context::{RequestContext, Services};
use crate::errors::Code;
use crate::names::{text, topic_name};
use highwater_log::disk::folder_set::Move;
use highwater_log::disk::folder_set::member::Member;
use highwater_platform::{disk, threads};
use highwater_replica::status::PartitionStatus;
use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

/// Stands for bytes of the file system that are not known.
const UNKNOWN: i64 = -1;

pub(crate) async fn describe(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<DescribeLogDirsRequest>,
) -> DescribeLogDirsResponse {
    let services = context.services.clone();
    // The kernel may have to ask the disk for the size of the file system.
    let read = threads::spawn_blocking(move || describe_folders(&services, &request));
    // The task fails only when the node is stopping.
    DescribeLogDirsResponse::default().with_results(read.await.unwrap_or_default())
}

fn describe_folders(services: &Services, request: &DescribeLogDirsRequest) -> Vec<DescribeLogDirsResult> {
    let (folders, asked) = (services.local_partitions.folders(), RequestedPartitions::of(request));
    let moves = folders.moves();
    let mut rows = vec![BTreeMap::<String, Vec<DescribeLogDirsPartition>>::new(); folders.members().len()];
    for partition in services.local_partitions.all() {
        let id = partition.id;
        let Some(number) = folders.number_of(id).filter(|_| asked.has(&partition.topic, id.partition)) else {
            continue;
        };
        let status = partition.status();
        let mut add = |number: usize, row| rows[number].entry(partition.topic.to_string()).or_default().push(row);
        add(number, of_partition(id.partition, &status));
        if let Some(moving) = moves.get(&id).filter(|moving| moving.target != number) {
            add(moving.target, of_copy(id.partition, &status, moving));
        }
    }
    let describe = |(member, rows): (&Member, _)| {
        let Ok(folder) = member.online() else { return refused(&member.path) };
        // Tools compare this name with the one in `log_dirs`. Without that key, it is the name that 0.1.0 gave.
        let name = if services.config.log_dirs.is_empty() { folder.path() } else { &member.path };
        found(name, rows, (disk::total_space(folder.path()), disk::free_space(folder.path())))
    };
    folders.members().iter().zip(rows).map(describe).collect()
}

/// The topics and partitions that a request names; `None` means all.
struct RequestedPartitions<'a>(Option<BTreeMap<&'a str, BTreeSet<i32>>>);

impl RequestedPartitions<'_> {
    fn of(request: &DescribeLogDirsRequest) -> RequestedPartitions<'_> {
        let named = request.topics.as_ref().map(|topics| {
            let mut named: BTreeMap<&str, BTreeSet<i32>> = BTreeMap::new();
            for topic in topics {
                named.entry(&topic.topic).or_default().extend(&topic.partitions);
            }
            named
        });
        RequestedPartitions(named)
    }

    fn has(&self, topic: &str, partition: i32) -> bool {
        self.0.as_ref().is_none_or(|named| named.get(topic).is_some_and(|numbers| numbers.contains(&partition)))
    }
}

fn of_partition(partition: i32, status: &PartitionStatus) -> DescribeLogDirsPartition {
    let behind = status.high_watermark.0 - status.log_end.0;
    DescribeLogDirsPartition::default()
        .with_partition_index(partition)
        .with_partition_size(i64::try_from(status.size_bytes).unwrap_or(i64::MAX))
        .with_offset_lag(behind.max(0))
}

/// Returns the row of the unfinished copy of a moving replica, which Kafka calls a future replica.
fn of_copy(partition: i32, status: &PartitionStatus, moving: &Move) -> DescribeLogDirsPartition {
    DescribeLogDirsPartition::default()
        .with_partition_index(partition)
        .with_partition_size(i64::try_from(moving.copied_bytes).unwrap_or(i64::MAX))
        .with_offset_lag((status.log_end - moving.copied_end.max(status.local_start)).max(0))
        .with_is_future_key(true)
}

fn found(
    folder: &Path,
    rows: BTreeMap<String, Vec<DescribeLogDirsPartition>>,
    (total, free): (io::Result<u64>, io::Result<u64>),
) -> DescribeLogDirsResult {
    let bytes = |told: io::Result<u64>| told.ok().and_then(|bytes| i64::try_from(bytes).ok()).unwrap_or(UNKNOWN);
    let topics = rows.into_iter().map(|(topic, mut partitions)| {
        partitions.sort_by_key(|row| row.partition_index);
        DescribeLogDirsTopic::default().with_name(topic_name(&topic)).with_partitions(partitions)
    });
    of_folder(folder).with_topics(topics.collect()).with_total_bytes(bytes(total)).with_usable_bytes(bytes(free))
}

/// Returns the row of a folder after a disk error. Nothing in it is served.
fn refused(folder: &Path) -> DescribeLogDirsResult {
    of_folder(folder)
        .with_error_code(Code::KafkaStorageError.code())
        .with_total_bytes(UNKNOWN)
        .with_usable_bytes(UNKNOWN)
}

fn of_folder(folder: &Path) -> DescribeLogDirsResult {
    let absolute = std::path::absolute(folder).unwrap_or_else(|_| folder.to_path_buf());
    DescribeLogDirsResult::default().with_log_dir(text(&absolute.to_string_lossy()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::handlers::testing;
    use highwater_ids::*;
    use highwater_wire::apis::DESCRIBE_LOG_DIRS;
    use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;

    fn status(high_watermark: i64, log_end: i64) -> PartitionStatus {
        PartitionStatus {
            local_start: Offset::ZERO,
            leader_epoch: LeaderEpoch(3),
            is_leader: false,
            log_start: Offset(0),
            high_watermark: Offset(high_watermark),
            last_stable: Offset(high_watermark),
            log_end: Offset(log_end),
            durable_end: Offset(log_end),
            size_bytes: 4_096,
            last_epoch: LeaderEpoch(3),
            followers: Vec::new(),
        }
    }

    #[test]
    fn every_version_encodes_a_folder_and_one_that_is_offline() {
        let rows = vec![of_partition(7, &status(10, 4)), of_partition(2, &status(10, 12))];
        let of_one = found(
            Path::new("data/partitions"),
            BTreeMap::from([("t".to_string(), rows)]),
            (Ok(100), Err(io::ErrorKind::Other.into())),
        );
        assert!(of_one.log_dir.starts_with('/') && of_one.log_dir.ends_with("/data/partitions"), "{}", of_one.log_dir);
        assert_eq!((of_one.total_bytes, of_one.usable_bytes), (100, UNKNOWN));
        let told: Vec<_> =
            of_one.topics[0].partitions.iter().map(|p| (p.partition_index, p.partition_size, p.offset_lag)).collect();
        assert_eq!(told, [(2, 4_096, 0), (7, 4_096, 6)], "sorted; a replica beyond the high watermark has no lag");
        let offline = refused(Path::new("/data"));
        assert_eq!((offline.error_code, offline.topics.len()), (56, 0));
        let response = DescribeLogDirsResponse::default().with_results(vec![of_one, offline]);
        for version in 1..=4 {
            testing::encodes(DESCRIBE_LOG_DIRS, version, &response);
        }
    }

    #[test]
    fn null_asks_for_all_partitions_and_an_empty_list_for_none() {
        let topic = |name, partitions: &[i32]| {
            DescribableLogDirTopic::default().with_topic(topic_name(name)).with_partitions(partitions.to_vec())
        };
        let asks = |topics, name, partition| {
            RequestedPartitions::of(&DescribeLogDirsRequest::default().with_topics(topics)).has(name, partition)
        };
        assert!(asks(None, "t", 3));
        assert!(!asks(Some(Vec::new()), "t", 3));
        let twice = || Some(vec![topic("t", &[1]), topic("t", &[3, 3]), topic("u", &[])]);
        assert!(asks(twice(), "t", 1) && asks(twice(), "t", 3));
        assert!(!asks(twice(), "t", 2) && !asks(twice(), "u", 0) && !asks(twice(), "v", 1));
    }
}
