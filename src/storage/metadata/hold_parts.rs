//! The parts of the hold on deletions, and their stored form. `image/hold.rs` looks them up.
//!
//! The hold names topics, because new topics need none, and a full disk needs a partial release. An offset for each
//! partition would free nothing, because retention deletes the oldest records first.

use highwater_ids::TopicId;
use highwater_proto::metadata::hold_entry::Part;
use highwater_proto::metadata::{HoldEntries, HoldEntry};
use imbl::OrdMap;
use prost::Message;
use serde::{Deserialize, Serialize};

/// One part of the hold. Each has a number as its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum HoldPart {
    /// Stray directories, expired offsets, older checkpoints and garbage. The value is the time of the beginning.
    Cluster,
    /// The retention and compaction of a topic. The value is the time of the beginning.
    Topic(TopicId),
    /// The checkpoint from which this partition of `__consumer_offsets` has yet to store offsets. The value is its
    /// number. The coordinator ends this part, not the operator.
    SavedOffsets(i32),
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct HoldParts(pub(crate) OrdMap<HoldPart, i64>);

impl HoldParts {
    pub(crate) fn change(&mut self, change: HoldEntries) {
        for (part, value) in change.entries.into_iter().filter_map(|it| Some((part_of(it.part?)?, it.value))) {
            match value {
                Some(value) => self.0.insert(part, value),
                None => self.0.remove(&part),
            };
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        entries(self.0.iter().map(|(part, value)| (*part, Some(*value)))).encode_to_vec()
    }
}

pub(crate) fn entries(parts: impl IntoIterator<Item = (HoldPart, Option<i64>)>) -> HoldEntries {
    let stored = |part| match part {
        HoldPart::Cluster => Part::Cluster(true),
        HoldPart::Topic(id) => Part::TopicId(id.to_string()),
        HoldPart::SavedOffsets(partition) => Part::OffsetsPartition(partition),
    };
    HoldEntries {
        entries: parts.into_iter().map(|(part, value)| HoldEntry { part: Some(stored(part)), value }).collect(),
    }
}

fn part_of(stored: Part) -> Option<HoldPart> {
    Some(match stored {
        Part::Cluster(_) => HoldPart::Cluster,
        Part::TopicId(id) => HoldPart::Topic(TopicId(id.parse().ok()?)),
        Part::OffsetsPartition(partition) => HoldPart::SavedOffsets(partition),
    })
}
