//! Evens out bytes without making the numbers of replicas less even: mostly by exchanging a large replica for a small one.

use super::draft::Draft;
use super::layout::{Mobility, Reason, Tolerance};
use super::pairs::Goal;

pub(crate) const GOAL: Goal = Goal { load: |load| load.bytes, differ: Tolerance::bytes_differ, step };

/// The smallest replicas of the emptier broker that are tried for an exchange.
const EXCHANGES_MAX: usize = 8;
/// A step must narrow the difference by one byte for so many copied bytes. This rules out exchanging nearly equal
/// replicas, and moving a replica so large that the two brokers only change roles.
const COPIED_PER_GAINED_MAX: u64 = 4;
/// A step must narrow the difference by this part of the tolerated bytes, so that one huge partition does not drive all
/// tiny ones away.
const TOLERATED_PER_GAINED_MAX: u64 = 64;

fn step(draft: &mut Draft<'_>, from: usize, to: usize) -> bool {
    let Some((large, small)) = choose(draft, from, to) else { return false };
    let reason = Reason::Bytes(draft.difference(from, to, GOAL.load));
    draft.move_replica(large, from, to, reason);
    if let Some(small) = small {
        draft.move_replica(small, to, from, Reason::Exchange { from: to, to: from });
    }
    true
}

/// Returns the replica that goes to `to`, and the one that comes back for it, if any.
fn choose(draft: &Draft<'_>, from: usize, to: usize) -> Option<(usize, Option<usize>)> {
    let is_free = |partition: usize| draft.layout.partitions[partition].mobility == Mobility::Free;
    let gap = draft.loads[from].bytes - draft.loads[to].bytes;
    let (ideal, gain_min) = (ideal_shift(draft, from, to), draft.tolerance.bytes / TOLERATED_PER_GAINED_MAX);
    let gives_one_away = draft.loads[from].replicas > draft.loads[to].replicas;
    let smallest = draft.at_least(to, 0).filter(|small| is_free(*small) && draft.may_move(*small, to, from));
    let mut returned = gives_one_away.then_some(None).into_iter().chain(smallest.take(EXCHANGES_MAX).map(Some));
    returned.find_map(|small| {
        let back = small.map_or(0, |small| draft.bytes(small));
        let pays = |large: &usize| {
            let shift = draft.bytes(*large).saturating_sub(back);
            let gain = gap.saturating_sub(gap.abs_diff(2 * shift));
            gain > gain_min && gain * COPIED_PER_GAINED_MAX >= draft.bytes(*large) + back
        };
        let fits = |large: &usize| is_free(*large) && pays(large) && draft.may_move(*large, from, to);
        let larger = draft.at_least(from, back + ideal).take_while(|large| draft.bytes(*large) < back + gap).find(fits);
        let smaller = draft.below(from, back + ideal).take_while(pays).find(fits);
        let large = larger.into_iter().chain(smaller).min_by_key(|large| draft.bytes(*large).abs_diff(back + ideal))?;
        Some((large, small))
    })
}

/// Returns the bytes that bring one of the two brokers to the mean. More would have to move on to a third broker.
fn ideal_shift(draft: &Draft<'_>, from: usize, to: usize) -> u64 {
    let (high, low) = (draft.loads[from].bytes, draft.loads[to].bytes);
    let total: u64 = draft.brokers.iter().map(|broker| draft.loads[*broker].bytes).sum();
    let mean = total / draft.brokers.len() as u64;
    // Racks or pins may keep both brokers on one side of the mean.
    high.saturating_sub(mean).min(mean.saturating_sub(low)).max((high - low) / 4)
}
