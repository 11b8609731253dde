use super::*;
use crate::handlers::fetch::session::position;
use crate::handlers::testing::ORDERS;
use bytes::Bytes;
use highwater_log::partition::reader::Chunk;

const KEY: TopicKey = TopicKey::Id(ORDERS);
const CONSUMER: FetchRules =
    FetchRules { min_bytes: 1, max_bytes: 1_000, is_follower: false, read_committed: false, is_incremental: true };
const FOLLOWER: FetchRules = FetchRules { is_follower: true, ..CONSUMER };
const WATCHED: fn(&Entry) -> bool = |_| true;

fn outcome(bytes: usize, high_watermark: i64) -> ReadOutcome {
    ReadOutcome {
        chunk: Chunk { bytes: Bytes::from(vec![0; bytes]), ..Chunk::default() },
        high_watermark: Offset(high_watermark),
        last_stable: Offset(high_watermark),
        log_start: Offset(0),
        diverging: None,
        preferred: None,
        held_until: None,
        compaction: Default::default(),
    }
}

fn session(partitions: i32) -> Session {
    let mut session = Session::default();
    for partition in 0..partitions {
        session.put(KEY, partition, position(10));
    }
    session
}

/// A source that gives each partition this many batches of 100 bytes.
fn batches(counts: &[usize]) -> impl FnMut(u32, &mut Entry, Limit) -> Outcome + use<> {
    let counts = counts.to_vec();
    move |_, entry, limit| {
        let fitting = limit.max_bytes / 100;
        let count = if limit.at_least_one { fitting.max(1) } else { fitting };
        let there = counts[entry.partition as usize];
        let mut outcome = outcome(count.min(there) * 100, 20);
        if count == 0 && there > 0 && limit.max_bytes > 0 {
            outcome.chunk.rest = Remaining::AboveLimit;
        }
        Ok(outcome)
    }
}

fn partitions(answered: &[PartitionAnswer]) -> Vec<(i32, usize)> {
    answered.iter().map(|one| (one.partition, size(&one.outcome))).collect()
}

#[test]
fn limits_hold_but_the_first_batch_goes_out_whatever_its_size() {
    let mut session = session(4);
    let tokens = session.hot();
    let mut round = FetchRound::new(FetchRules { max_bytes: 250, ..CONSUMER });
    round.read(&mut session, &tokens, batches(&[0, 2, 2, 1]));
    assert_eq!(round.bytes(), 200);
    assert_eq!(partitions(&round.finish(&mut session, WATCHED)), [(0, 0), (1, 200), (2, 0), (3, 0)]);

    let mut round = FetchRound::new(FetchRules { max_bytes: 10, is_incremental: false, ..CONSUMER });
    round.read(&mut session, &tokens, batches(&[0, 1, 1, 1]));
    assert_eq!(round.bytes(), 100, "one whole batch above max_bytes, and only one");
}

#[test]
fn a_busy_partition_stands_behind_the_others_next_time() {
    let mut session = session(2);
    for expected in [0, 1, 0] {
        let tokens = session.hot();
        let mut round = FetchRound::new(FetchRules { max_bytes: 100, ..CONSUMER });
        round.read(&mut session, &tokens, batches(&[9, 9]));
        assert_eq!(partitions(&round.finish(&mut session, WATCHED)), [(expected, 100)]);
    }
}

#[test]
fn min_bytes_errors_and_divergence_end_the_wait() {
    let mut session = session(2);
    let tokens = session.hot();
    let mut round = FetchRound::new(FetchRules { min_bytes: 300, ..CONSUMER });
    round.read(&mut session, &tokens, batches(&[1, 1]));
    assert!(!round.is_enough(&session));
    round.read(&mut session, &tokens[..1], batches(&[2, 0]));
    assert_eq!(round.bytes(), 300, "read again, it replaces what was read before");
    assert!(round.is_enough(&session));

    let mut round = FetchRound::new(CONSUMER);
    let code = Code::NotLeaderOrFollower;
    let failure = Failure { code, id: None, hint: None, log_start: Offset(-1), is_beyond_end: false };
    round.read(&mut session, &tokens[..1], |_, _, _| Err(failure.clone()));
    assert!(round.is_enough(&session));

    let mut round = FetchRound::new(CONSUMER);
    let diverging = ReadOutcome { diverging: Some((LeaderEpoch(1), Offset(5))), ..outcome(0, 20) };
    round.read(&mut session, &tokens[..1], |_, _, _| Ok(diverging.clone()));
    assert!(round.is_enough(&session));

    assert!(FetchRound::new(CONSUMER).is_enough(&Session::default()), "nothing to wait for");
    assert!(!FetchRound::new(CONSUMER).is_enough(&session));
    assert!(FetchRound::new(FetchRules { min_bytes: 0, ..CONSUMER }).is_enough(&session));
    assert!(!FetchRound::new(FetchRules { min_bytes: 9_000, ..CONSUMER }).is_enough(&session));
}

/// A consumer that is behind must not wait for more bytes than one answer can hold.
#[test]
fn more_records_than_were_read_end_the_wait() {
    let mut session = session(2);
    let tokens = session.hot();
    let with = |rest, bytes| {
        let outcome = outcome(bytes, 20);
        ReadOutcome { chunk: Chunk { rest, ..outcome.chunk }, ..outcome }
    };
    for (rest, enough) in [
        (Remaining::Nothing, false),
        (Remaining::AboveLimit, true),
        (Remaining::NextSegment, true),
        (Remaining::OnDisk, false),
    ] {
        let mut round = FetchRound::new(FetchRules { min_bytes: 900, ..CONSUMER });
        round.read(&mut session, &tokens, |token, _, _| {
            Ok(if token == tokens[1] { with(rest, 100) } else { outcome(0, 20) })
        });
        assert_eq!(round.is_enough(&session), enough, "{rest:?}");
    }
}

#[test]
fn records_on_the_disk_are_read_in_order_and_never_rest() {
    let mut session = session(3);
    let tokens = session.hot();
    let on_disk = |bytes| {
        let outcome = outcome(bytes, 20);
        ReadOutcome { chunk: Chunk { rest: Remaining::OnDisk, ..outcome.chunk }, ..outcome }
    };
    let mut round = FetchRound::new(CONSUMER);
    round.read(&mut session, &tokens, |token, _, _| Ok(if token == tokens[0] { on_disk(100) } else { on_disk(0) }));
    assert_eq!(round.on_disk(&session, true), Some(tokens[0]), "more is wanted of the first");
    assert_eq!(round.on_disk(&session, false), Some(tokens[1]), "it gave something already");
    round.read(&mut session, &tokens[1..2], |_, _, _| Ok(outcome(0, 20)));
    assert_eq!(round.on_disk(&session, false), Some(tokens[2]));
    round.finish(&mut session, WATCHED);
    assert_eq!(session.hot(), [tokens[2], tokens[0]], "the one that gave records is read last next time");
}

/// Partitions behind it may have given records while the disk was asked. Its first batch is sent all the same.
#[test]
fn the_disk_may_give_a_large_batch_to_the_partition_that_is_next_in_turn() {
    let mut session = session(3);
    let tokens = session.hot();
    let on_disk = ReadOutcome { chunk: Chunk { rest: Remaining::OnDisk, ..Chunk::default() }, ..outcome(0, 20) };
    let mut round = FetchRound::new(CONSUMER);
    round.read(&mut session, &tokens, |token, _, _| {
        Ok(if token == tokens[1] { outcome(300, 20) } else { on_disk.clone() })
    });
    let limits = [0, 2].map(|at| round.limit_in_place(&session, tokens[at]).unwrap());
    assert_eq!(limits.map(|limit| (limit.max_bytes, limit.at_least_one)), [(700, true), (700, false)]);
    round.replace(&mut session, tokens[0], limits[0], |_| Ok(outcome(5_000, 20)));
    assert!(round.bytes() == 5_300 && !round.is_on_disk(tokens[0]) && round.is_on_disk(tokens[2]));
    let own = round.limit_in_place(&session, tokens[0]).unwrap();
    assert_eq!((own.max_bytes, own.at_least_one), (700, true), "its own bytes make room for what comes in their place");
}

#[test]
fn a_moved_high_watermark_concerns_followers_at_once_and_consumers_with_their_next_answer() {
    let mut session = session(1);
    let tokens = session.hot();
    for (rules, high_watermark, enough, told) in [
        (FOLLOWER, 20, true, 1),
        (FOLLOWER, 20, false, 0),
        (FOLLOWER, 21, true, 1),
        (CONSUMER, 22, false, 1),
        (CONSUMER, 22, false, 0),
    ] {
        let mut round = FetchRound::new(rules);
        round.read(&mut session, &tokens, |_, _, _| Ok(outcome(0, high_watermark)));
        assert_eq!(round.is_enough(&session), enough);
        assert_eq!(round.finish(&mut session, WATCHED).len(), told);
    }
}

#[test]
fn a_full_answer_names_every_partition() {
    let mut session = session(3);
    let tokens = session.hot();
    for _ in 0..2 {
        let mut round = FetchRound::new(FetchRules { is_incremental: false, ..CONSUMER });
        round.read(&mut session, &tokens, batches(&[0, 0, 1]));
        assert_eq!(partitions(&round.finish(&mut session, WATCHED)), [(0, 0), (1, 0), (2, 100)]);
    }
}

#[test]
fn only_a_partition_proven_empty_rests() {
    let mut session = session(3);
    let tokens = session.hot();
    // 0 is at its end (read first); 1 has data; 2 has a batch that does not fit beside it.
    let mut round = FetchRound::new(FetchRules { max_bytes: 150, ..FOLLOWER });
    round.read(&mut session, &tokens, batches(&[0, 1, 1]));
    round.finish(&mut session, WATCHED);
    assert_eq!(session.hot(), [tokens[2], tokens[1]]);

    // A consumer that stands at the high watermark needs no further proof.
    session.put(KEY, 2, position(20));
    let hot = session.hot();
    let mut round = FetchRound::new(FetchRules { max_bytes: 150, ..CONSUMER });
    round.read(&mut session, &[hot[1], hot[0]], batches(&[0, 1, 0]));
    round.finish(&mut session, WATCHED);
    assert_eq!(session.hot(), [tokens[1]]);

    let failure =
        Failure { code: Code::NotLeaderOrFollower, id: None, hint: None, log_start: Offset(-1), is_beyond_end: false };
    let mut round = FetchRound::new(CONSUMER);
    round.read(&mut session, &tokens[1..2], |_, _, _| Err(failure.clone()));
    assert_eq!(round.finish(&mut session, WATCHED).len(), 1);
    assert_eq!(session.hot(), [tokens[1]], "a partition with an error is read again");
    let mut round = FetchRound::new(CONSUMER);
    round.read(&mut session, &tokens[1..2], batches(&[0, 0, 0]));
    assert_eq!(round.finish(&mut session, WATCHED).len(), 1, "the end of the error is reported");
}

#[test]
fn a_followers_idle_partitions_rest_while_others_give_records() {
    let mut session = session(4);
    let tokens = session.hot();
    let mut round = FetchRound::new(FOLLOWER);
    round.read(&mut session, &tokens, batches(&[1, 0, 0, 0]));
    round.finish(&mut session, WATCHED);
    assert_eq!(session.hot(), [tokens[0]]);
}

#[test]
fn an_empty_partition_that_no_watcher_would_mark_stays_hot() {
    let mut session = session(2);
    let tokens = session.hot();
    let mut round = FetchRound::new(CONSUMER);
    round.read(&mut session, &tokens, batches(&[0, 0]));
    round.finish(&mut session, |entry| entry.partition == 0);
    assert_eq!(session.hot(), [tokens[1]]);
}

#[test]
fn a_nearer_replica_is_named_at_once_and_again() {
    let mut session = session(1);
    let tokens = session.hot();
    for _ in 0..2 {
        let mut round = FetchRound::new(FetchRules { min_bytes: 1_000, ..CONSUMER });
        round.read(&mut session, &tokens, |_, _, _| Ok(ReadOutcome { preferred: Some(BrokerId(2)), ..outcome(0, 20) }));
        assert!(round.is_enough(&session), "nothing to wait for here");
        let answered = round.finish(&mut session, WATCHED);
        assert_eq!(answered.len(), 1, "a session does not leave it out as unchanged");
        assert_eq!(session.hot(), tokens, "and looks again, should the other replica fall out of sync");
    }
}

/// The partition has records that are not sent yet, and no mark will come for them.
#[test]
fn throttled_records_are_read_again_when_due() {
    let mut session = session(2);
    let tokens = session.hot();
    let until = highwater_platform::clock::now() + std::time::Duration::from_millis(70);
    let mut round = FetchRound::new(FOLLOWER);
    let held = |token: u32| (token == tokens[0]).then_some(until);
    round.read(&mut session, &tokens, |token, _, _| Ok(ReadOutcome { held_until: held(token), ..outcome(0, 20) }));
    assert_eq!(round.held_until(), Some(until));
    round.finish(&mut session, WATCHED);
    assert!(session.hot().contains(&tokens[0]), "it must not rest");
    let mut round = FetchRound::new(FOLLOWER);
    round.read(&mut session, &tokens, |_, _, _| Ok(outcome(0, 20)));
    assert_eq!(round.held_until(), None);
    assert!(!round.is_enough(&session), "no records are held back, and none are new");
}

#[test]
fn a_restricted_round_leaves_a_large_first_batch_to_the_next_fetch() {
    let (mut session, mut round) = (session(1), FetchRound::new(CONSUMER));
    round.restrict(50);
    round.read(&mut session, &[0], batches(&[1]));
    assert!(round.bytes() == 0 && round.is_cut_short() && round.is_enough(&session));
    round.finish(&mut session, WATCHED);
    assert_eq!(session.hot(), [0]);
}
