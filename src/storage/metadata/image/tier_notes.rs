//! Facts about tiered partitions that are stored from feature level 6 on, and the stages in which tiering ends.
//!
//! ```text
//! tiered ─ the config ─→ finding the start ─ FinalStart ─→ copying ─ AllWhole ─→ ended
//!                        └──────── the entry keeps its manifest ───┘
//! ```

use super::root::Image;
use super::tiers::{TierNotes, TieredPartition};
use crate::encoding::CodecError;
use crate::levels::Feature;
use crate::share_state::{key_of, partition_of};
use highwater_ids::{Offset, TopicPartition};
use highwater_proto::metadata::{TierNote, TierNotesRow, TierNotesSection};
use imbl::OrdMap;
use prost::Message;
use std::ops::Range;

/// The stage of a partition that still needs the bucket, although its topic is no longer tiered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The leader waits to hear where each disk begins. The lowest of these offsets becomes the log start.
    FindingStart,
    /// Each replica gets the records from the log start on.
    Copying,
}

impl Image {
    pub fn tier_ending(&self, id: TopicPartition) -> Option<Ending> {
        self.tiers.partitions.get(&id)?.stored?;
        if !self.allows(Feature::TierNotes) || self.configs.is_tiered(&self.topic(id.topic)?.name) {
            return None;
        }
        let has_start = self.tier_notes.0.get(&id).is_some_and(|note| note.has_final_start);
        Some(if has_start { Ending::Copying } else { Ending::FindingStart })
    }

    /// Lets a partition whose tiering ends keep all its records in the bucket. After a restore or a recovery, the disks
    /// that had them are gone.
    pub fn keep_tiered_start(&mut self, id: TopicPartition) {
        if self.tier_ending(id).is_some() {
            self.tier_notes.0.entry(id).or_default().has_final_start = true;
        }
    }

    /// Returns the entry of a reversed partition, if it reaches beyond the common end without an upload since.
    pub fn tiered_tail(&self, id: TopicPartition) -> Option<TieredPartition> {
        let reversal = self.mirrors.partition(id).filter(|partition| !partition.is_writable)?.reversal?;
        self.tiers.partitions.get(&id).copied().filter(|entry| {
            entry.covered_end() > reversal.common_end && entry.stored.is_none_or(|it| it.last_epoch < reversal.epoch)
        })
    }

    /// Whether the partition was tiered once, and has only its disks now.
    pub fn has_ended_tiering(&self, id: TopicPartition) -> bool {
        self.tiers.partitions.get(&id).is_some_and(|entry| entry.stored.is_none())
            && self.topic(id.topic).is_some_and(|topic| !self.configs.is_tiered(&topic.name))
    }

    /// Returns an offset below which no disk has records of the partition.
    pub fn disks_start(&self, id: TopicPartition) -> Offset {
        self.tier_notes.0.get(&id).map_or(Offset::ZERO, |note| Offset(note.disks_start))
    }

    /// Returns revisions that the partition's manifest does not descend from. Their objects may hold other records.
    pub fn skipped_revisions(&self, id: TopicPartition) -> Vec<Range<u64>> {
        let skipped = self.tier_notes.0.get(&id).into_iter().flat_map(|note| &note.skipped);
        skipped.map(|range| range.start..range.end).collect()
    }
}

impl TierNotes {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let rows =
            self.0.iter().map(|(id, note)| TierNotesRow { partition: Some(key_of(*id)), note: Some(note.clone()) });
        TierNotesSection { rows: rows.collect() }.encode_to_vec()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<TierNotes, CodecError> {
        let section = TierNotesSection::decode(bytes).map_err(|error| CodecError::Malformed(error.to_string()))?;
        let notes = section.rows.into_iter().map(|row| partition_of(&row.partition).zip(row.note));
        let notes = notes.collect::<Option<OrdMap<TopicPartition, TierNote>>>();
        notes.map(TierNotes).ok_or_else(|| CodecError::Malformed("a note of a tiered partition is empty".to_string()))
    }
}
