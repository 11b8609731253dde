//! Shows each anomaly with the smallest history that has it. Each history differs from the clean one in one thing.

use super::{Anomaly, Kind, Verdict, check, compare, compare_uploaded};
use crate::history::{
    Commit, End, Hang, History, OffsetSighting, Outcome, Ownership, PlaceName, Promise, Read, Reader, Sample, Send,
    Value,
};

const IDEMPOTENT: u16 = 0;
const RETRYING: u16 = 1;
const ACKS_ONE: u16 = 2;

fn read(offset: i64, value: Value) -> Read {
    Read { place: 0, offset, value: Some(value), at_ms: 0 }
}

fn send(value: Value, outcome: Outcome) -> Send {
    Send { value, place: 0, sent_ms: 0, done_ms: u32::from(outcome != Outcome::Unknown), outcome }
}

fn commit(member: usize, offset: i64, asked_ms: u32, done_ms: Option<u32>) -> Commit {
    Commit { member, place: 0, offset, asked_ms, done_ms }
}

fn owned(member: usize, from_ms: u32, until_ms: u32, end: End, began: i64) -> Ownership {
    Ownership { member, place: 0, from_ms, until_ms, end, began: Some(began) }
}

fn v(producer: u16, sequence: u64) -> Value {
    Value::new(producer, sequence)
}

/// One partition. p0 sent three records; the outcome of the second is unknown, but it is there. p1 and p2 sent one
/// each.
fn clean() -> History {
    let log = [v(0, 0), v(0, 1), v(0, 2), v(1, 0), v(2, 0)];
    let reads: Vec<Read> = (0..).zip(log).map(|(offset, value)| read(offset, value)).collect();
    let promise = |name, once, kept| Promise { name, once, kept };
    let reader = |name: &str| Reader { name: name.into(), reads: reads.clone(), resets: vec![] };
    History {
        places: vec![PlaceName { topic: "t".into(), partition: 0, page_cache: false }],
        promises: vec![promise("idempotent", true, true), promise("all", false, true), promise("one", false, false)],
        sends: vec![
            send(v(IDEMPOTENT, 0), Outcome::Acked(0)),
            send(v(IDEMPOTENT, 1), Outcome::Unknown),
            send(v(IDEMPOTENT, 2), Outcome::Acked(2)),
            send(v(IDEMPOTENT, 3), Outcome::Failed),
            send(v(RETRYING, 0), Outcome::Acked(3)),
            send(v(ACKS_ONE, 0), Outcome::Acked(4)),
        ],
        readers: vec![reader("r0")],
        members: vec![reader("m0")],
        commits: vec![commit(0, 2, 4, Some(5)), commit(0, 4, 8, Some(9))],
        ownerships: vec![owned(0, 1, 20, End::Open, 0)],
        hangs: vec![],
        committed: [(0, 5)].into(),
        last: reader("last"),
        high_watermarks: [(0, 5)].into(),
        ..History::default()
    }
}

fn kinds(history: &History) -> Vec<Kind> {
    let mut kinds: Vec<Kind> = check(history).anomalies.iter().map(|anomaly| anomaly.kind).collect();
    kinds.dedup();
    kinds
}

fn replace(reads: &mut [Read], offset: i64, value: Value) {
    reads.iter_mut().find(|read| read.offset == offset).unwrap().value = Some(value);
}

#[test]
fn a_clean_history_passes_and_is_counted() {
    let verdict = check(&clean());
    assert_eq!(verdict.anomalies, []);
    let counts = verdict.counts;
    assert_eq!((counts.acked, counts.unknown, counts.failed, counts.unknown_kept), (4, 1, 1, 1));
    assert_eq!((counts.read, counts.retried_twice, counts.acks_one_lost), (10, 0, 0));
}

#[test]
fn an_acked_write_that_another_one_replaced_is_lost() {
    let mut history = clean();
    history.sends.push(send(v(RETRYING, 1), Outcome::Unknown));
    for reads in [&mut history.last.reads, &mut history.readers[0].reads, &mut history.members[0].reads] {
        replace(reads, 0, v(RETRYING, 1));
    }
    assert_eq!(kinds(&history), [Kind::LostWrite]);
}

#[test]
fn an_acked_write_beyond_the_end_is_unseen() {
    let mut history = clean();
    history.sends.push(send(v(RETRYING, 1), Outcome::Acked(5)));
    assert_eq!(kinds(&history), [Kind::UnseenWrite]);
}

#[test]
fn a_record_with_acks_one_may_be_lost() {
    let mut history = clean();
    history.sends.push(send(v(ACKS_ONE, 1), Outcome::Acked(5)));
    let verdict = check(&history);
    assert_eq!((verdict.anomalies.len(), verdict.counts.acks_one_lost), (0, 1));
}

#[test]
fn a_page_cache_topic_may_lose_records_only_in_a_power_cut_of_all_nodes() {
    let mut history = clean();
    history.places[0].page_cache = true;
    history.sends.push(send(v(IDEMPOTENT, 4), Outcome::Acked(5)));
    assert_eq!(kinds(&history), [Kind::UnseenWrite]);
    history.forget_page_cache();
    (history.last, history.high_watermarks) = (Reader::default(), [].into());
    assert_eq!(kinds(&history), []);
}

fn append_everywhere(history: &mut History, offset: i64, value: Value) {
    for reads in [&mut history.last.reads, &mut history.readers[0].reads, &mut history.members[0].reads] {
        reads.push(read(offset, value));
    }
    history.high_watermarks.insert(0, offset + 1);
}

#[test]
fn a_value_twice_is_a_duplicate_only_where_once_is_promised() {
    let mut history = clean();
    append_everywhere(&mut history, 5, v(RETRYING, 0));
    assert_eq!((kinds(&history), check(&history).counts.retried_twice), (vec![], 1));
    append_everywhere(&mut history, 6, v(IDEMPOTENT, 1));
    assert_eq!(kinds(&history), [Kind::Duplicate]);
}

#[test]
fn an_ack_that_names_another_offset_is_inconsistent() {
    let mut history = clean();
    history.sends[4].outcome = Outcome::Acked(2);
    assert_eq!(kinds(&history), [Kind::InconsistentOffset]);
}

#[test]
fn two_values_at_one_offset_are_inconsistent() {
    let mut history = clean();
    replace(&mut history.readers[0].reads, 3, v(ACKS_ONE, 0));
    assert_eq!(kinds(&history), [Kind::InconsistentOffset]);
}

#[test]
fn two_readers_that_differ_are_inconsistent_even_above_the_end() {
    let mut history = clean();
    history.sends.push(send(v(IDEMPOTENT, 7), Outcome::Unknown));
    history.sends.push(send(v(IDEMPOTENT, 8), Outcome::Unknown));
    history.readers[0].reads.push(read(5, v(IDEMPOTENT, 7)));
    history.members[0].reads.push(read(5, v(IDEMPOTENT, 8)));
    history.high_watermarks.clear();
    assert_eq!(kinds(&history), [Kind::InconsistentOffset]);
}

#[test]
fn a_read_above_the_final_high_watermark_is_found() {
    let mut history = clean();
    history.sends.push(send(v(IDEMPOTENT, 7), Outcome::Unknown));
    history.readers[0].reads.push(read(5, v(IDEMPOTENT, 7)));
    assert_eq!(kinds(&history), [Kind::AboveHighWatermark]);
}

#[test]
fn a_reader_that_goes_back_or_jumps_is_seen() {
    let mut history = clean();
    history.readers[0].reads.swap(1, 2);
    assert_eq!(kinds(&history), [Kind::NonMonotonicPoll, Kind::SkippedPoll]);
    let mut history = clean();
    history.readers[0].reads.remove(2);
    assert_eq!(kinds(&history), [Kind::SkippedPoll]);
    let mut history = clean();
    let again = history.readers[0].reads[4];
    history.readers[0].reads.push(again);
    assert_eq!(kinds(&history), [Kind::NonMonotonicPoll]);
}

#[test]
fn acked_values_out_of_order_are_seen() {
    let mut history = clean();
    for reads in [&mut history.last.reads, &mut history.readers[0].reads, &mut history.members[0].reads] {
        replace(reads, 0, v(IDEMPOTENT, 2));
        replace(reads, 2, v(IDEMPOTENT, 0));
    }
    history.sends[0].outcome = Outcome::Acked(2);
    history.sends[2].outcome = Outcome::Acked(0);
    assert_eq!(kinds(&history), [Kind::NonMonotonicSend]);
    // Its outcome is unknown now, so its request may have been late.
    (history.sends[0].outcome, history.sends[0].done_ms) = (Outcome::Unknown, 0);
    assert_eq!(kinds(&history), []);
}

#[test]
fn without_idempotence_only_acked_values_must_stand_before_later_ones() {
    let mut history = clean();
    for (offset, sequence) in [(5, 2), (6, 1)] {
        history.sends.push(send(v(RETRYING, sequence), Outcome::Acked(offset)));
        append_everywhere(&mut history, offset, v(RETRYING, sequence));
    }
    assert_eq!(kinds(&history), [], "both were in flight at the same time");
    history.sends[6].sent_ms = 9;
    assert_eq!(kinds(&history), [Kind::NonMonotonicSend], "the later one was sent after the earlier one's ack");
}

#[test]
fn an_error_of_a_patient_idempotent_producer_is_found() {
    let mut history = clean();
    history.sends[1].done_ms = 4;
    assert_eq!(kinds(&history), [Kind::ProducerFailed]);
}

#[test]
fn a_value_that_was_never_sent_is_a_phantom() {
    let mut history = clean();
    append_everywhere(&mut history, 5, v(IDEMPOTENT, 77));
    assert_eq!(kinds(&history), [Kind::Phantom]);
    let mut history = clean();
    append_everywhere(&mut history, 5, v(IDEMPOTENT, 3));
    assert_eq!(kinds(&history), [Kind::Phantom], "the record never left the client");
}

#[test]
fn a_payload_that_was_never_sent_is_corrupt() {
    let mut history = clean();
    history.readers[0].reads[3].value = None;
    assert_eq!(kinds(&history), [Kind::Corrupt]);
}

#[test]
fn a_reader_that_loses_its_position_is_found() {
    let mut history = clean();
    history.readers[0].resets.push((7, "t-0: offset out of range".into()));
    assert_eq!(kinds(&history), [Kind::PositionLost]);
}

#[test]
fn a_hole_in_the_last_read_is_unreadable() {
    let mut history = clean();
    history.last.reads.remove(1);
    assert_eq!(kinds(&history), [Kind::Unreadable], "a hole");
    let mut history = clean();
    history.high_watermarks.insert(0, 6);
    assert_eq!(kinds(&history), [Kind::Unreadable], "a missing end");
}

#[test]
fn a_commit_that_went_back_is_lost() {
    let mut history = clean();
    history.committed.insert(0, 3);
    assert_eq!(kinds(&history), [Kind::CommitLost]);
    history.committed.clear();
    assert_eq!(kinds(&history), [Kind::CommitLost]);
}

#[test]
fn a_commit_above_unread_records_is_found() {
    let mut history = clean();
    history.members[0].reads.remove(2);
    assert_eq!(kinds(&history), [Kind::CommitUnread]);
    let rest = Reader { name: "m1".into(), reads: vec![history.last.reads[2]], resets: vec![] };
    history.members.push(rest);
    assert_eq!(kinds(&history), [], "another member read it");
}

/// The second member takes the partition over from the first, which was revoked at 10.
fn handed_over() -> History {
    let mut history = clean();
    history.members.push(Reader { name: "m1".into(), reads: vec![history.last.reads[4]], resets: vec![] });
    history.ownerships = vec![owned(0, 1, 10, End::Revoked, 0), owned(1, 12, 30, End::Open, 4)];
    history
}

#[test]
fn a_partition_may_be_handed_over_and_is_never_owned_twice() {
    let mut history = handed_over();
    assert_eq!(kinds(&history), []);
    history.ownerships[0].until_ms = 13;
    assert_eq!(kinds(&history), [Kind::TwoOwners]);
    history.ownerships[0].end = End::Lost;
    assert_eq!(kinds(&history), [], "the first owner was expelled, and learned it later");
    history.ownerships[0].end = End::Revoked;
    history.ownerships[1].end = End::Lost;
    assert_eq!(kinds(&history), [Kind::TwoOwners], "the second owner read records before it lost the partition");
    history.ownerships[1].began = None;
    assert_eq!(kinds(&history), [], "the second owner learned of both too late, and read nothing");
}

#[test]
fn a_new_owner_that_begins_before_an_answered_commit_goes_back() {
    let mut history = handed_over();
    history.ownerships[1].began = Some(3);
    assert_eq!(kinds(&history), [Kind::WentBack]);
    history.commits[1].done_ms = Some(15);
    assert_eq!(kinds(&history), [], "the commit was not answered before the new owner began");
}

#[test]
fn an_accepted_commit_of_an_expelled_member_is_found() {
    let mut history = handed_over();
    history.ownerships[0] = owned(0, 1, 25, End::Lost, 0);
    history.commits.push(commit(0, 4, 20, None));
    assert_eq!(kinds(&history), [], "the commit was refused");
    history.commits[2].done_ms = Some(21);
    assert_eq!(kinds(&history), [Kind::ZombieCommit]);
    // The commit is now the new owner's own, while the old one does not know yet.
    history.commits[2].member = 1;
    assert_eq!(kinds(&history), []);
}

#[test]
fn a_member_that_hangs_loses_its_partitions_to_another_while_it_hangs() {
    let mut history = handed_over();
    history.ownerships = vec![owned(0, 1, 30_000, End::Lost, 0), owned(1, 9_000, 60_000, End::Open, 4)];
    history.hangs = vec![Hang { member: 0, is_meant: true, from_ms: 2_000, until_ms: 22_000 }];
    assert_eq!(kinds(&history), []);
    history.ownerships[1].from_ms = 31_000;
    assert_eq!(kinds(&history), [Kind::HungOwner]);
    history.hangs[0].until_ms = 9_000;
    assert_eq!(kinds(&history), [], "the member did not hang long enough");
    history.hangs[0] = Hang { is_meant: false, until_ms: 22_000, ..history.hangs[0] };
    assert_eq!(kinds(&history), [], "the member hung because no broker answered");
}

#[test]
fn a_member_that_hangs_through_a_rebalance_is_expelled_before_it_knows() {
    let mut history = handed_over();
    let after_hang =
        |end_ms, given_ms| vec![owned(0, 1, end_ms, End::Revoked, 0), owned(1, given_ms, 60_000, End::Open, 4)];
    history.hangs = vec![Hang { member: 0, is_meant: true, from_ms: 2_000, until_ms: 22_000 }];
    history.ownerships = after_hang(22_100, 9_000);
    assert_eq!(kinds(&history), []);
    history.ownerships = after_hang(22_100, 6_900);
    assert_eq!(kinds(&history), [Kind::TwoOwners], "the member could still have polled in time");
    history.ownerships = after_hang(40_000, 9_000);
    assert_eq!(kinds(&history), [Kind::TwoOwners], "the member kept the partition after it hung");
    history.ownerships = after_hang(34_000, 28_000);
    let found = kinds(&history);
    assert_eq!(
        found,
        [Kind::TwoOwners, Kind::HungOwner],
        "the member polled again before another one got the partition"
    );
    history.ownerships = after_hang(22_100, 9_000);
    history.hangs[0].member = 1;
    assert_eq!(kinds(&history), [Kind::TwoOwners], "another member hung");
}

#[test]
fn a_hung_member_may_learn_of_an_old_assignment_too_late() {
    let mut history = handed_over();
    history.hangs = vec![Hang { member: 0, is_meant: true, from_ms: 2_000, until_ms: 22_000 }];
    history.ownerships = vec![owned(1, 1_900, 60_000, End::Revoked, 4), owned(0, 22_050, 22_600, End::Lost, 4)];
    history.commits.push(commit(1, 5, 22_300, Some(22_310)));
    assert_eq!(kinds(&history), [], "the partition was assigned during the hang, and lost with the first commit");
    history.ownerships[1].until_ms = 40_000;
    assert_eq!(kinds(&history), [Kind::TwoOwners, Kind::ZombieCommit], "the member read for a long time");
    history.commits.pop();
    history.ownerships[1].from_ms = 30_000;
    history.ownerships[1].until_ms = 31_000;
    assert_eq!(kinds(&history), [Kind::TwoOwners], "the partition was assigned long after the hang");
    history.ownerships[1] = owned(0, 22_050, 22_600, End::Revoked, 4);
    assert_eq!(kinds(&history), [Kind::TwoOwners], "the member really owned the partition");
}

#[test]
fn a_bug_counts_as_caught_only_if_the_data_shows_it() {
    let of = |kinds: &[Kind]| Verdict {
        anomalies: kinds.iter().map(|kind| Anomaly::new(*kind, "")).collect(),
        ..Verdict::default()
    };
    assert!(of(&[]).is_as_expected(false) && !of(&[]).is_as_expected(true));
    let slow = of(&[Kind::TooSlow, Kind::NodeEnded]);
    assert!(!slow.is_as_expected(false) && !slow.is_as_expected(true), "a busy machine can cause these, too");
    let lost = of(&[Kind::LostWrite, Kind::TooSlow]);
    assert!(!lost.is_as_expected(false) && lost.is_as_expected(true));
}

#[test]
fn a_reader_that_is_behind_does_not_end_a_run_early_but_a_replaced_record_does() {
    let mut history = History { last: Reader::default(), committed: [].into(), high_watermarks: [].into(), ..clean() };
    history.readers[0].reads.truncate(2);
    assert_eq!(super::check_so_far(history.clone()).anomalies, []);
    history.sends.push(send(v(RETRYING, 1), Outcome::Acked(1)));
    assert_eq!(super::check_so_far(history).anomalies[0].kind, Kind::LostWrite);
}

#[test]
fn a_sample_must_have_the_records_that_follow_its_offset() {
    let sampled = |offsets: &[usize], change: fn(&mut Sample)| {
        let mut history = clean();
        let reads = offsets.iter().map(|offset| history.last.reads[*offset]).collect();
        history.samples.push(Sample { from: 1, reads, ..Sample::default() });
        change(&mut history.samples[0]);
        kinds(&history)
    };
    assert_eq!(sampled(&[1, 2], |_| {}), []);
    assert_eq!(sampled(&[], |_| {}), [], "the store was down");
    assert_eq!(sampled(&[2, 3], |_| {}), [Kind::SkippedPoll]);
    assert_eq!(sampled(&[1, 2, 2], |_| {}), [Kind::NonMonotonicPoll]);
    assert_eq!(sampled(&[1, 2], |sample| replace(&mut sample.reads, 2, v(0, 0))), [Kind::InconsistentOffset]);
    assert_eq!(sampled(&[], |sample| sample.reset = Some("out of range".into())), [Kind::PositionLost]);
}

#[test]
fn a_read_committed_sample_must_not_have_a_record_that_the_last_reader_lacks() {
    let mut history = clean();
    let of_txn = |offset| Read { place: 1, ..read(offset, v(20, 0)) };
    history.places.push(PlaceName { topic: "txn".into(), partition: 0, page_cache: false });
    history.transactions.committed.last.reads = vec![of_txn(1)];
    history.samples.push(Sample { place: 1, is_read_committed: true, reads: vec![of_txn(1)], ..Sample::default() });
    assert!(!kinds(&history).contains(&Kind::AbortedRead));
    history.samples[0].reads.insert(0, of_txn(0));
    assert!(kinds(&history).contains(&Kind::AbortedRead));
}

#[test]
fn a_mirrored_offset_may_reach_the_end_but_not_pass_it() {
    let seen = |offset| {
        let offset_sightings = vec![OffsetSighting { group: "g", place: 0, offset, log_end: 3, at_ms: 1 }];
        kinds(&History { offset_sightings, ..clean() })
    };
    assert_eq!((seen(3), seen(4)), (vec![], vec![Kind::OffsetBeyondEnd]));
}

#[test]
fn a_copy_must_have_the_same_records_ends_and_offsets() {
    let differences = |change: fn(&mut History)| {
        let mut copy = clean();
        change(&mut copy);
        compare(&clean(), &copy).into_iter().map(|anomaly| anomaly.evidence).collect::<Vec<_>>()
    };
    assert_eq!(differences(|_| {}), Vec::<String>::new());
    // The history alone would allow this loss, because the record was sent with acks=1.
    assert_eq!(differences(|copy| copy.last.reads.truncate(4)), ["t-0: the record at 4 was p2/0, and is missing"]);
    assert_eq!(differences(|copy| copy.last.reads.truncate(1)).len(), 1, "one difference for each place");
    assert_eq!(differences(|copy| copy.committed = [(0, 4)].into()), ["t-0: the group's offset was 5, and is 4"]);
    assert_eq!(differences(|copy| copy.ends = [(0, 6)].into()), ["t-0: the end was missing, and is 6"]);
}

#[test]
fn a_restore_without_a_sync_may_lack_only_records_that_were_not_uploaded() {
    let restored = |offsets: &[usize], end, committed| {
        let mut copy = History { ends: [(0, end)].into(), committed: [(0, committed)].into(), ..clean() };
        copy.last.reads = offsets.iter().map(|offset| copy.last.reads[*offset]).collect();
        compare_uploaded(&clean(), &copy, &[(0, 2)].into()).iter().map(|anomaly| anomaly.kind).collect::<Vec<_>>()
    };
    assert_eq!(restored(&[0, 1], 2, 2), []);
    assert_eq!(restored(&[0, 1, 2], 4, 2), [], "a later upload, and a marker");
    assert_eq!(restored(&[0], 1, 1), [Kind::CopyDiffers; 2]);
    assert_eq!(restored(&[0, 1, 3], 4, 2), [Kind::CopyDiffers]);
    assert_eq!(restored(&[0, 1], 2, 3), [Kind::OffsetBeyondEnd]);
}

#[test]
fn the_group_of_a_second_cluster_must_begin_where_that_of_the_first_stopped() {
    let joined = |began| {
        let (mut history, mut later) = (clean(), clean());
        (later.sends, later.commits) = (Vec::new(), vec![commit(0, 5, 31, Some(32))]);
        (later.members[0].name, later.ownerships) = ("later".into(), vec![owned(0, 30, 40, End::Open, began)]);
        history.append(later);
        assert_eq!(history.members[history.commits[2].member].name, "later");
        kinds(&history)
    };
    assert_eq!((joined(4), joined(3)), (vec![], vec![Kind::WentBack]));
}
