//! The committed offsets in a checkpoint. Their serialized form is a stored format.

use bytes::BytesMut;
use highwater_records::varint::{put_long, take_long};
use serde::ser::SerializeSeq;
use serde::{Deserialize, Serialize, Serializer};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// The metadata that marks the start offset of a share group. Its runs are not saved, so finished records above the
/// start are delivered again after a restore.
pub const SHARE_START: &str = "\0share";

/// The committed offsets of all groups, by the partition of `__consumer_offsets` that holds them.
pub type GroupOffsets = BTreeMap<i32, Vec<TopicOffsets>>;

/// Committed offsets of one group in one topic, in the order of their partitions. A list has several of these for the
/// same group and topic where a page of the export ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicOffsets {
    pub group: String,
    pub topic: String,
    pub partitions: PackedOffsets,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionOffset {
    pub partition: i32,
    pub offset: i64,
    pub metadata: String,
}

/// A list of offsets in about a sixth of its memory, because the controller holds all offsets several times. Cheap to
/// clone.
#[derive(Clone, PartialEq, Eq, Deserialize)]
#[serde(from = "Vec<PartitionOffset>")]
pub struct PackedOffsets(Arc<[u8]>);

/// Finds the offsets of a group in a topic.
pub struct OffsetsIndex<'a>(Vec<&'a TopicOffsets>);

impl TopicOffsets {
    pub fn memory_bytes(&self) -> usize {
        let allocations = [self.group.len(), self.topic.len(), self.partitions.0.len() + 16];
        size_of::<TopicOffsets>() + allocations.iter().map(|bytes| bytes.next_multiple_of(16)).sum::<usize>()
    }

    fn key(&self) -> (&str, &str) {
        (&self.group, &self.topic)
    }
}

impl<'a> OffsetsIndex<'a> {
    pub fn of(all: impl IntoIterator<Item = &'a TopicOffsets>) -> OffsetsIndex<'a> {
        let mut sorted = Vec::from_iter(all);
        sorted.sort_by_key(|one| one.key());
        OffsetsIndex(sorted)
    }

    /// Returns the offsets that have the group and the topic of `other`, by partition.
    pub fn matching(&self, other: &TopicOffsets) -> BTreeMap<i32, PartitionOffset> {
        let first = self.0.partition_point(|one| one.key() < other.key());
        let found = self.0[first..].iter().take_while(|one| one.key() == other.key());
        found.flat_map(|one| one.partitions.iter()).map(|offset| (offset.partition, offset)).collect()
    }
}

impl PackedOffsets {
    pub fn iter(&self) -> impl Iterator<Item = PartitionOffset> + '_ {
        let mut rest = &*self.0;
        std::iter::from_fn(move || {
            let (partition, offset, length) = (take_long(&mut rest)?, take_long(&mut rest)?, take_long(&mut rest)?);
            let metadata = String::from_utf8_lossy(rest.split_off(..length as usize)?).into_owned();
            Some(PartitionOffset { partition: partition as i32, offset, metadata })
        })
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl FromIterator<PartitionOffset> for PackedOffsets {
    fn from_iter<I: IntoIterator<Item = PartitionOffset>>(offsets: I) -> PackedOffsets {
        let mut bytes = BytesMut::new();
        for PartitionOffset { partition, offset, metadata } in offsets {
            for number in [partition.into(), offset, metadata.len() as i64] {
                put_long(&mut bytes, number);
            }
            bytes.extend_from_slice(metadata.as_bytes());
        }
        PackedOffsets(bytes[..].into())
    }
}

impl From<Vec<PartitionOffset>> for PackedOffsets {
    fn from(offsets: Vec<PartitionOffset>) -> PackedOffsets {
        offsets.into_iter().collect()
    }
}

impl Serialize for PackedOffsets {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut list = serializer.serialize_seq(Some(self.iter().count()))?;
        self.iter().try_for_each(|offset| list.serialize_element(&offset))?;
        list.end()
    }
}

impl fmt::Debug for PackedOffsets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_metadata::raft::types::{decode, encode};
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn packed_offsets_are_stored_as_a_plain_list(rows: Vec<(i32, i64, String)>) {
            let offset = |(partition, offset, metadata)| PartitionOffset { partition, offset, metadata };
            let plain = Vec::from_iter(rows.into_iter().map(offset));
            let (packed, stored) = (PackedOffsets::from(plain.clone()), encode(&plain, 1 << 20).unwrap());
            prop_assert_eq!(&encode(&packed, 1 << 20).unwrap(), &stored);
            prop_assert_eq!(serde_json::to_string(&packed).unwrap(), serde_json::to_string(&plain).unwrap());
            prop_assert_eq!(decode::<PackedOffsets>(&stored, 1 << 20).unwrap(), packed);
        }
    }
}
