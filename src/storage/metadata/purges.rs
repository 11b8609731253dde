//! The purges of each partition, from feature level 6 on. Every new leader repeats them, because it may have missed one.
//!
//! Retention and schedules store no purge, because the next leader repeats their work.

use crate::encoding::CodecError;
use crate::history::Position;
use crate::share_state::{key_of, partition_of};
use highwater_ids::{LeaderEpoch, Offset, TopicPartition};
use highwater_proto::metadata::{PurgesSection, StoredPurge};
use imbl::OrdMap;
use prost::Message;
use std::time::Duration;

pub use highwater_proto::metadata::{LeadersChange, Resignation};

/// The most purges of one partition. It has several only if forks have led below an earlier purge.
const PURGES_MAX: usize = 4;
/// How long a backup or a mirror keeps the input that a job has purged, while it lacks the results.
pub const PURGE_WAIT_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// A purge deletes the records below its position. Records of later epochs stay, whatever their offsets are.
///
/// Invariant: within a partition the epochs rise and the offsets fall.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Purges(pub(crate) OrdMap<TopicPartition, Vec<Position>>);

impl Purges {
    pub fn of(&self, id: TopicPartition) -> &[Position] {
        self.0.get(&id).map_or(&[], Vec::as_slice)
    }

    /// Whether a stored purge deletes all records that this one does.
    pub fn covers(&self, purge: Position) -> bool {
        self.of(purge.partition).iter().any(|known| known.epoch >= purge.epoch && known.offset >= purge.offset)
    }

    /// Adds a purge of the partition's newest epoch.
    pub(crate) fn add(&mut self, partition: TopicPartition, stored: &StoredPurge) {
        let purge = Position { partition, epoch: LeaderEpoch(stored.leader_epoch), offset: Offset(stored.offset) };
        if !self.covers(purge) {
            let known = self.of(partition);
            let higher = known.partition_point(|known| known.offset > purge.offset);
            let purges = [&known[higher.saturating_sub(PURGES_MAX - 1)..higher], &[purge]].concat();
            self.0.insert(partition, purges);
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        PurgesSection { purges: self.0.values().flatten().map(stored_purge).collect() }.encode_to_vec()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Purges, CodecError> {
        let section = PurgesSection::decode(bytes).map_err(|error| CodecError::Malformed(error.to_string()))?;
        let mut purges = Purges::default();
        for purge in &section.purges {
            let id = partition_of(&purge.partition);
            purges.add(id.ok_or_else(|| CodecError::Malformed("a purge names no partition".to_string()))?, purge);
        }
        Ok(purges)
    }
}

/// Whether Kafka Streams purges the records of this topic as soon as it has processed them.
pub fn is_repartition(topic: &str) -> bool {
    topic.ends_with("-repartition")
}

pub fn stored_purge(purge: &Position) -> StoredPurge {
    StoredPurge { partition: Some(key_of(purge.partition)), leader_epoch: purge.epoch.0, offset: purge.offset.0 }
}
