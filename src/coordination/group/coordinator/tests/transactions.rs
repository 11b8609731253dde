//! Tests offsets in transactions, over a real log.

use super::stage::*;
use crate::consumer::requests::{Heartbeat, JOIN};
use crate::error::GroupError;
use crate::offsets::requests::OffsetCommit;
use futures::FutureExt;
use highwater_config::topic::Durability;
use highwater_ids::*;
use highwater_metadata::group_partition::TRANSACTIONS_TOPIC;
use highwater_platform::clock;
use highwater_records::control::Outcome::{self, Abort, Commit};
use highwater_replica::testing::{Alone, alone, end_transaction};
use proptest::prelude::*;

const UNSTABLE: Result<Option<i64>, GroupError> = Err(GroupError::UnstableOffset);

struct World {
    stage: Stage,
    log: Alone,
}

impl World {
    async fn new() -> World {
        let world = World { stage: Stage::new().await, log: alone(Durability::PageCache) };
        world.stage.cluster.set_epoch(LeaderEpoch(0));
        world.load().await;
        world
    }

    /// Lets the coordinator forget everything and load the log, as a new one does.
    async fn load(&self) {
        self.stage.groups.runtime.lead_for_tests(place(), LeaderEpoch(0), self.log.partition.clone());
        until(|| !self.stage.groups.list().is_loading).await;
    }

    async fn send(&self, producer: i64, commit: OffsetCommit) -> Result<(), GroupError> {
        let place = self.stage.groups.transaction_place(&commit.group, ProducerId(producer), ProducerEpoch(0))?;
        self.stage.groups.commit_offsets_in(place, &commit).await
    }

    async fn end(&self, producer: i64, outcome: Outcome) {
        end_transaction(&self.log.partition, producer, outcome);
        self.stage.groups.wait_for_markers("g").await.unwrap();
    }
}

#[tokio::test]
async fn a_coordinator_that_is_cut_off_gives_no_stable_offsets() {
    let stage = Stage::new().await;
    stage.commit("", -1, 1).await.unwrap();
    // Its followers may have turned to a successor, which has newer offsets.
    stage.log.high_watermark.send_replace(1);
    let wait = |require_stable| stage.groups.wait_for_current_offsets("g", require_stable, async { false });
    assert_eq!(wait(true).now_or_never(), Some(Ok(())), "a cluster without transactions answers at once");
    stage.cluster.name_topic(TRANSACTIONS_TOPIC, Some(9));
    assert_eq!(wait(false).now_or_never(), Some(Ok(())));
    assert_eq!(wait(true).now_or_never(), None);
    stage.log.high_watermark.send_replace(usize::MAX);
    assert_eq!(wait(true).await, Ok(()));
}

#[tokio::test]
async fn offsets_count_once_the_commit_marker_is_below_the_high_watermark() {
    let world = World::new().await;
    world.stage.commit("", -1, 1).await.unwrap();
    world.send(7, commit("", -1, 2)).await.unwrap();
    world.log.wait_for_a_follower(true);
    world.end(7, Commit).await;
    assert_eq!((world.stage.fetched(false), world.stage.fetched(true)), (Ok(Some(1)), UNSTABLE));
    world.log.wait_for_a_follower(false);
    world.stage.groups.wait_for_markers("g").await.unwrap();
    assert_eq!(world.stage.fetched(true), Ok(Some(2)));
}

#[tokio::test]
async fn kafka_19163_a_group_with_offsets_in_an_open_transaction_is_neither_deleted_nor_expired() {
    const YEAR_MS: i64 = 365 * 24 * 3_600_000;
    for older in [None, Some(1)] {
        let world = World::new().await;
        if let Some(offset) = older {
            world.stage.commit("", -1, offset).await.unwrap();
        }
        world.send(7, commit("", -1, 2)).await.unwrap();
        for _coordinator in 0..2 {
            for years in 1..4 {
                world.stage.groups.runtime.expire(clock::wall_ms() + years * YEAR_MS).await;
            }
            assert_eq!(world.stage.groups.delete("g").await, Err(GroupError::OpenTransaction));
            world.load().await;
            assert_eq!(world.stage.fetched(false), Ok(older));
        }
        world.end(7, Commit).await;
        assert_eq!(world.stage.fetched(true), Ok(Some(2)));
        assert_eq!(world.stage.groups.delete("g").await, Ok(()));
    }
}

#[tokio::test]
async fn a_marker_after_the_verification_and_an_old_epoch_refuse_the_commit() {
    let world = World::new().await;
    let groups = &world.stage.groups;
    let place = |epoch| groups.transaction_place("g", ProducerId(7), ProducerEpoch(epoch)).unwrap();
    let verified = place(0);
    assert_eq!(verified.partition_to_verify(), Some(0));
    world.end(7, Abort).await;
    assert_eq!(groups.commit_offsets_in(verified, &commit("", -1, 1)).await, Err(GroupError::TransactionEnded));
    assert_eq!(world.stage.fetched(true), Ok(None));
    groups.commit_offsets_in(place(1), &commit("", -1, 2)).await.unwrap();
    assert_eq!(place(1).partition_to_verify(), None, "the transaction is open here");
    assert_eq!(world.send(7, commit("", -1, 3)).await, Err(GroupError::FencedProducer));
    assert_eq!(world.log.partition.status().log_end, Offset(2));
}

#[tokio::test]
async fn members_of_both_protocols_are_fenced_by_their_generation() {
    for is_classic in [true, false] {
        let world = World::new().await;
        assert_eq!(world.send(7, commit("m", 1, 1)).await, Err(GroupError::IllegalGeneration), "there is no group");
        let (member, generation) = if is_classic {
            // The group is still rebalancing, so it would refuse a plain commit.
            let joined = world.stage.join("a", "").await.unwrap();
            (joined.member, joined.generation)
        } else {
            let beat = Heartbeat {
                group: "g".into(),
                member: "m".into(),
                epoch: JOIN,
                rebalance_timeout_ms: Some(10_000),
                regex: Some("other".into()),
                owned: Some(Default::default()),
                ..Heartbeat::default()
            };
            let joined = world.stage.groups.consumer_heartbeat(beat).await.unwrap();
            (joined.member, joined.epoch)
        };
        assert_eq!(world.send(7, commit(&member, generation - 1, 1)).await, Err(GroupError::IllegalGeneration));
        assert_eq!(world.send(7, commit("stranger", generation, 1)).await, Err(GroupError::UnknownMember));
        assert_eq!(world.stage.fetched(true), Ok(None));
        assert_eq!(world.send(7, commit("", -1, 2)).await, Ok(()), "old clients cannot name a member");
        assert_eq!(world.send(7, commit(&member, generation, 3)).await, Ok(()));
        world.end(7, Commit).await;
        assert_eq!(world.stage.fetched(true), Ok(Some(3)));
    }
}

#[tokio::test]
async fn a_new_topic_gets_no_offset_of_the_deleted_one_whatever_transactions_do() {
    let world = World::new().await;
    world.stage.commit("", -1, 1).await.unwrap();
    world.send(7, commit("", -1, 2)).await.unwrap();
    world.stage.cluster.name_topic("t", Some(9));
    world.send(8, commit("", -1, 3)).await.unwrap();
    world.end(7, Commit).await;
    world.end(8, Abort).await;
    until(|| world.stage.fetched(true) == Ok(None)).await;
    world.load().await;
    assert_eq!(world.stage.fetched(true), Ok(None));
}

#[derive(Clone, Debug)]
enum Event {
    Plain,
    Delete,
    Send(i64),
    End(i64, Outcome),
    Compact,
    Load,
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        1 => Just(Event::Plain),
        1 => Just(Event::Delete),
        3 => (0i64..2).prop_map(Event::Send),
        4 => (0i64..2, prop_oneof![Just(Commit), Just(Abort)]).prop_map(|(id, outcome)| Event::End(id, outcome)),
        2 => Just(Event::Compact),
        2 => Just(Event::Load),
    ]
}

async fn live(events: Vec<Event>) {
    let world = World::new().await;
    world.log.compact();
    // The offsets and tombstones that were not aborted, each with the producer whose marker it still waits for.
    let mut written: Vec<(Option<i64>, Option<i64>)> = Vec::new();
    for (offset, event) in (0..).zip(events) {
        match event {
            Event::Plain => {
                world.stage.commit("", -1, offset).await.unwrap();
                written.push((Some(offset), None));
            }
            Event::Delete => {
                let deleted = world.stage.groups.delete_offsets("g", &[("t".into(), vec![0])]).await;
                assert!(matches!(deleted, Ok(_) | Err(GroupError::GroupNotFound)), "{deleted:?}");
                written.push((None, None));
            }
            Event::Send(producer) => {
                world.send(producer, commit("", -1, offset)).await.unwrap();
                written.push((Some(offset), Some(producer)));
            }
            Event::End(producer, outcome) => {
                world.end(producer, outcome).await;
                written.retain_mut(|(_, open)| open.take_if(|id| *id == producer).is_none() || outcome == Commit);
            }
            Event::Compact => world.log.compact(),
            Event::Load => world.load().await,
        }
        let expected = Ok(written.iter().rfind(|(_, open)| open.is_none()).and_then(|(offset, _)| *offset));
        assert_eq!(world.stage.fetched(false), expected);
        let is_open = written.iter().any(|(_, open)| open.is_some());
        assert_eq!(world.stage.fetched(true), if is_open { UNSTABLE } else { expected });
    }
}

fn cases() -> u32 {
    std::env::var("COMPACTION_CASES").ok().and_then(|n| n.parse().ok()).unwrap_or(30)
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(cases()) })]
    #[test]
    fn the_newest_committed_record_counts_over_loads_and_compaction(events in prop::collection::vec(event(), 1..50)) {
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(live(events));
    }
}
