//! Gives the members of a share group the partitions of their topics.
//!
//! Every member gets all partitions, so that an idle one can take any record that waits. Only a group that is too large
//! for that is spread out: each partition then gets as many members as fit.

use highwater_ids::TopicId;
use highwater_metadata::group_change::TopicPartitions;
use std::collections::BTreeMap;

/// The most pairs of member and partition, unless each partition and each member has only one. All of them are in the
/// metadata.
const PAIRS_MAX: usize = 100_000;

/// A topic with the members that subscribe to it.
#[derive(Clone, Debug, Default)]
pub(crate) struct SubscribedTopic {
    pub partitions: usize,
    /// Indexes of members, each once.
    pub subscribers: Vec<usize>,
}

/// Returns the next assignment of each member, in the order of `present`.
pub(crate) fn assign(
    topics: &BTreeMap<TopicId, SubscribedTopic>,
    present: &[&TopicPartitions],
) -> Vec<TopicPartitions> {
    assign_within(PAIRS_MAX, topics, present)
}

fn assign_within(
    pairs_max: usize,
    topics: &BTreeMap<TopicId, SubscribedTopic>,
    present: &[&TopicPartitions],
) -> Vec<TopicPartitions> {
    let pairs: usize = topics.values().map(|topic| topic.partitions * topic.subscribers.len()).sum();
    let mut next = vec![TopicPartitions::new(); present.len()];
    for (id, topic) in topics.iter().filter(|(_, topic)| topic.partitions > 0 && !topic.subscribers.is_empty()) {
        let fitting = topic.partitions.saturating_mul(pairs_max) / pairs;
        let each = fitting.max(topic.partitions.div_ceil(topic.subscribers.len())).min(topic.partitions);
        let had = topic.subscribers.iter().map(|member| present[*member].get(id).map_or(&[][..], Vec::as_slice));
        for (member, partitions) in topic.subscribers.iter().zip(spread(topic.partitions, each, had.collect())) {
            next[*member].insert(*id, partitions);
        }
    }
    next
}

/// Gives each member `each` consecutive partitions of a ring. The numbers of members of any two partitions differ by
/// one at most. `had` holds the present partitions of each member, which keeps them if the ring still has that share.
fn spread(partitions: usize, each: usize, had: Vec<&[i32]>) -> Vec<Vec<i32>> {
    let share = |place: usize| {
        let mut own: Vec<i32> = (place * each..(place + 1) * each).map(|at| (at % partitions) as i32).collect();
        own.sort_unstable();
        own
    };
    let mut vacant = BTreeMap::<Vec<i32>, usize>::new();
    (0..had.len()).for_each(|place| *vacant.entry(share(place)).or_default() += 1);
    let mut keep = |own: &[i32]| {
        *vacant.get_mut(own).filter(|count| **count > 0)? -= 1;
        Some(own.to_vec())
    };
    let kept: Vec<Option<Vec<i32>>> = had.into_iter().map(&mut keep).collect();
    let mut vacant = vacant.into_iter().flat_map(|(share, count)| std::iter::repeat_n(share, count));
    kept.into_iter().map(|own| own.or_else(|| vacant.next()).unwrap_or_default()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use uuid::Uuid;

    fn id(number: usize) -> TopicId {
        TopicId(Uuid::from_u128(number as u128))
    }

    proptest! {
        /// Each step gives each topic a number of partitions, and its subscribers as bits.
        #[test]
        fn members_get_all_partitions_or_as_many_as_fit(
            steps in prop::collection::vec(prop::collection::vec((1..14usize, any::<u32>()), 0..4), 1..8),
            pairs_max in 1..600usize,
        ) {
            let mut present = vec![TopicPartitions::new(); 32];
            for step in steps {
                let topic = |(partitions, bits): (usize, u32)| {
                    SubscribedTopic { partitions, subscribers: (0..32).filter(|bit| (bits >> bit) & 1 == 1).collect() }
                };
                let topics: BTreeMap<_, _> = (0..).map(id).zip(step.into_iter().map(topic)).collect();
                let assigned =
                    |present: &[TopicPartitions]| assign_within(pairs_max, &topics, &Vec::from_iter(present));
                present = assigned(&present);
                let all_fit =
                    topics.values().map(|it| it.partitions * it.subscribers.len()).sum::<usize>() <= pairs_max;
                let fewest_pairs: usize = topics.values().map(|it| it.partitions + it.subscribers.len()).sum();
                prop_assert!(present.iter().flat_map(|own| own.values()).flatten().count() <= pairs_max + fewest_pairs);
                prop_assert!(present.iter().flat_map(|own| own.keys()).all(|id| topics.contains_key(id)));
                for (id, topic) in topics.iter().filter(|(_, topic)| !topic.subscribers.is_empty()) {
                    let readers: Vec<usize> = (0..32).filter(|member| present[*member].contains_key(id)).collect();
                    prop_assert_eq!(&readers, &topic.subscribers);
                    let mut members = vec![0; topic.partitions];
                    for list in readers.iter().map(|member| &present[*member][id]) {
                        prop_assert!(!list.is_empty() && list.is_sorted_by(|a, b| a < b));
                        prop_assert!(!all_fit || list.len() == topic.partitions);
                        list.iter().for_each(|partition| members[*partition as usize] += 1);
                    }
                    let fewest = *members.iter().min().unwrap();
                    prop_assert!(fewest >= 1 && members.iter().all(|count| *count <= fewest + 1), "{members:?}");
                }
                prop_assert_eq!(&assigned(&present), &present, "nothing moves without a cause");
            }
        }
    }
}
