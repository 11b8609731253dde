//! The changes that a leader makes to the tiered part of its partition.

use super::image::tiers::TierSummary;
use super::share_state::key_of;
use highwater_ids::*;
use highwater_proto::metadata::DisksChange;
use highwater_proto::metadata::disks_change::Fact;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TierChange {
    pub partition: TopicPartition,
    pub leader_epoch: LeaderEpoch,
    /// The log start rises to this offset, unless it is higher already.
    pub start: Offset,
    /// A manifest that is in the bucket with all its objects. It must have been written for the next revision.
    pub stored: Option<TierSummary>,
}

/// A leader's report about the disks of its partition. It counts only while the leader, the ISR and the replicas are
/// those of `partition_epoch`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DisksReport {
    pub partition: TopicPartition,
    pub partition_epoch: PartitionEpoch,
    pub fact: DisksFact,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DisksFact {
    /// No disk has records below this offset.
    LowestStart(Offset),
    /// The leader has read the records in the bucket that only the leaving replicas have. This completes the move.
    MoveIsSafe,
    /// The tiering ends, and no disk has records below this offset. It becomes the log start.
    FinalStart(Offset),
    /// Every disk begins at the log start, so the partition gives up its objects.
    AllWhole,
    /// The tiering ends, and the bucket lacks records of an elected log that shares its history only below this offset.
    /// The partition gives up its objects, and goes on from that log.
    FinalEnd(Offset),
}

impl From<DisksReport> for DisksChange {
    fn from(report: DisksReport) -> DisksChange {
        let fact = match report.fact {
            DisksFact::LowestStart(start) => Fact::LowestStart(start.0),
            DisksFact::MoveIsSafe => Fact::MoveIsSafe(true),
            DisksFact::FinalStart(start) => Fact::FinalStart(start.0),
            DisksFact::AllWhole => Fact::AllWhole(true),
            DisksFact::FinalEnd(end) => Fact::FinalEnd(end.0),
        };
        DisksChange {
            partition: Some(key_of(report.partition)),
            partition_epoch: report.partition_epoch.0,
            fact: Some(fact),
        }
    }
}
