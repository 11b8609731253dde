//! The entries of the journal, and their bytes. All numbers are big-endian.
//!
//! ```text
//! append   1, topic id (16), partition (4), segment's base offset (8), position (8), length (4), bytes
//! release  2, topic id (16), partition (4)
//! ```

use bytes::{Buf, BufMut};
use highwater_ids::{Offset, TopicId, TopicPartition};
use uuid::Uuid;

const APPEND: u8 = 1;
const RELEASE: u8 = 2;

/// Names one segment within a log folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SegmentName {
    pub log: TopicPartition,
    pub base: Offset,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Entry<'a> {
    /// The segment's file has `bytes` at `position`.
    Append { segment: SegmentName, position: u64, bytes: &'a [u8] },
    /// All earlier entries of this log are void.
    Release(TopicPartition),
}

impl<'a> Entry<'a> {
    pub(crate) fn encode(&self, into: &mut Vec<u8>) {
        let (kind, log) = match self {
            Entry::Append { segment, .. } => (APPEND, segment.log),
            Entry::Release(log) => (RELEASE, *log),
        };
        into.put_u8(kind);
        into.put_u128(log.topic.0.as_u128());
        into.put_i32(log.partition);
        if let Entry::Append { segment, position, bytes } = self {
            into.put_i64(segment.base.0);
            into.put_u64(*position);
            into.put_u32(u32::try_from(bytes.len()).expect("only small appends go into the journal"));
            into.put_slice(bytes);
        }
    }

    /// Takes the first entry off `rest`. Returns `None` if no whole entry is there.
    pub(crate) fn decode(rest: &mut &'a [u8]) -> Option<Entry<'a>> {
        let kind = rest.try_get_u8().ok()?;
        let log = TopicPartition::new(TopicId(Uuid::from_u128(rest.try_get_u128().ok()?)), rest.try_get_i32().ok()?);
        match kind {
            APPEND => {
                let segment = SegmentName { log, base: Offset(rest.try_get_i64().ok()?) };
                let (position, length) = (rest.try_get_u64().ok()?, rest.try_get_u32().ok()?);
                Some(Entry::Append { segment, position, bytes: rest.split_off(..length as usize)? })
            }
            RELEASE => Some(Entry::Release(log)),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn only_whole_entries_are_decoded(topic: u128, partition: i32, base: i64, position: u64, bytes: Vec<u8>) {
            let log = TopicPartition::new(TopicId(Uuid::from_u128(topic)), partition);
            let segment = SegmentName { log, base: Offset(base) };
            for entry in [Entry::Append { segment, position, bytes: &bytes }, Entry::Release(log)] {
                let mut encoded = Vec::new();
                entry.encode(&mut encoded);
                let mut rest = &encoded[..];
                prop_assert_eq!(Entry::decode(&mut rest), Some(entry));
                prop_assert!(rest.is_empty());
                prop_assert!((0..encoded.len()).all(|cut| Entry::decode(&mut &encoded[..cut]).is_none()));
            }
        }
    }
}
