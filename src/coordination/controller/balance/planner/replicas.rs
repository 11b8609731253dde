//! Evens out the numbers of replicas. The choice of each replica also evens out bytes and topics, which saves moves.

use super::draft::Draft;
use super::layout::{Reason, Tolerance};
use super::pairs::Goal;
use std::cmp::Reverse;

pub(crate) const GOAL: Goal = Goal { load: |load| load.replicas, differ: Tolerance::counts_differ, step };

/// Replicas that are compared on each side of the ideal size.
const CANDIDATES_MAX: usize = 8;
/// Replicas that are looked at in each place, in search of those.
const LOOKS_MAX: usize = 32;
/// Sizes this close count as equal, so that the topic decides among nearly empty partitions.
const SIMILAR_BYTES: u64 = 4 << 10;

fn step(draft: &mut Draft<'_>, from: usize, to: usize) -> bool {
    let Some(partition) = choose(draft, from, to) else { return false };
    let reason = Reason::Replicas(draft.difference(from, to, GOAL.load));
    draft.move_replica(partition, from, to, reason);
    true
}

/// Chooses a replica of the size with which the two brokers reach equal bytes and equal numbers together. Among similar
/// sizes, chooses the topic that `to` lacks most.
fn choose(draft: &Draft<'_>, from: usize, to: usize) -> Option<usize> {
    let (high, low) = (draft.loads[from], draft.loads[to]);
    let ideal = (high.bytes.saturating_sub(low.bytes) / (high.replicas - low.replicas)).min(draft.room_bytes(to));
    let candidates = candidates(draft, from, to, ideal);
    let distance = |partition: &usize| draft.bytes(*partition).abs_diff(ideal);
    let similar = candidates.iter().map(distance).min()? + (ideal / 8).max(SIMILAR_BYTES);
    candidates
        .into_iter()
        .filter(|partition| distance(partition) <= similar)
        .min_by_key(|partition| (Reverse(draft.topic_surplus(*partition, from, to)), distance(partition)))
}

/// Returns some partitions that may move, near the ideal size if possible. It is empty only if none may move.
fn candidates(draft: &Draft<'_>, from: usize, to: usize, ideal: u64) -> Vec<usize> {
    let may_move = |partition: &usize| draft.may_move(*partition, from, to);
    let larger = draft.at_least(from, ideal).take(LOOKS_MAX).filter(may_move).take(CANDIDATES_MAX);
    let smaller = draft.below(from, ideal).take(LOOKS_MAX).filter(may_move).take(CANDIDATES_MAX);
    let mut found: Vec<usize> = larger.chain(smaller).collect();
    // Earlier steps use up the partitions near the ideal size. Searching on past them would take quadratic time.
    if found.len() < CANDIDATES_MAX {
        found.extend(draft.sample(from, LOOKS_MAX).filter(may_move));
    }
    if found.is_empty() {
        found.extend(draft.at_least(from, 0).filter(may_move).take(CANDIDATES_MAX));
    }
    found
}
