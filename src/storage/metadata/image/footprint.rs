//! Estimates the memory of an image, without its groups. They have a share of their own.

use super::mirrors::MirrorPartition;
use super::root::Image;
use super::topics::Partition;
use crate::encoding::encoded_size;
use imbl::{OrdMap, OrdSet, ordmap, ordset};
use serde::Serialize;

/// imbl allocates whole chunks. A small map takes a node for 16 entries, and a short vector one for 64.
const SMALL_MAP_BYTES: usize = 900;
const VECTOR_CHUNK: usize = 64;
/// An entry in a large map, whose nodes are half empty, with the allocations of its strings.
const ENTRY_BYTES: usize = 200;
/// A replica in its partition's lists, and in the index of its broker.
const REPLICA_BYTES: usize = 56;
/// A member of a set, in nodes that are half empty.
const MEMBER_BYTES: usize = 48;
const TIERED_PARTITION_BYTES: usize = 480;
/// A schema in its indexes, with one version.
const SCHEMA_BYTES: usize = 700;

impl Image {
    /// Returns how many bytes this image takes more than `before`. The work follows the parts that they do not share.
    pub fn bytes_since(&self, before: &Image) -> isize {
        let (old, new) = (&before.access, &self.access);
        let topics = grown(&before.topics, &self.topics, |_, topic| {
            2 * (ENTRY_BYTES + topic.name.len()) + vector_bytes::<Partition>(topic.partitions.len())
        });
        let configs = grown(&before.configs.overrides, &self.configs.overrides, with_small_map);
        let access = grown(&old.users, &new.users, with_small_map)
            + grown(&old.quotas, &new.quotas, with_small_map)
            + grown(&old.tokens, &new.tokens, |id, token| 2 * ENTRY_BYTES + entry_bytes(&(id, token)))
            + grown(&old.acls, &new.acls, |pattern, _| with_small_map(pattern, &()))
            + changes(&old.acls, &new.acls).map(|(_, old, new)| grown_set(old, new)).sum::<isize>();
        let mirrors = grown(&before.mirrors.links, &self.mirrors.links, |_, link| {
            entry_bytes(link) + link.copied_acls.len() * ENTRY_BYTES
        }) + grown(&before.mirrors.topics, &self.mirrors.topics, |_, topic| {
            ENTRY_BYTES + vector_bytes::<MirrorPartition>(topic.partitions.len())
        });
        let history =
            grown(&before.history.forks, &self.history.forks, |_, forks| ENTRY_BYTES / 2 + size_of_val(&forks[..]))
                + grown(&before.history.doubtful_tails, &self.history.doubtful_tails, |_, tails| {
                    ENTRY_BYTES / 2 + 2 * size_of_val(&tails[..])
                })
                + grown(&before.history.earlier_copies, &self.history.earlier_copies, |_, copies| {
                    ENTRY_BYTES / 2 + 2 * size_of_val(&copies[..])
                })
                + grown(&before.history.source_losses, &self.history.source_losses, |_, losses| {
                    ENTRY_BYTES / 2 + 2 * size_of_val(&losses[..])
                })
                + grown(&before.history.passed_forks, &self.history.passed_forks, |_, _| ENTRY_BYTES / 2)
                + grown(&before.history.former_readers, &self.history.former_readers, |_, readers| {
                    ENTRY_BYTES + size_of_val(&readers.groups[..])
                })
                + grown(&before.history.lost_progress, &self.history.lost_progress, |group, _| {
                    ENTRY_BYTES / 2 + group.len()
                });
        topics + configs + access + mirrors + history + self.counted_bytes() as isize - before.counted_bytes() as isize
    }

    /// Returns the bytes of the parts whose counts tell their size.
    fn counted_bytes(&self) -> usize {
        self.replicas_on.values().map(OrdSet::len).sum::<usize>() * REPLICA_BYTES
            + (self.tiers.partitions.len() + self.tier_notes.0.len()) * TIERED_PARTITION_BYTES
+ self.purges.0.len() * ENTRY_BYTES
            + self.schemas.schemas.len() * SCHEMA_BYTES
            + (self.schemas.subjects.len() + self.schemas.ids.len()) * SMALL_MAP_BYTES
            + self.hold.0.len() * ENTRY_BYTES / 2
            + self.schemas.settings.len() * ENTRY_BYTES
            + (self.flows.flows.len() + self.sign_outs.by_user.len()) * ENTRY_BYTES
            + self.sets.0.len() * SMALL_MAP_BYTES
            + self.sets.member_count() * MEMBER_BYTES
            // A snapshot's schemas are in memory twice while it is read.
            + 2 * self.schemas.bytes as usize
    }
}

/// Returns each key that differs, with its old and its new value.
fn changes<'a, K: Ord + Clone, V: PartialEq + Clone>(
    old: &'a OrdMap<K, V>,
    new: &'a OrdMap<K, V>,
) -> impl Iterator<Item = (&'a K, Option<&'a V>, Option<&'a V>)> {
    (!old.ptr_eq(new)).then(|| old.diff(new)).into_iter().flatten().map(|item| match item {
        ordmap::DiffItem::Add(key, new) => (key, None, Some(new)),
        ordmap::DiffItem::Update { old: (key, old), new: (_, new) } => (key, Some(old), Some(new)),
        ordmap::DiffItem::Remove(key, old) => (key, Some(old), None),
    })
}

fn grown<K: Ord + Clone, V: PartialEq + Clone>(
    old: &OrdMap<K, V>,
    new: &OrdMap<K, V>,
    bytes: impl Fn(&K, &V) -> usize,
) -> isize {
    let bytes = |key: &K, value: Option<&V>| value.map_or(0, |value| bytes(key, value) as isize);
    changes(old, new).map(|(key, old, new)| bytes(key, new) - bytes(key, old)).sum()
}

fn grown_set<T: Ord + Clone + Serialize>(old: Option<&OrdSet<T>>, new: Option<&OrdSet<T>>) -> isize {
    let empty = OrdSet::new();
    let changes = old.unwrap_or(&empty).diff(new.unwrap_or(&empty)).map(|item| match item {
        ordset::DiffItem::Add(entry) => entry_bytes(entry) as isize,
        ordset::DiffItem::Remove(entry) => -(entry_bytes(entry) as isize),
    });
    changes.sum()
}

fn entry_bytes(entry: &impl Serialize) -> usize {
    ENTRY_BYTES + encoded_size(entry).unwrap_or_default() as usize
}

fn with_small_map<K: Serialize, V: Serialize>(key: &K, map: &V) -> usize {
    SMALL_MAP_BYTES + entry_bytes(&(key, map))
}

/// A vector of several chunks has spare ones at its ends.
fn vector_bytes<T>(length: usize) -> usize {
    let chunks = if length <= VECTOR_CHUNK { 1 } else { length.div_ceil(VECTOR_CHUNK) + 2 };
    chunks * (VECTOR_CHUNK * size_of::<T>() + 32).next_multiple_of(1_024)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(16))]

        /// A missed change would stay in the count until the node restarts.
        #[test]
        fn no_change_of_a_deep_map_is_missed(steps in vec(vec((0..1_200usize, 0..3usize), 1..12), 100)) {
            let mut map: OrdMap<usize, usize> = (0..600usize).map(|key| (2 * key, 1usize)).collect();
            let bytes = |map: &OrdMap<usize, usize>| map.iter().map(|(key, value)| key * value).sum::<usize>() as isize;
            for step in steps {
                let before = map.clone();
                for (key, value) in step {
                    let _old = if value == 0 { map.remove(&key) } else { map.insert(key, value) };
                }
                prop_assert_eq!(grown(&before, &map, |key, value| key * value), bytes(&map) - bytes(&before));
            }
        }
    }
}
