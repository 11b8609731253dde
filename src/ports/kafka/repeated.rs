//! Removes repetitions from requests that name one thing many times, so that a short request has no long answer.

use std::collections::{HashMap, HashSet};
use std::hash::Hash;

/// Keeps the first item of each key, in the order given.
pub(crate) fn first_of_each<T, K: Hash + Eq>(items: Vec<T>, key: impl Fn(&T) -> K) -> Vec<T> {
    let mut seen = HashSet::with_capacity(items.len());
    items.into_iter().filter(|item| seen.insert(key(item))).collect()
}

/// Keeps the first mention of each partition, over all topics. A topic keeps its place even if no partition of it is
/// left.
pub(crate) fn each_partition_once<T, K: Hash + Eq>(
    topics: &mut [T],
    key: impl Fn(&T) -> K,
    partitions: impl Fn(&mut T) -> &mut Vec<i32>,
) {
    let mut seen: HashMap<K, HashSet<i32>> = HashMap::new();
    for topic in topics {
        let seen = seen.entry(key(topic)).or_default();
        partitions(topic).retain(|partition| seen.insert(*partition));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_items_are_kept_once_in_order() {
        assert_eq!(first_of_each(vec![("b", 1), ("a", 2), ("b", 3)], |item| item.0), [("b", 1), ("a", 2)]);
        let mut topics = vec![("t", vec![1, 0, 1]), ("u", vec![1]), ("t", vec![0, 2, 2])];
        each_partition_once(&mut topics, |topic| topic.0, |topic| &mut topic.1);
        assert_eq!(topics, [("t", vec![1, 0]), ("u", vec![1]), ("t", vec![2])]);
    }
}
