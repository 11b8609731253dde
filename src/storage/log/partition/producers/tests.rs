use super::table::ENTRY_BYTES;
use super::*;
use crate::testing::Batch;
use highwater_budget::{Pool, Share};

/// A leader's log reduced to its producers.
#[derive(Default)]
struct Story {
    producers: Producers,
    end: i64,
}

impl Story {
    /// Sends a batch; answers its base offset, and whether it was a duplicate.
    fn send(&mut self, epoch: i16, sequence: i32, records: i32) -> Result<(i64, bool), AppendError> {
        let bytes = Batch::at(self.end).records(records).producer(9, epoch, sequence).bytes();
        let header = BatchHeader::parse(&bytes).unwrap();
        let mut staged = Staged::default();
        if let Some(original) = self.producers.stage(&mut staged, &header, None, 0)? {
            return Ok((original.base_offset.0, true));
        }
        self.producers.commit(staged);
        self.end += i64::from(records);
        Ok((self.end - i64::from(records), false))
    }
}

#[test]
fn retries_get_their_original_offset() {
    let mut story = Story::default();
    for i in 0..7 {
        assert_eq!(story.send(0, i * 10, 10).unwrap(), (i64::from(i) * 10, false));
    }
    for i in 2..7 {
        assert_eq!(story.send(0, i * 10, 10).unwrap(), (i64::from(i) * 10, true));
    }
    let forgotten = story.send(0, 10, 10).unwrap_err();
    assert!(matches!(forgotten, AppendError::OutOfOrderSequence { given: 10, expected: 70, .. }));
    let overlapping = story.send(0, 60, 11).unwrap_err();
    assert!(matches!(overlapping, AppendError::OutOfOrderSequence { .. }));
    let gap = story.send(0, 71, 1).unwrap_err();
    assert!(matches!(gap, AppendError::OutOfOrderSequence { given: 71, expected: 70, .. }));
    assert_eq!(story.send(0, 70, 1).unwrap(), (70, false), "an error changes nothing");
}

#[test]
fn epochs_fence() {
    let mut story = Story::default();
    story.send(3, 0, 5).unwrap();
    assert!(matches!(story.send(2, 5, 1), Err(AppendError::InvalidProducerEpoch { .. })));
    assert!(matches!(story.send(4, 5, 1), Err(AppendError::OutOfOrderSequence { expected: 0, .. })));
    assert_eq!(story.send(4, 0, 1).unwrap(), (5, false), "a new epoch begins at 0, and is no duplicate");
    assert!(matches!(story.send(3, 5, 1), Err(AppendError::InvalidProducerEpoch { .. })));
}

#[test]
fn a_producer_without_state_begins_with_any_sequence() {
    let mut story = Story::default();
    assert_eq!(story.send(0, 5, 1).unwrap(), (0, false));
    assert_eq!(story.send(0, 5, 1).unwrap(), (0, true), "the producer is known after its first batch");
    assert!(matches!(story.send(0, 7, 1), Err(AppendError::OutOfOrderSequence { given: 7, expected: 6, .. })));
    story.producers.expire(1_000, 999);
    assert_eq!(story.send(0, 6, 1).unwrap(), (1, false), "idle for longer than producer.id.expiration.ms");
    // An epoch that is new to a known producer begins at 0; one that is new to the log with the producer does not.
    assert!(matches!(story.send(1, 7, 1), Err(AppendError::OutOfOrderSequence { given: 7, expected: 0, .. })));
    story.producers.expire(2_000, 999);
    assert_eq!(story.send(1, 7, 1).unwrap(), (2, false));
}

#[test]
fn sequences_wrap_to_zero() {
    let mut story = Story::default();
    let near_end = BatchHeader {
        base_sequence: i32::MAX - 4,
        ..BatchHeader::parse(&Batch::at(0).records(3).producer(9, 0, 0).bytes()).unwrap()
    };
    story.producers.remember(&near_end, None, 0);
    story.end = 3;
    // MAX−1, MAX, 0, 1: the batch itself wraps.
    assert_eq!(story.send(0, i32::MAX - 1, 4).unwrap(), (3, false));
    assert_eq!(story.send(0, i32::MAX - 1, 4).unwrap(), (3, true));
    assert_eq!(story.send(0, 2, 1).unwrap(), (7, false));
}

#[test]
fn batches_of_one_append_see_each_other() {
    let producers = Producers::default();
    let mut staged = Staged::default();
    let header =
        |base, sequence| BatchHeader::parse(&Batch::at(base).records(2).producer(1, 0, sequence).bytes()).unwrap();
    assert_eq!(producers.stage(&mut staged, &header(0, 0), None, 0).unwrap(), None);
    assert_eq!(producers.stage(&mut staged, &header(2, 2), None, 0).unwrap(), None);
    assert!(producers.stage(&mut staged, &header(4, 5), None, 0).is_err());
}

#[test]
fn transactions_open_and_close() {
    let mut producers = Producers::default();
    let parse = |batch: Batch| BatchHeader::parse(&batch.bytes()).unwrap();
    producers.remember(&parse(Batch::at(10).producer(1, 0, 0).transactional()), None, 0);
    producers.remember(&parse(Batch::at(11).producer(1, 0, 1).transactional()), None, 0);
    assert_eq!(producers.get(1).unwrap().open_transaction, Some(Offset(10)));
    producers.expire(i64::MAX, 1);
    assert_eq!(producers.len(), 1, "an open transaction keeps its producer");
    producers.remember(&parse(Batch::at(12).producer(1, 0, -1).transactional().control()), None, 0);
    assert_eq!(producers.get(1).unwrap().open_transaction, None);
    assert_eq!(producers.get(1).unwrap().batches().len(), 2, "a marker is no batch of the producer");
}

#[test]
fn the_bound_forgets_the_producers_idle_for_longest() {
    let mut producers = Producers::default();
    for id in 0..=100 {
        producers.insert(ProducerId(id), Producer::new(ProducerEpoch(0), id));
        producers.keep_within(100, Path::new("log"));
    }
    assert_eq!(producers.len(), 90);
    assert!(producers.get(10).is_none() && producers.get(11).is_some());

    let opening = |id| BatchHeader::parse(&Batch::at(id).producer(id, 0, 0).transactional().bytes()).unwrap();
    (200..202).for_each(|id| producers.remember(&opening(id), None, 0));
    let admitted = [201, 202].map(|id| producers.admit_transaction(&opening(id), 4, Path::new("log")).is_ok());
    assert_eq!(admitted, [true, false], "only an open transaction goes on at the bound");
}

fn header_of(batch: Batch) -> BatchHeader {
    BatchHeader::parse(&batch.bytes()).unwrap()
}

#[test]
fn a_flood_of_producers_leaves_room_for_older_ones_and_for_other_partitions() {
    let pool = Pool::new(Share::Producers, 1_000 * ENTRY_BYTES);
    let (mut flooded, quiet) = (ProducerTable::new(&pool), ProducerTable::new(&pool));
    for id in (10..2_000).map(ProducerId) {
        if flooded.admit(id).is_ok() {
            flooded.insert(id, Producer::new(ProducerEpoch(0), 0));
        }
    }
    assert!(flooded.admit(ProducerId(2_000)).is_err());
    assert_eq!((flooded.admit(ProducerId(9)), quiet.admit(ProducerId(2_000))), (Ok(()), Ok(())));
    let mut of_other_leaders = pool.charge(pool.limit() / 4);
    assert_eq!(quiet.admit(ProducerId(2_000)), Ok(()));
    of_other_leaders.resize(3 * pool.limit());
    assert!(quiet.admit(ProducerId(2_000)).is_err());
}

#[test]
fn a_full_share_refuses_only_new_producers_until_others_expire() {
    let pool = Pool::new(Share::Producers, ENTRY_BYTES / 2);
    let mut story = Story::default();
    story.producers.producers = ProducerTable::new(&pool);
    for (epoch, sequence) in (0..7).map(|sequence| (0, sequence)).chain([(1, 0)]) {
        story.send(epoch, sequence, 1).unwrap();
        assert_eq!(pool.used(), 128, "an entry does not grow");
    }
    let stage = |story: &Story, batch| story.producers.stage(&mut Staged::default(), &header_of(batch), None, 0);
    assert!(matches!(stage(&story, Batch::at(8).producer(1, 0, 0)), Err(AppendError::TooManyProducers(_))));
    assert!(stage(&story, Batch::at(8).producer(1, 0, -1).transactional().control()).is_ok());
    story.producers.expire(2, 1);
    assert_eq!(pool.used(), 0);
    assert!(stage(&story, Batch::at(8).producer(1, 0, 0)).is_ok());
}

#[test]
fn a_long_history_keeps_its_newest_producers_and_its_open_transactions() {
    let pool = Pool::new(Share::Producers, 2_000 * ENTRY_BYTES);
    let mut producers = Producers { producers: ProducerTable::new(&pool), ..Producers::default() };
    producers.remember(&header_of(Batch::at(0).producer(0, 0, 0).transactional()), None, 0);
    for offset in 1..10_000 {
        producers.remember(&header_of(Batch::at(offset).producer(10_000 - offset, 0, 0)), None, 0);
        producers.bound_history();
        assert!(producers.len() <= 3_000);
    }
    assert!((0..1_000).all(|id| producers.knows(ProducerId(id))));
    producers.forget_below(Offset(9_998));
    assert_eq!(Vec::from_iter(producers.iter().map(|(id, _)| id.0)), [0, 1, 2]);
}

#[test]
fn a_mirror_waits_with_unknown_producers_at_twice_the_share() {
    let pool = Pool::new(Share::Producers, 10 * ENTRY_BYTES);
    let mut producers = Producers { producers: ProducerTable::new(&pool), ..Producers::default() };
    let header = |id| header_of(Batch::at(id).producer(id, 0, 0));
    for id in 0..100 {
        if producers.admit_copies([header(id)].iter()).is_ok() {
            producers.remember(&header(id), None, 0);
        }
    }
    assert_eq!(producers.len(), 21);
    assert!(producers.admit_copies([header(3)].iter()).is_ok());
}
