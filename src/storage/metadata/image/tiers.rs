//! The parts of partitions that lie in the bucket.
//!
//! The image holds one small entry for each partition. The entry names a manifest in the bucket, which lists the
//! segments. It also repeats the facts by which a leader decides, so an idle partition causes no request to the bucket.

use super::bucket::BucketState;
use super::persistent;
use highwater_ids::*;
use highwater_proto::metadata::TierNote;
use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use serde::{Deserialize, Serialize};

/// The tiered state of all partitions.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Tiers {
    /// Counts the changes. Zero until the first one.
    pub revision: u64,
    pub bucket: BucketState,
    /// A leader commits its partition's entry before it writes the first object.
    #[serde(deserialize_with = "persistent::map")]
    pub partitions: OrdMap<TopicPartition, TieredPartition>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TieredPartition {
    /// The log start. It rises without a new manifest, and may pass the tiered end.
    pub start: Offset,
    /// Rises with each new manifest, and when tiering is turned off. It never falls.
    pub revision: u64,
    /// `None` before the first upload, and after tiering was turned off.
    pub stored: Option<TierSummary>,
}

/// Further facts, which have a section of their own. Bound: one note for each tiered partition.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TierNotes(pub(crate) OrdMap<TopicPartition, TierNote>);

/// Names one object of a partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ObjectId {
    /// The revision that the object was written for.
    pub revision: u64,
    /// Keeps apart the objects of several attempts, and of a deposed leader.
    pub random: u64,
}

/// The summary of a manifest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TierSummary {
    pub manifest: ObjectId,
    /// The tiered end: the offset behind the last uploaded batch.
    pub end: Offset,
    /// The leader epoch of that batch.
    pub last_epoch: LeaderEpoch,
    /// The object with the producers at `end`; `None` if there are none.
    pub state: Option<ObjectId>,
    /// The bytes of batches in all segments.
    pub bytes: u64,
    pub segments: u64,
    /// The largest timestamp in all segments.
    pub newest_ms: i64,
    /// `None` once retention has removed all segments.
    pub oldest: Option<OldestSegment>,
    pub compaction: TierCompaction,
}

/// The segment that retention removes next.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OldestSegment {
    pub end: Offset,
    pub bytes: u64,
    pub newest_ms: i64,
}

/// The progress of compaction in the bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TierCompaction {
    /// No key has two records below this offset. Disks may still hold deleted values there, so only the bucket is read.
    pub clean_end: Offset,
    /// The bytes of the segments that end above `clean_end`.
    pub dirty_bytes: u64,
    /// The largest timestamp in the first of those segments.
    pub dirty_since_ms: Option<i64>,
    /// The time from which a pass can remove the tombstones below `clean_end`.
    pub tombstones_due_ms: Option<i64>,
}

impl Tiers {
    pub fn is_unused(&self) -> bool {
        self.revision == 0
    }

    /// Returns the partitions whose entries differ from those in `before`. Costs O(change).
    pub fn changed_since<'a>(&'a self, before: &'a Tiers) -> impl Iterator<Item = TopicPartition> + 'a {
        before.partitions.diff(&self.partitions).map(|change| match change {
            DiffItem::Add(id, _) | DiffItem::Remove(id, _) | DiffItem::Update { new: (id, _), .. } => *id,
        })
    }
}

impl TieredPartition {
    /// Returns the tiered end, or zero if nothing was uploaded.
    pub fn end(&self) -> Offset {
        self.stored.map_or(Offset::ZERO, |stored| stored.end)
    }

    pub fn bytes(&self) -> u64 {
        self.stored.map_or(0, |stored| stored.bytes)
    }

    pub fn manifest(&self) -> Option<ObjectId> {
        self.stored.map(|stored| stored.manifest)
    }

    /// Whether the bucket holds offsets that clients may read.
    pub fn has_records(&self) -> bool {
        self.start < self.end()
    }

    /// Returns the offset below which no replica needs to keep records.
    pub fn covered_end(&self) -> Offset {
        self.start.max(self.end())
    }
}
