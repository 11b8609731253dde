//! Evens out the preferred leaders by changing the order of replicas, which copies nothing.

use super::chains::Chains;
use super::draft::Draft;
use super::layout::Tolerance;
use std::collections::HashMap;

/// The changes that a sweep over the partitions may make. The cheapest and most useful ones are tried first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Sweep {
    /// Like `EvensTopic`, for partitions that move anyway.
    MovesAnyway,
    /// Like `TowardsMean`, where the old leader also leads more of the topic than the new one.
    EvensTopic,
    /// From a broker above the mean to one below it.
    TowardsMean,
}

/// The number of preferred leaders by broker and topic.
type LeadersByTopic = HashMap<(usize, usize), u64>;

/// Evens out the leaders to half the tolerance, if a change beyond the whole tolerance is possible.
pub(crate) fn even_out(draft: &mut Draft<'_>) {
    let tolerance = draft.tolerance;
    if is_even(draft, tolerance) || Chains::of(draft).find(draft, tolerance).is_none() {
        return;
    }
    let mut by_topic = LeadersByTopic::new();
    for (replicas, partition) in draft.replicas.iter().zip(&draft.layout.partitions) {
        if let Some(leader) = replicas.first() {
            *by_topic.entry((*leader, partition.topic)).or_default() += 1;
        }
    }
    for kind in [Sweep::MovesAnyway, Sweep::EvensTopic, Sweep::TowardsMean] {
        sweep(draft, kind, tolerance.halved(), &mut by_topic);
    }
    if !is_even(draft, tolerance.halved()) {
        Chains::of(draft).pass_on_all(draft, tolerance.halved());
    }
}

fn is_even(draft: &Draft<'_>, tolerance: Tolerance) -> bool {
    let leaders = || draft.brokers.iter().map(|broker| draft.loads[*broker].leaders);
    !tolerance.counts_differ(leaders().max().unwrap_or(0), leaders().min().unwrap_or(0))
}

fn sweep(draft: &mut Draft<'_>, kind: Sweep, tolerance: Tolerance, by_topic: &mut LeadersByTopic) {
    let brokers = draft.brokers.len() as u64;
    let total: u64 = draft.brokers.iter().map(|broker| draft.loads[*broker].leaders).sum();
    for partition in 0..draft.replicas.len() {
        let leaders = |broker: usize| draft.loads[broker].leaders;
        let Some(to) = draft.possible_leaders(partition).min_by_key(|broker| leaders(*broker)) else { continue };
        let (from, topic) = (draft.replicas[partition][0], draft.layout.partitions[partition].topic);
        let of_topic = |broker: usize| by_topic.get(&(broker, topic)).copied().unwrap_or(0);
        let is_allowed = tolerance.counts_differ(leaders(from), leaders(to))
            && (leaders(from) * brokers > total && leaders(to) * brokers < total)
            && (kind >= Sweep::TowardsMean || of_topic(from) > of_topic(to) + 1)
            && (kind >= Sweep::EvensTopic || draft.is_changed(partition));
        if is_allowed {
            draft.prefer(partition, to, draft.difference(from, to, |load| load.leaders));
            *by_topic.entry((from, topic)).or_default() -= 1;
            *by_topic.entry((to, topic)).or_default() += 1;
        }
    }
}
