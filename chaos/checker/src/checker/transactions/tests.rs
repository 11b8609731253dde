//! Each test changes one thing in a clean history.

use super::*;
use crate::history::transactions::TransactionHistory;
use crate::history::{PlaceName, Send};

/// A read of the value whose sequence is its offset.
fn read(offset: i64) -> Read {
    Read { place: 0, offset, value: Some(Value::new(0, offset as u64)), at_ms: 100 }
}

fn reads(offsets: &[i64]) -> Vec<Read> {
    offsets.iter().copied().map(read).collect()
}

fn readers(offsets: &[i64]) -> Readers {
    let reader = Reader { reads: reads(offsets), ..Reader::default() };
    Readers { live: reader.clone(), last: reader, others: Vec::new() }
}

fn transaction(fate: Fate, sent: &[i64], polled: &[i64]) -> Transaction {
    let send = |&offset: &i64| Send {
        value: Value::new(0, offset as u64),
        place: 0,
        sent_ms: 1,
        done_ms: 2,
        outcome: Outcome::Acked(offset),
    };
    let commit_asked_ms = (fate != Fate::Aborted).then_some(50);
    Transaction {
        fate,
        commit_asked_ms,
        sends: sent.iter().map(send).collect(),
        polls: reads(polled),
        ..Transaction::new(0, 0)
    }
}

/// The markers are at the offsets 2, 4, 6 and 9. The last transaction was committed, but its producer does not know.
fn history(change: impl FnOnce(&mut TransactionHistory)) -> History {
    let mut transactions = TransactionHistory {
        all: vec![
            transaction(Fate::Committed, &[0, 1], &[]),
            transaction(Fate::Aborted, &[3], &[0]),
            transaction(Fate::Committed, &[5], &[0]),
            transaction(Fate::Unknown, &[7, 8], &[1, 5]),
        ],
        committed: readers(&[0, 1, 5, 7, 8]),
        uncommitted: readers(&[0, 1, 3, 5, 7, 8]),
        offsets: [(0, 6)].into(),
        is_complete: true,
    };
    change(&mut transactions);
    let places = vec![PlaceName { topic: "t".into(), partition: 0, page_cache: false }];
    History { places, transactions, ..History::default() }
}

fn kinds(change: impl FnOnce(&mut TransactionHistory)) -> Vec<Kind> {
    let mut kinds: Vec<Kind> = crate::checker::check(&history(change)).anomalies.iter().map(|a| a.kind).collect();
    kinds.dedup();
    kinds
}

fn abort_the_last(seen: &mut TransactionHistory) {
    (seen.committed, seen.offsets) = (readers(&[0, 1, 5]), [(0, 1)].into());
}

#[test]
fn a_commit_without_an_answer_may_end_either_way() {
    assert_eq!(kinds(|_| {}), []);
    assert_eq!(kinds(abort_the_last), []);
}

#[test]
fn aborted_reads() {
    assert!(kinds(|seen| seen.committed.live.reads.insert(2, read(3))).contains(&Kind::AbortedRead));
    assert_eq!(kinds(|seen| seen.all[3].polls.insert(1, read(3))), [Kind::AbortedRead]);
    let visible_for_a_while = kinds(|seen| {
        abort_the_last(seen);
        seen.committed.live.reads.push(read(7));
    });
    assert_eq!(visible_for_a_while, [Kind::AbortedRead]);
}

#[test]
fn a_read_before_the_commit() {
    assert_eq!(kinds(|seen| seen.committed.live.reads[0].at_ms = 49), [Kind::UncommittedRead]);
    assert_eq!(kinds(|seen| seen.uncommitted.live.reads[0].at_ms = 49), []);
}

#[test]
fn torn_reads() {
    assert_eq!(kinds(|seen| seen.committed = readers(&[0, 1, 5, 7])), [Kind::TornRead]);
    assert_eq!(kinds(|seen| seen.committed.live.reads = reads(&[0, 5])), [Kind::TornRead]);
    assert_eq!(kinds(|seen| seen.committed.live.reads = reads(&[0])), [], "the reader is only behind");
    let on_mirror = |offsets: &[i64]| vec![Reader { reads: reads(offsets), ..Reader::default() }];
    assert_eq!(kinds(|seen| seen.committed.others = on_mirror(&[0, 5])), [Kind::TornRead]);
    assert!(kinds(|seen| seen.committed.others = on_mirror(&[0, 3])).contains(&Kind::AbortedRead));
    assert_eq!(kinds(|seen| seen.uncommitted.live.reads = reads(&[0, 1, 5])), [Kind::SkippedPoll]);
}

#[test]
fn lost_writes() {
    let aborted_after_its_commit = kinds(|seen| {
        seen.all[3].fate = Fate::Committed;
        seen.committed = readers(&[0, 1, 5]);
    });
    assert_eq!(aborted_after_its_commit, [Kind::LostWrite]);
    assert_eq!(kinds(|seen| seen.uncommitted = readers(&[0, 1, 5, 7, 8])), [Kind::LostWrite]);
}

#[test]
fn records_at_wrong_offsets_or_with_wrong_bytes() {
    let with = |read: Read| kinds(|seen| seen.committed.last.reads.push(read));
    assert_eq!(with(Read { offset: 10, ..read(8) }), [Kind::Duplicate]);
    assert_eq!(with(Read { offset: 10, ..read(7) }), [Kind::Duplicate, Kind::NonMonotonicSend]);
    assert_eq!(with(read(8)), [Kind::NonMonotonicPoll]);
    assert_eq!(with(read(10)), [Kind::Phantom]);
    assert_eq!(with(Read { value: None, ..read(10) }), [Kind::Corrupt]);
    assert_eq!(kinds(|seen| seen.uncommitted.live.reads[0].value = read(1).value), [Kind::InconsistentOffset]);
}

#[test]
fn offsets_that_do_not_match() {
    let mismatch = [Kind::OffsetsMismatch];
    assert_eq!(kinds(|seen| seen.all[2].polls.clear()), mismatch, "an aborted offset counted");
    assert_eq!(kinds(|seen| seen.all[3].polls = reads(&[0, 1, 5])), mismatch, "a committed offset was lost");
    assert_eq!(kinds(|seen| seen.offsets = [(0, 1)].into()), mismatch, "only the records were committed");
    assert_eq!(kinds(|seen| seen.committed = readers(&[0, 1, 5])), mismatch, "only the offset was committed");
    assert_eq!(kinds(|seen| seen.offsets.clear()), mismatch);
}

#[test]
fn a_fenced_producer_must_not_commit() {
    assert_eq!(kinds(|seen| seen.all[1].is_zombie_commit = true), [Kind::ZombieCommit]);
}

#[test]
fn a_run_that_goes_on_is_judged_only_by_its_reads() {
    let found = |polled: &[i64]| {
        let history = history(|seen| {
            (seen.committed.last, seen.uncommitted.last, seen.offsets, seen.is_complete) = Default::default();
            seen.all[2].polls = reads(polled);
        });
        crate::checker::check_so_far(history).anomalies.len()
    };
    assert_eq!((found(&[0]), found(&[])), (0, 1));
}

#[test]
fn a_refusal_needs_a_timeout_or_another_producer() {
    let kinds = |at_ms, may_be_fenced| {
        let mut refused = Transaction { may_be_fenced, ..Transaction::new(0, 1_000) };
        refused.note_refusal("InvalidTxnState".into(), at_ms);
        let (mut history, mut verdict) = (History::default(), Verdict::default());
        history.transactions.all.push(refused);
        super::check(&history, &mut verdict);
        verdict.anomalies.iter().map(|anomaly| anomaly.kind).collect::<Vec<_>>()
    };
    assert_eq!(kinds(8_999, false), [Kind::NeedlessRefusal]);
    assert_eq!([kinds(9_000, false), kinds(8_999, true)], [[], []]);
}
