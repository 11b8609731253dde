//! Random lives of a compacted partition with three replicas, compared with a map. Replicas fall behind, leave the
//! partition and come back with their old logs, lead, and compact whenever they like. A deleted key never comes back,
//! and each transaction has the same outcome on all of them.

use super::*;
use crate::testing::{Replica, end_transaction, id, image};
use highwater_config::topic::Durability;
use highwater_metadata::image::Image;
use highwater_platform::disk::Reach;
use highwater_records::batch::batches;
use highwater_records::builder::BatchBuilder;
use highwater_records::control::Outcome;
use highwater_records::record::Records;
use highwater_records::validate::ValidBatches;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

const RETENTION_MS: i64 = 1_000;

#[derive(Clone, Debug)]
enum Event {
    Put(u8),
    Delete(u8),
    /// The producer writes a key in its transaction; with `true`, a tombstone.
    Send(i64, u8, bool),
    End(i64, Outcome),
    /// The replica no longer fetches, and leaves the ISR.
    Stop(usize),
    /// The replica is taken out of the partition while it is stopped. It keeps its log.
    Remove(usize),
    /// The replica's disk is replaced while it is stopped.
    Lose(usize),
    /// The replica belongs to the partition again, and fetches this many times.
    Fetch(usize, usize),
    Compact(usize, i64),
    Lead(usize),
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        5 => (0u8..3).prop_map(Event::Put),
        5 => (0u8..3).prop_map(Event::Delete),
        4 => (0i64..2, 0u8..3, any::<bool>()).prop_map(|(producer, key, deletes)| Event::Send(producer, key, deletes)),
        3 => (0i64..2).prop_map(|producer| Event::End(producer, Outcome::Commit)),
        3 => (0i64..2).prop_map(|producer| Event::End(producer, Outcome::Abort)),
        2 => (0usize..3).prop_map(Event::Stop),
        1 => (0usize..3).prop_map(Event::Remove),
        1 => (0usize..3).prop_map(Event::Lose),
        2 => (0usize..3, 1usize..8).prop_map(|(replica, times)| Event::Fetch(replica, times)),
        6 => (0usize..3, 0..3 * RETENTION_MS).prop_map(|(replica, later_ms)| Event::Compact(replica, later_ms)),
        1 => (0usize..3).prop_map(Event::Lead),
    ]
}

fn empty_replica(number: usize) -> Replica {
    let replica = Replica::new(number as i32 + 1, Durability::PageCache);
    // The replicas differ in where their segments end, and so in the batches that they must keep.
    replica.make_compacted([160, 240, 1][number], RETENTION_MS);
    replica
}

struct World {
    replicas: Vec<Replica>,
    leader: usize,
    in_sync: BTreeSet<usize>,
    assigned: BTreeSet<usize>,
    leader_epoch: i32,
    partition_epoch: i32,
    now_ms: i64,
    /// All records that were written and not aborted.
    written: Vec<Written>,
}

struct Written {
    offset: Offset,
    key: u8,
    value: Option<String>,
    /// The producer whose marker the record still waits for.
    open: Option<i64>,
}

impl World {
    fn new() -> World {
        let replicas = [0, 1, 2].map(empty_replica);
        let all = BTreeSet::from([0, 1, 2]);
        let mut world = World {
            replicas: replicas.into(),
            leader: 0,
            in_sync: all.clone(),
            assigned: all,
            leader_epoch: 0,
            partition_epoch: 0,
            now_ms: 1_000_000,
            written: Vec::new(),
        };
        world.show();
        world
    }

    /// Shows every replica the present roles.
    fn show(&mut self) {
        self.partition_epoch += 1;
        let broker = |replica: &usize| *replica as i32 + 1;
        let isr: Vec<i32> = self.in_sync.iter().map(broker).collect();
        let mut image: Image = image(broker(&self.leader), &isr, self.leader_epoch, self.partition_epoch, None);
        let mut topic = (*image.topics[&id().topic]).clone();
        topic.partitions[0].replicas = self.assigned.iter().map(|replica| BrokerId(broker(replica))).collect();
        image.topics.insert(topic.id, topic.into());
        for replica in &self.replicas {
            replica.show(&image);
        }
    }

    async fn write(&mut self, key: u8, value: Option<String>, producer: Option<i64>) {
        let mut builder = BatchBuilder::new();
        builder.append(1_000, Some(&[key]), value.as_ref().map(String::as_bytes), &[]);
        let leader = &self.replicas[self.leader].partition;
        let outcome = match producer.map(ProducerId) {
            None => leader.append(&ValidBatches::from_client(builder.build().unwrap()).unwrap(), 1),
            Some(id) => {
                let batch = builder.producer(id, ProducerEpoch(0), -1).transactional().build().unwrap();
                let guard = leader.transaction_guard(id, ProducerEpoch(0)).unwrap();
                leader.append_transactional(&ValidBatches::from_broker(batch).unwrap(), 1, LeaderEpoch::NONE, guard)
            }
        };
        self.written.push(Written { offset: outcome.unwrap().appended.base_offset, key, value, open: producer });
        self.replicate().await;
    }

    async fn end(&mut self, producer: i64, outcome: Outcome) {
        end_transaction(&self.replicas[self.leader].partition, producer, outcome);
        self.written.retain_mut(|one| one.open.take_if(|id| *id == producer).is_none() || outcome == Outcome::Commit);
        self.replicate().await;
    }

    async fn replicate(&self) {
        // The second round tells the followers that the record is committed.
        for _ in 0..2 {
            for replica in self.in_sync.iter().filter(|replica| **replica != self.leader) {
                self.replicas[*replica].catch_up(&self.replicas[self.leader]).await;
            }
        }
    }

    async fn fetch(&mut self, replica: usize, times: usize) {
        if self.in_sync.contains(&replica) {
            return;
        }
        if self.assigned.insert(replica) {
            self.show();
        }
        for _ in 0..times {
            if !self.replicas[replica].fetch(&self.replicas[self.leader]).await.unwrap() {
                self.in_sync.insert(replica);
                return self.show();
            }
        }
    }

    fn compact(&mut self, replica: usize, later_ms: i64) {
        self.now_ms += later_ms;
        self.replicas[replica].compact(self.now_ms);
    }

    /// Reads a replica as a read_committed consumer does. Returns the latest values, and the offsets of all records
    /// and markers, the aborted ones included.
    fn read(&self, replica: usize) -> (BTreeMap<u8, Option<String>>, Vec<i64>) {
        let status = self.replicas[replica].partition.status();
        let state = self.replicas[replica].partition.lock_state();
        let log = state.log.as_ref().unwrap();
        let (mut next, mut found, mut offsets) = (status.log_start, BTreeMap::new(), Vec::new());
        while next < status.last_stable {
            // Each read returns one batch.
            let chunk = log.reader().read(next, 1, status.last_stable, true).unwrap();
            let chunk = log.aborted().add_to(chunk, Reach::Disk).unwrap();
            let Some(batch) = batches(&chunk.bytes).next().map(Result::unwrap) else { break };
            for record in Records::open(batch.of(&chunk.bytes), 1 << 10).unwrap().iter().map(Result::unwrap) {
                offsets.push(record.offset.0);
                if chunk.aborted.is_empty() && !batch.header.is_control() {
                    let value = record.value.map(|value| String::from_utf8(value.to_vec()).unwrap());
                    found.insert(record.key.unwrap()[0], value);
                }
            }
            next = batch.header.end_offset();
        }
        (found, offsets)
    }

    fn check(&self, replica: usize) {
        let status = self.replicas[replica].partition.status();
        let first_open = self.written.iter().find(|one| one.open.is_some()).map(|one| one.offset);
        assert_eq!(status.last_stable, first_open.unwrap_or(status.high_watermark), "broker {}", replica + 1);
        let stable = self.written.iter().take_while(|one| one.open.is_none());
        let expected = stable.map(|one| (one.key, one.value.clone())).collect();
        let (found, _) = self.read(replica);
        let there = |map: &BTreeMap<u8, Option<String>>| -> BTreeMap<u8, String> {
            map.iter().filter_map(|(key, value)| Some((*key, value.clone()?))).collect()
        };
        assert_eq!(there(&found), there(&expected), "broker {}", replica + 1);
    }

    async fn step(&mut self, number: usize, event: Event) {
        match event {
            // A topic takes records while two of its three replicas are in sync.
            Event::Put(_) | Event::Delete(_) | Event::Send(..) | Event::End(..) if self.in_sync.len() < 2 => {}
            Event::Put(key) => self.write(key, Some(format!("{number}")), None).await,
            Event::Delete(key) => self.write(key, None, None).await,
            Event::Send(producer, key, deletes) => {
                self.write(key, (!deletes).then(|| format!("{number}")), Some(producer)).await
            }
            Event::End(producer, outcome) => self.end(producer, outcome).await,
            Event::Stop(replica) if replica != self.leader => {
                self.in_sync.remove(&replica);
                self.show();
            }
            Event::Remove(replica) if !self.in_sync.contains(&replica) => {
                self.assigned.remove(&replica);
                self.show();
            }
            Event::Lose(replica) if !self.in_sync.contains(&replica) => {
                self.replicas[replica] = empty_replica(replica);
                self.show();
            }
            Event::Fetch(replica, times) => self.fetch(replica, times).await,
            Event::Compact(replica, later_ms) => self.compact(replica, later_ms),
            Event::Lead(replica) if self.in_sync.contains(&replica) && replica != self.leader => {
                self.leader = replica;
                self.leader_epoch += 1;
                self.show();
            }
            Event::Stop(_) | Event::Remove(_) | Event::Lose(_) | Event::Lead(_) => {}
        }
        self.in_sync.iter().for_each(|replica| self.check(*replica));
    }
}

/// Number of random lives. `COMPACTION_CASES=2000 cargo test -p highwater-replica compaction_tests` tries more.
fn cases() -> u32 {
    std::env::var("COMPACTION_CASES").ok().and_then(|n| n.parse().ok()).unwrap_or(20)
}

async fn live(events: Vec<Event>) {
    let mut world = World::new();
    for (number, event) in events.into_iter().enumerate() {
        world.step(number, event).await;
    }
    // Everyone comes back in the end.
    for replica in [0, 1, 2] {
        world.fetch(replica, usize::MAX).await;
        world.compact(replica, RETENTION_MS);
    }
    for (number, replica) in [0, 1, 2, 0, 1, 2].into_iter().enumerate() {
        world.step(1_000 + number, Event::Lead(replica)).await;
        world.step(2_000 + number, Event::Compact(replica, RETENTION_MS)).await;
    }
    // The queues hold the partitions, which hold the queues. No task empties them here.
    world.replicas.iter().for_each(|replica| drop(replica.queues.take_queued_for_tick()));
}

/// The other replicas do not wait for one that was taken out of the partition.
#[tokio::test]
async fn a_replica_that_was_removed_and_comes_back_copies_the_log_anew() {
    use Event::*;
    let round = [Put(0), Put(0), Compact(0, RETENTION_MS), Compact(2, 0)];
    live([&[Put(2), Stop(1), Delete(2), Remove(1)][..], &round, &round, &round].concat()).await;
}

#[tokio::test]
async fn aborted_records_go_but_markers_wait_for_an_absent_replica() {
    use Event::*;
    async fn compact_often(world: &mut World) -> Vec<i64> {
        for number in 0..35 {
            for event in [Put(0), Compact(0, RETENTION_MS), Compact(1, 0), Compact(2, 0)] {
                world.step(number, event).await;
            }
        }
        world.read(0).1.into_iter().filter(|offset| *offset < 10).collect()
    }
    let mut world = World::new();
    // Compaction keeps the last batch of each segment, so the markers must lie inside of one.
    world.replicas[0].make_compacted(700, RETENTION_MS);
    let first = [End(0, Outcome::Abort), End(1, Outcome::Abort), Put(2), Send(0, 2, true), Send(1, 1, false), Stop(2)];
    let second = [End(0, Outcome::Abort), End(1, Outcome::Commit), Send(1, 1, false), End(1, Outcome::Commit)];
    for (number, event) in first.into_iter().chain(second).enumerate() {
        world.step(number, event).await;
    }
    assert_eq!(compact_often(&mut world).await, [0, 1, 2, 5, 6, 7, 8]);
    world.fetch(2, usize::MAX).await;
    assert_eq!(compact_often(&mut world).await, [0, 1, 2, 7, 8], "the first two markers tell the epochs");
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(cases()) })]
    #[test]
    fn no_deleted_key_comes_back_on_any_replica(events in proptest::collection::vec(event(), 1..100)) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(live(events));
    }
}
