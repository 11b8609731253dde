//! Spreads the replicas of each partition over the racks.

use super::draft::Draft;
use super::layout::{Mobility, Reason};
use std::cmp::Reverse;

/// Moves replicas out of racks that have at least two more of a partition than another rack. Returns whether any moved.
pub(crate) fn spread(draft: &mut Draft<'_>) -> bool {
    let mut moved = false;
    for partition in 0..draft.replicas.len() {
        while let Some((from, to)) = better_place(draft, partition) {
            draft.move_replica(partition, from, to, Reason::Rack { from, to });
            moved = true;
        }
    }
    moved
}

/// Returns the most loaded broker in a crowded rack, and the least loaded broker in the emptiest rack.
fn better_place(draft: &Draft<'_>, partition: usize) -> Option<(usize, usize)> {
    if draft.layout.partitions[partition].mobility == Mobility::Pinned {
        return None;
    }
    let in_rack = |broker: usize| draft.replicas_in_rack(partition, draft.rack(broker));
    let replicas = draft.replicas[partition].iter().copied();
    let from = replicas
        .filter(|broker| draft.layout.brokers[*broker].takes_part && in_rack(*broker) > 1)
        .max_by_key(|broker| (in_rack(*broker), draft.loads[*broker].replicas, Reverse(*broker)))?;
    let crowd = in_rack(from);
    let others = draft.brokers.iter().copied();
    let to = others
        .filter(|to| in_rack(*to) + 1 < crowd && draft.may_move(partition, from, *to))
        .min_by_key(|to| (in_rack(*to), draft.loads[*to].replicas, *to))?;
    Some((from, to))
}
