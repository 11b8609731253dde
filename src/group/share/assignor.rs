//! Spreads the members of a share group over the partitions of their topics.
//!
//! Each topic is assigned by itself. All its partitions get the same number of members, so that they are drained at
//! the same pace, and each subscriber gets at least one. Members keep their partitions where that balance allows it.

use highwater_ids::TopicId;
use highwater_metadata::group_change::TopicPartitions;
use std::collections::{BTreeMap, VecDeque};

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
    let mut next = vec![TopicPartitions::new(); present.len()];
    let mut loads = vec![0usize; present.len()];
    for (id, topic) in topics.iter().filter(|(_, topic)| topic.partitions > 0 && !topic.subscribers.is_empty()) {
        // The partitions that do not divide evenly go to the members with the fewest of the topics before.
        let mut subscribers = topic.subscribers.clone();
        subscribers.sort_by_key(|member| loads[*member]);
        let had: Vec<&[i32]> =
            subscribers.iter().map(|member| present[*member].get(id).map_or(&[][..], Vec::as_slice)).collect();
        for (member, mut partitions) in subscribers.into_iter().zip(assign_topic(topic.partitions, &had)) {
            partitions.sort_unstable();
            loads[member] += partitions.len();
            next[member].insert(*id, partitions);
        }
    }
    next
}

/// Assigns one topic. `had` holds the present partitions of each subscriber.
fn assign_topic(partitions: usize, had: &[&[i32]]) -> Vec<Vec<i32>> {
    let members_each = had.len().div_ceil(partitions);
    let places = partitions * members_each;
    // Every member gets `quota` partitions, and `extras` members get one more.
    let (quota, mut extras) = (places / had.len(), places % had.len());
    let mut vacancies = vec![members_each; partitions];
    let mut take = |partition: &i32| match usize::try_from(*partition).ok().and_then(|at| vacancies.get_mut(at)) {
        Some(vacant) if *vacant > 0 => {
            *vacant -= 1;
            true
        }
        _ => false,
    };
    let mut unvisited: Vec<_> = had.iter().map(|own| own.iter().copied()).collect();
    let mut next: Vec<Vec<i32>> =
        unvisited.iter_mut().map(|own| own.by_ref().filter(&mut take).take(quota).collect()).collect();
    for (own, kept) in unvisited.iter_mut().zip(&mut next) {
        if extras > 0
            && let Some(partition) = own.find(&mut take)
        {
            kept.push(partition);
            extras -= 1;
        }
    }
    // No member gets a partition twice here: either each partition has one place, or the quota is one.
    let mut vacant = (0..).zip(vacancies).flat_map(|(partition, count)| std::iter::repeat_n(partition, count));
    for own in &mut next {
        let missing = quota.saturating_sub(own.len());
        own.extend(vacant.by_ref().take(missing));
    }
    let mut candidates: VecDeque<&mut Vec<i32>> = next.iter_mut().filter(|own| own.len() == quota).collect();
    for partition in vacant {
        let place = candidates.iter().position(|own| !own.contains(&partition));
        if let Some(own) = place.and_then(|place| candidates.remove(place)) {
            own.push(partition);
        }
    }
    next
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use uuid::Uuid;

    fn id(number: usize) -> TopicId {
        TopicId(Uuid::from_u128(number as u128))
    }

    fn assigned(topics: &BTreeMap<TopicId, SubscribedTopic>, present: &[TopicPartitions]) -> Vec<TopicPartitions> {
        assign(topics, &present.iter().collect::<Vec<_>>())
    }

    fn read_by_all(topics: usize, partitions: usize, members: usize) -> BTreeMap<TopicId, SubscribedTopic> {
        (0..topics).map(|n| (id(n), SubscribedTopic { partitions, subscribers: (0..members).collect() })).collect()
    }

    proptest! {
        /// Each step gives each topic a number of partitions, and its subscribers as bits.
        #[test]
        fn every_partition_has_members_and_every_member_partitions(
            steps in prop::collection::vec(prop::collection::vec((1..14usize, any::<u32>()), 0..4), 1..8),
        ) {
            let mut present = vec![TopicPartitions::new(); 32];
            for step in steps {
                let topic = |(partitions, bits): (usize, u32)| {
                    SubscribedTopic { partitions, subscribers: (0..32).filter(|bit| (bits >> bit) & 1 == 1).collect() }
                };
                let topics: BTreeMap<_, _> = (0..).map(id).zip(step.into_iter().map(topic)).collect();
                present = assigned(&topics, &present);
                prop_assert!(present.iter().flat_map(|own| own.keys()).all(|id| topics.contains_key(id)));
                for (id, topic) in topics.iter().filter(|(_, topic)| !topic.subscribers.is_empty()) {
                    let readers: Vec<usize> = (0..32).filter(|member| present[*member].contains_key(id)).collect();
                    prop_assert_eq!(&readers, &topic.subscribers);
                    let lists: Vec<&Vec<i32>> = readers.iter().map(|member| &present[*member][id]).collect();
                    let fewest = lists.iter().map(|list| list.len()).min().unwrap();
                    prop_assert!(fewest >= 1 && lists.iter().all(|list| list.len() <= fewest + 1));
                    prop_assert!(lists.iter().all(|list| list.is_sorted_by(|a, b| a < b)));
                    let mut members = vec![0; topic.partitions];
                    lists.iter().copied().flatten().for_each(|partition| members[*partition as usize] += 1);
                    prop_assert_eq!(members, vec![readers.len().div_ceil(topic.partitions); topic.partitions]);
                }
                prop_assert_eq!(&assigned(&topics, &present), &present, "nothing moves without a cause");
            }
        }
    }

    #[test]
    fn a_new_member_takes_only_its_share_from_the_others() {
        let mut before = assigned(&read_by_all(1, 12, 3), &vec![TopicPartitions::new(); 3]);
        before.push(TopicPartitions::new());
        let after = assigned(&read_by_all(1, 12, 4), &before);
        assert!(after.iter().all(|own| own[&id(0)].len() == 3));
        assert!((0..3).all(|member| after[member][&id(0)].iter().all(|kept| before[member][&id(0)].contains(kept))));
    }

    #[test]
    fn the_remainders_of_many_topics_are_spread() {
        let all = assigned(&read_by_all(6, 4, 3), &vec![TopicPartitions::new(); 3]);
        assert!(all.iter().all(|own| own.values().map(Vec::len).sum::<usize>() == 8), "{all:?}");
    }
}
