//! The search that the goals for replicas and bytes share: the least loaded broker takes from the most loaded one.

use super::draft::Draft;
use super::layout::{BrokerLoad, Tolerance};
use std::collections::{HashMap, HashSet};

/// One kind of load that moves of replicas even out.
pub(crate) struct Goal {
    pub load: fn(&BrokerLoad) -> u64,
    /// Tells whether the higher and the lower load are too far apart.
    pub differ: fn(Tolerance, u64, u64) -> bool,
    /// Shifts load from the first broker to the second. Returns false if no step between them is possible.
    pub step: fn(&mut Draft<'_>, usize, usize) -> bool,
}

/// Evens out the load to half the tolerance, if a step beyond the whole tolerance is possible. Returns whether it was.
pub(crate) fn even_out(draft: &mut Draft<'_>, goal: &Goal) -> bool {
    let (mut search, tolerance) = (Search::default(), draft.tolerance);
    if !search.step(draft, goal, tolerance) {
        return false;
    }
    let mut search = Search::default();
    while search.step(draft, goal, tolerance.halved()) {}
    true
}

/// The dead ends found so far. Later steps may open one again; the next round finds that.
#[derive(Default)]
struct Search {
    /// Brokers that can take nothing from any broker.
    satisfied: HashSet<usize>,
    /// Pairs of brokers without a possible step.
    blocked: HashSet<(usize, usize)>,
    /// Whether a broker has any replica that may go to a rack. With as many racks as replicas none may, and this saves
    /// a search for each pair of brokers.
    reaches_rack: HashMap<(usize, usize), bool>,
    /// The brokers, the least loaded first.
    by_load: Vec<usize>,
}

impl Search {
    fn step(&mut self, draft: &mut Draft<'_>, goal: &Goal, tolerance: Tolerance) -> bool {
        if self.by_load.is_empty() {
            self.by_load.clone_from(&draft.brokers);
        }
        self.by_load.sort_by_key(|broker| ((goal.load)(&draft.loads[*broker]), *broker));
        let total: u64 = self.by_load.iter().map(|broker| (goal.load)(&draft.loads[*broker])).sum();
        let (layout, mean) = (draft.layout, total / self.by_load.len().max(1) as u64);
        let above_mean = self.by_load.partition_point(|broker| (goal.load)(&draft.loads[*broker]) <= mean);
        for &to in &self.by_load {
            if draft.room_bytes(to) == 0 || self.satisfied.contains(&to) {
                continue;
            }
            // Brokers in the same rack give first, because any of their replicas may go.
            let rack = draft.rack(to);
            let neighbours = self.by_load[above_mean..].iter().rev().filter(|from| layout.brokers[**from].rack == rack);
            for &from in neighbours.chain(self.by_load.iter().rev()) {
                if !(goal.differ)(tolerance, (goal.load)(&draft.loads[from]), (goal.load)(&draft.loads[to])) {
                    continue;
                }
                let any_may_go = || draft.at_least(from, 0).any(|partition| draft.keeps_spread(partition, from, rack));
                let reaches_rack = *self.reaches_rack.entry((from, rack)).or_insert_with(any_may_go);
                if !reaches_rack || self.blocked.contains(&(from, to)) {
                    continue;
                }
                if (goal.step)(draft, from, to) {
                    return true;
                }
                self.blocked.insert((from, to));
            }
            self.satisfied.insert(to);
        }
        false
    }
}
