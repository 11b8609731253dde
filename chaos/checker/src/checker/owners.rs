//! Checks the owners of partitions. A partition has one owner at a time, and a new one begins where the group had
//! come to. A member that does not poll must lose its partitions.

use super::verdict::{Anomaly, Kind, Verdict};
use crate::history::{Commit, End, Hang, History, Ownership};

/// A member that hangs for longer than this has been expelled, and others have its partitions. Its client leaves
/// after `max.poll.interval.ms` (6 s), and a rebalance waits for nobody longer than that.
const HUNG_JUDGED_MS: u32 = 18_000;
/// After this time without a poll, others may have the member's partitions. A rebalance that began before the member
/// fell silent waits for it 6 s at most, and the member hears of one up to a second late.
const POLL_MAX_MS: u32 = 5_000;
/// A member that polls again learns within this time that it was expelled. It takes so long only if a commit on its
/// way waits for the coordinator.
const TOLD_WITHIN_MS: u32 = 15_000;
/// News that waited for a member's poll comes with one of its next polls, within this time.
const TOLD_AT_ONCE_MS: u32 = 2_000;

pub(super) fn check(history: &History, verdict: &mut Verdict) {
    for (number, second) in history.ownerships.iter().enumerate() {
        let others = history.ownerships.iter().enumerate().filter(|(other, first)| {
            let is_before = (first.from_ms, *other) < (second.from_ms, number);
            is_before && first.place == second.place && first.member != second.member
        });
        let overlaps = |first: &&Ownership| {
            let knew = first.end != End::Lost && !was_expelled(history, first, second.from_ms);
            second.from_ms < first.until_ms && knew && !learned_too_late(history, second)
        };
        for first in others.map(|(_, first)| first).filter(overlaps) {
            verdict.anomalies.push(Anomaly::new(Kind::TwoOwners, describe_both(history, first, second)));
        }
        check_position(history, second, verdict);
    }
    for commit in &history.commits {
        check_commit(history, commit, verdict);
    }
    for hang in &history.hangs {
        check_hang(history, hang, verdict);
    }
}

/// Whether the owner was out of its group at that time, because it had not polled for too long. Its client then
/// reports the partition as lost. It reports it as revoked if a rebalance was already on its way to the member.
fn was_expelled(history: &History, owner: &Ownership, then_ms: u32) -> bool {
    history.hangs.iter().filter(|hang| hang.member == owner.member).any(|hang| {
        owner.from_ms <= hang.until_ms
            && (hang.from_ms + POLL_MAX_MS..=hang.until_ms + POLL_MAX_MS).contains(&then_ms)
            && (hang.from_ms..hang.until_ms + TOLD_WITHIN_MS).contains(&owner.until_ms)
    })
}

/// Whether the owner learned only late that it had been given the partition, and then that it had lost it. This
/// happens to a member that did not poll for long, and it may have read in between.
fn learned_too_late(history: &History, owner: &Ownership) -> bool {
    let mut own = history.hangs.iter().filter(|hang| hang.member == owner.member);
    let mut is_told_late = || {
        own.any(|hang| {
            (hang.from_ms..hang.until_ms + TOLD_AT_ONCE_MS).contains(&owner.from_ms)
                && owner.until_ms < hang.until_ms + TOLD_WITHIN_MS
        })
    };
    owner.end == End::Lost && (owner.began.is_none() || is_told_late())
}

fn describe(history: &History, ownership: &Ownership) -> String {
    let Ownership { member, from_ms, until_ms, end, .. } = ownership;
    format!("{} from {from_ms} to {until_ms} ms ({end:?})", history.members[*member].name)
}

fn describe_both(history: &History, first: &Ownership, second: &Ownership) -> String {
    format!("{}: {}, {}", history.place(first.place), describe(history, first), describe(history, second))
}

fn check_position(history: &History, ownership: &Ownership, verdict: &mut Verdict) {
    let Some(began) = ownership.began else { return };
    let before = history.commits.iter().filter(|commit| {
        commit.place == ownership.place && commit.done_ms.is_some_and(|done| done < ownership.from_ms)
    });
    if let Some(commit) = before.max_by_key(|commit| commit.offset).filter(|commit| began < commit.offset) {
        let (place, owner) = (history.place(ownership.place), describe(history, ownership));
        let Commit { offset, asked_ms, .. } = commit;
        let evidence = format!("{place}: {owner} began at {began}, {offset} was committed at {asked_ms} ms");
        verdict.anomalies.push(Anomaly::new(Kind::WentBack, evidence));
    }
}

/// Reports a commit that was accepted although the partition had gone to another member since this one got it.
fn check_commit(history: &History, commit: &Commit, verdict: &mut Verdict) {
    if commit.done_ms.is_none() {
        return;
    }
    let covers =
        |o: &&Ownership| o.place == commit.place && o.from_ms < commit.asked_ms && commit.asked_ms < o.until_ms;
    let own = history.ownerships.iter().filter(covers).filter(|o| o.member == commit.member).map(|o| o.from_ms).max();
    let is_newer = |o: &&Ownership| o.member != commit.member && Some(o.from_ms) > own && !learned_too_late(history, o);
    let newer = history.ownerships.iter().filter(covers).find(is_newer);
    if let Some(newer) = newer {
        let (place, member) = (history.place(commit.place), &history.members[commit.member].name);
        let Commit { offset, asked_ms, .. } = commit;
        let evidence = format!("{place}: {member} committed {offset} at {asked_ms} ms; {}", describe(history, newer));
        verdict.anomalies.push(Anomaly::new(Kind::ZombieCommit, evidence));
    }
}

fn check_hang(history: &History, hang: &Hang, verdict: &mut Verdict) {
    let Hang { member, is_meant, from_ms, until_ms } = *hang;
    if !is_meant || until_ms - from_ms < HUNG_JUDGED_MS {
        return;
    }
    let owned = history.ownerships.iter().filter(|o| o.member == member && o.from_ms < from_ms && from_ms < o.until_ms);
    for kept in owned {
        // The partition may have gone to another before this hang: a member can be told to hang twice, and its poll
        // in between may first bring other news.
        let taken = |o: &Ownership| {
            o.place == kept.place && o.member != member && (kept.from_ms..until_ms).contains(&o.from_ms)
        };
        if !history.ownerships.iter().any(taken) {
            let (place, name) = (history.place(kept.place), &history.members[member].name);
            let evidence = format!(
                "{place}: {name} did not poll from {from_ms} to {until_ms} ms, but no other member got the partition"
            );
            verdict.anomalies.push(Anomaly::new(Kind::HungOwner, evidence));
        }
    }
}
