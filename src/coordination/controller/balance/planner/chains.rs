//! Passes leaderships along chains of brokers, for brokers that share no partition: 1 gives one to 2, and 2 one to 3.

use super::draft::Draft;
use super::layout::Tolerance;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// For each broker: the brokers that could take a leadership from it, each with the partitions in question.
pub(crate) struct Chains(Vec<BTreeMap<usize, BTreeSet<usize>>>);

impl Chains {
    pub(crate) fn of(draft: &Draft<'_>) -> Chains {
        let mut chains = Chains(vec![BTreeMap::new(); draft.loads.len()]);
        (0..draft.replicas.len()).for_each(|partition| chains.link(draft, partition));
        chains
    }

    /// Passes leaderships on until no chain is left between brokers that differ by more than the tolerance.
    pub(crate) fn pass_on_all(mut self, draft: &mut Draft<'_>, tolerance: Tolerance) {
        while let Some(chain) = self.find(draft, tolerance) {
            let difference = draft.difference(chain[0], chain[chain.len() - 1], |load| load.leaders);
            // Begin at the end, so that no change takes away the partition of a later link.
            for link in chain.windows(2).rev() {
                let partition = *self.0[link[0]][&link[1]].first().expect("empty links are removed");
                self.unlink(draft, partition);
                draft.prefer(partition, link[1], difference);
                self.link(draft, partition);
            }
        }
    }

    /// Returns a shortest chain from a broker with many leaders to one with too few in comparison.
    pub(crate) fn find(&self, draft: &Draft<'_>, tolerance: Tolerance) -> Option<Vec<usize>> {
        let leaders = |broker: usize| draft.loads[broker].leaders;
        let mut starts = draft.brokers.clone();
        starts.sort_by_key(|broker| Reverse(leaders(*broker)));
        // A broker that a failed search has reached fails as a start too, and leads to no end.
        let mut reached_from: Vec<Option<usize>> = vec![None; self.0.len()];
        for start in starts {
            if reached_from[start].is_some() {
                continue;
            }
            reached_from[start] = Some(start);
            let mut frontier = vec![start];
            while let Some(&end) = frontier.iter().min_by_key(|broker| leaders(**broker)) {
                if tolerance.counts_differ(leaders(start), leaders(end)) {
                    let before = |broker: &usize| reached_from[*broker].filter(|_| *broker != start);
                    let mut chain: Vec<usize> = std::iter::successors(Some(end), before).collect();
                    chain.reverse();
                    return Some(chain);
                }
                for from in std::mem::take(&mut frontier) {
                    for &to in self.0[from].keys() {
                        if reached_from[to].is_none() {
                            reached_from[to] = Some(from);
                            frontier.push(to);
                        }
                    }
                }
            }
        }
        None
    }

    fn link(&mut self, draft: &Draft<'_>, partition: usize) {
        for follower in draft.possible_leaders(partition) {
            self.0[draft.replicas[partition][0]].entry(follower).or_default().insert(partition);
        }
    }

    fn unlink(&mut self, draft: &Draft<'_>, partition: usize) {
        let links = &mut self.0[draft.replicas[partition][0]];
        for follower in draft.possible_leaders(partition) {
            let partitions = links.entry(follower).or_default();
            partitions.remove(&partition);
            if partitions.is_empty() {
                links.remove(&follower);
            }
        }
    }
}
