//! Helpers for tests: replicas over real logs, images made by hand, and batches as clients send them.
//!
//! No feature hides this module, because the tests would then compile all higher crates again. The linker drops it.
#![cfg_attr(not(test), allow(dead_code, reason = "other crates use only some of these helpers"))]

use super::config::{ReplicaConfig, log_config};
use super::context::ReplicaContext;
use super::error::{FollowError, PartitionError};
use super::partition::flush::sync_all;
use super::partition::{IntegrityEvent, Partition, Proposed, TaskQueues, TaskReceivers};
use super::request::{Fetched, FollowerState, HighWatermarkWait, Position, ReadRequest};
use super::status::RoleSnapshot;
use bytes::{BufMut, Bytes, BytesMut};
use highwater_config::broker::BrokerConfigs;
use highwater_config::topic::{Durability, TopicConfig};
use highwater_ids::*;
use highwater_log::config::LogConfig;
use highwater_log::disk::flusher::Flusher;
use highwater_log::disk::folder::LogFolder;
use highwater_log::partition::transactions::types::TransactionMarker;
use highwater_metadata::command::{BrokerRegistration, Endpoint};
use highwater_metadata::image::Image;
use highwater_metadata::image::brokers::Broker;
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_metadata::image::configs::Configs;
use highwater_metadata::image::topics::{Partition as PartitionImage, Topic};
use highwater_platform::clock;
use highwater_platform::disk::{self, File};
use highwater_records::batch::batches;
use highwater_records::control::Outcome;
use highwater_records::validate::ValidBatches;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use uuid::Uuid;

pub(super) fn id() -> TopicPartition {
    TopicPartition::new(TopicId(Uuid::from_u128(9)), 0)
}

/// Flips two bits on the disk, in the records or the header of the batch that holds `offset`. One could be corrected.
pub(super) fn flip(partition: &Partition, offset: i64, header: bool) {
    if header {
        // With its CRC, a recovery could rebuild the header.
        flip_at(partition, offset, 3, |_| 17);
    }
    flip_at(partition, offset, 3, |size| if header { 16 } else { size - 3 });
}

/// Flips a bit of the leader epoch, which no CRC covers.
pub(super) fn flip_epoch(partition: &Partition, offset: i64) {
    flip_at(partition, offset, 1, |_| 13);
}

fn flip_at(partition: &Partition, offset: i64, bits: u8, place: impl Fn(usize) -> usize) {
    let folder = partition.lock_state().log.as_ref().expect("it runs").folder().to_path_buf();
    for entry in disk::list(&folder).unwrap().into_iter().filter(|e| e.name.ends_with(".log")) {
        let path = folder.join(entry.name);
        let bytes = disk::read_file(&path).unwrap().unwrap();
        for at in batches(&bytes).map_while(Result::ok) {
            if at.header.base_offset.0 <= offset && offset <= at.header.last_offset().0 {
                let position = at.position + place(at.size);
                File::open(&path).unwrap().write_at(&[bytes[position] ^ bits], position as u64).unwrap();
                return;
            }
        }
    }
    panic!("no batch holds {offset}");
}

/// One batch of `values`, as a client sends it.
pub(super) fn batch(values: &[&str]) -> ValidBatches {
    batch_of(values, (-1, -1, -1))
}

/// One batch of an idempotent producer, given by its id, epoch and first sequence.
pub(super) fn batch_of(values: &[&str], producer: (i64, i16, i32)) -> ValidBatches {
    fn zigzag(buf: &mut BytesMut, value: i64) {
        let mut rest = ((value << 1) ^ (value >> 63)) as u64;
        while rest >= 0x80 {
            buf.put_u8((rest as u8 & 0x7f) | 0x80);
            rest >>= 7;
        }
        buf.put_u8(rest as u8);
    }
    let now = clock::wall_ms();
    let mut checked = BytesMut::new();
    checked.put_i16(0);
    checked.put_i32(values.len() as i32 - 1);
    checked.put_i64(now);
    checked.put_i64(now);
    checked.put_i64(producer.0);
    checked.put_i16(producer.1);
    checked.put_i32(producer.2);
    checked.put_i32(values.len() as i32);
    for (delta, value) in (0..).zip(values) {
        let mut record = BytesMut::new();
        record.put_i8(0);
        zigzag(&mut record, 0);
        zigzag(&mut record, delta);
        zigzag(&mut record, -1);
        zigzag(&mut record, value.len() as i64);
        record.put_slice(value.as_bytes());
        zigzag(&mut record, 0);
        zigzag(&mut checked, record.len() as i64);
        checked.put_slice(&record);
    }
    let crc = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, &checked) as u32;
    let mut whole = BytesMut::new();
    whole.put_i64(0);
    whole.put_i32(checked.len() as i32 + 9);
    whole.put_i32(-1);
    whole.put_i8(2);
    whole.put_u32(crc);
    whole.put_slice(&checked);
    ValidBatches::from_client(whole.freeze()).expect("a good batch")
}

pub(super) fn topic_config(durability: Durability) -> TopicConfig {
    let (stored, file) = (Configs::default(), BrokerConfigs::default());
    TopicConfig { durability, ..ConfigLayers::new(&stored, &file, BrokerId(1)).topic_config("t") }
}

/// An image with leader epoch `epoch` and partition epoch `version`. Broker n is registered with epoch 100 + n.
pub(super) fn image(leader: i32, isr: &[i32], epoch: i32, version: i32, unclean: Option<i32>) -> Image {
    image_at(1, leader, isr, epoch, version, unclean)
}

/// Like [`image`], with all replica endpoints at this port.
pub fn image_at(port: u16, leader: i32, isr: &[i32], epoch: i32, version: i32, unclean: Option<i32>) -> Image {
    let mut image = Image::default();
    for n in 1..=3 {
        let endpoint = Endpoint { listener: "x".into(), host: "127.0.0.1".into(), port };
        let registration = BrokerRegistration {
            broker: BrokerId(n),
            directory: DirectoryId::default(),
            incarnation: IncarnationId::default(),
            boot_id: String::new(),
            clean_stop: true,
            data_lost: false,
            kafka_endpoints: Vec::new(),
            replica_endpoint: endpoint.clone(),
            cluster_endpoint: endpoint.clone(),
            admin_endpoint: endpoint,
            rack: None,
            version: String::new(),
        };
        let epoch = BrokerEpoch(i64::from(n) + 100);
        image
            .brokers
            .insert(BrokerId(n), Broker { registration, epoch, fenced: false, shutting_down: false, draining: false });
    }
    let partition = PartitionImage {
        replicas: [1, 2, 3].map(BrokerId).to_vec(),
        isr: isr.iter().copied().map(BrokerId).collect(),
        elr: Vec::new(),
        leader: Some(BrokerId(leader)),
        leader_epoch: LeaderEpoch(epoch),
        partition_epoch: PartitionEpoch(version),
        unclean_epoch: unclean.map(LeaderEpoch),
        reassignment: None,
    };
    let topic = Topic { id: id().topic, name: "t".into(), partitions: [partition].into_iter().collect() };
    image.topics.insert(topic.id, Arc::new(topic));
    image.topic_ids.insert("t".into(), id().topic);
    image
}

pub(super) struct Replica {
    pub node: Arc<ReplicaContext>,
    pub queues: Arc<TaskQueues>,
    pub partition: Arc<Partition>,
    pub proposals: mpsc::UnboundedReceiver<Proposed>,
    pub integrity_events: mpsc::UnboundedReceiver<IntegrityEvent>,
    pub folder: tempfile::TempDir,
}

impl Replica {
    pub(crate) fn new(broker: i32, durability: Durability) -> Replica {
        Replica::with(broker, durability, ReplicaConfig::default())
    }

    pub(crate) fn with(broker: i32, durability: Durability, settings: ReplicaConfig) -> Replica {
        let folder = tempfile::tempdir().unwrap();
        let config = topic_config(durability);
        let log = LogFolder::open(folder.path(), true).unwrap().log(id(), "t", log_config(&config)).unwrap();
        let node = ReplicaContext::new(BrokerId(broker), settings, Flusher::start(1), Arc::default());
        let (queues, TaskReceivers { proposals, integrity_events }) = TaskQueues::new();
        node.set_epoch(BrokerEpoch(i64::from(broker) + 100));
        let partition = Partition::new(node.clone(), queues.clone(), id(), "t".into(), log, Offset::ZERO, &config);
        Replica { node, queues, partition, proposals, integrity_events, folder }
    }

    pub(crate) fn show(&self, image: &Image) -> RoleSnapshot {
        self.node.image.store(Arc::new(image.clone()));
        self.partition.apply(image, clock::now()).1
    }

    pub(crate) fn end(&self) -> i64 {
        self.partition.status().log_end.0
    }

    /// Fetches once from `leader`, after a flush if one is needed, and applies the answer.
    pub(crate) async fn fetch(&self, leader: &Replica) -> Result<bool, FollowError> {
        let epoch = self.partition.status().leader_epoch;
        let mut position = self.partition.position(epoch).expect("it follows");
        if position.needs_flush {
            sync_all(&self.node.flusher, vec![self.partition.clone()]).await;
            position = self.partition.position(epoch).expect("it follows");
            assert!(!position.needs_flush);
        }
        let request = fetch_of(&position, self.node.broker, self.node.epoch());
        let outcome = match leader.partition.read(&request) {
            Ok(outcome) => outcome,
            Err(PartitionError::OutOfRange { start, .. }) => {
                return self.partition.on_out_of_range(epoch, start).map(|()| true);
            }
            Err(PartitionError::MovedToBucket { local_start }) => {
                return self.partition.on_moved_to_bucket(epoch, local_start).map(|()| true);
            }
            Err(error) => panic!("{error}"),
        };
        match outcome.diverging {
            Some((_, start)) if outcome.compaction.must_restart => {
                self.partition.on_missed_deletions(epoch, start).map(|()| true)
            }
            Some(answer) => self.partition.on_diverging(epoch, answer).map(|()| true),
            None => self.partition.on_fetched(
                epoch,
                Fetched {
                    asked: position.offset,
                    compaction: outcome.leader_compaction(),
                    records: outcome.chunk.bytes,
                    high_watermark: outcome.high_watermark,
                    log_start: outcome.log_start,
                },
            ),
        }
    }

    /// Fetches until nothing new comes.
    pub(crate) async fn catch_up(&self, leader: &Replica) {
        while self.fetch(leader).await.unwrap() {}
    }

    /// Makes the log a compacted one, with segments of this size.
    pub(crate) fn make_compacted(&self, segment_bytes: u64, delete_retention_ms: i64) {
        let mut state = self.partition.lock_state();
        let log = state.log.as_mut().unwrap();
        log.set_config(LogConfig {
            compact: true,
            delete: false,
            segment_bytes,
            delete_retention_ms,
            ..log.config().clone()
        });
    }

    /// Syncs the log, and runs one pass of compaction.
    pub(crate) fn compact(&self, now_ms: i64) {
        self.partition.lock_state().log.as_mut().unwrap().flush_now().unwrap();
        self.partition.compact(now_ms, 1 << 10, &mut |_| true).unwrap();
    }

    pub(crate) fn consume(&self, offset: i64) -> Result<Bytes, PartitionError> {
        let request = ReadRequest::at(Offset(offset), 1 << 20, LeaderEpoch::NONE);
        self.partition.read(&request).map(|outcome| outcome.chunk.bytes)
    }
}

/// Returns the fetch that a follower sends from `position`.
pub(super) fn fetch_of(position: &Position, broker: BrokerId, broker_epoch: BrokerEpoch) -> ReadRequest {
    let &Position { last_fetched_epoch, log_start, refused, fills, empties, compaction, .. } = position;
    let follower =
        FollowerState { broker, broker_epoch, last_fetched_epoch, log_start, refused, fills, empties, compaction };
    ReadRequest { follower: Some(follower), ..ReadRequest::at(position.offset, 1 << 20, position.leader_epoch) }
}

/// Returns the first fetch of an empty follower.
#[cfg(test)]
pub(super) fn first_fetch(broker: i32, broker_epoch: i64, leader_epoch: i32) -> ReadRequest {
    let position = Position {
        leader_epoch: LeaderEpoch(leader_epoch),
        offset: Offset::ZERO,
        last_fetched_epoch: LeaderEpoch::NONE,
        log_start: Offset::ZERO,
        needs_flush: false,
        refused: false,
        fills: false,
        empties: false,
        compaction: Default::default(),
    };
    fetch_of(&position, BrokerId(broker), BrokerEpoch(broker_epoch))
}

pub(super) fn three(durability: Durability) -> [Replica; 3] {
    let replicas = [1, 2, 3].map(|broker| Replica::new(broker, durability));
    let image = image(1, &[1, 2, 3], 0, 0, None);
    replicas.iter().for_each(|replica| {
        replica.show(&image);
    });
    replicas
}

pub(super) async fn answer(wait: Option<HighWatermarkWait>) -> Result<(), PartitionError> {
    let wait = wait.expect("it waits").0;
    tokio::time::timeout(Duration::from_secs(10), wait).await.expect("an answer").expect("not dropped").map(drop)
}

/// Returns a marker for a producer that stays in epoch 0.
pub fn marker(producer: i64, outcome: Outcome) -> TransactionMarker {
    TransactionMarker {
        producer: ProducerId(producer),
        producer_epoch: ProducerEpoch(0),
        outcome,
        coordinator_epoch: 0,
        has_new_epoch: false,
        decision: None,
    }
}

/// Appends a marker. An abort is on the leader's disk afterwards, because it counts only then.
pub fn end_transaction(leader: &Partition, producer: i64, outcome: Outcome) {
    let end = leader.append_marker(&marker(producer, outcome), LeaderEpoch::NONE).unwrap().appended.end_offset;
    let deadline = clock::now() + std::time::Duration::from_secs(30);
    while outcome == Outcome::Abort && !leader.has_synced(end) {
        assert!(clock::now() < deadline, "the marker is synced");
        highwater_platform::threads::sleep(std::time::Duration::from_millis(1));
    }
}

/// A partition with one replica, led in epoch 0, over a real log.
pub struct Alone {
    pub partition: Arc<Partition>,
    replica: Replica,
}

pub fn alone(durability: Durability) -> Alone {
    let replica = Replica::new(1, durability);
    let mut image = image(1, &[1], 0, 0, None);
    let mut topic = (**image.topics.get(&id().topic).expect("there")).clone();
    topic.partitions[0].replicas = vec![BrokerId(1)];
    image.topics.insert(topic.id, Arc::new(topic));
    replica.show(&image);
    Alone { partition: replica.partition.clone(), replica }
}

impl Alone {
    /// Runs one pass of compaction that keeps tombstones and markers as briefly as possible.
    pub fn compact(&self) {
        self.replica.make_compacted(250, 0);
        self.replica.compact(clock::wall_ms());
    }

    /// Adds or removes an in-sync follower that never fetches, and so holds the high watermark back.
    pub fn wait_for_a_follower(&self, waits: bool) {
        let mut image = Image::clone(&self.replica.node.image.load());
        let partition = &mut Arc::make_mut(image.topics.get_mut(&id().topic).expect("there")).partitions[0];
        partition.replicas = (1..=1 + i32::from(waits)).map(BrokerId).collect();
        partition.isr = partition.replicas.clone();
        partition.partition_epoch.0 += 1;
        self.replica.show(&image);
    }

    pub fn log_bytes(&self) -> u64 {
        self.replica.partition.status().size_bytes
    }
}
