//! The actions that a change of a partition's state leaves to be done.

use super::parked::ReplySender;
use crate::error::PartitionError;
use crate::gauges::GaugeFlags;
use crate::request::Acknowledged;
use crate::watcher::Change;
use highwater_ids::Offset;
use highwater_metadata::command::IsrProposal;
use std::ops::Range;

/// Actions that remain to be done once the lock is released, in the order in which `Partition::perform` does them.
#[derive(Default)]
pub(crate) struct PendingActions {
    /// The partition's share in the gauges before and after.
    pub gauge_change: Option<(GaugeFlags, GaugeFlags)>,
    /// Damage was noted, and the integrity task must report it.
    pub damaged: bool,
    /// The integrity task must check this range for damage.
    pub suspect: Option<Range<Offset>>,
    /// Replies whose records are committed.
    pub released: Vec<(ReplySender, Acknowledged)>,
    pub failed: Vec<(ReplySender, PartitionError)>,
    /// Watchers are told of this change and of the next three.
    pub epoch: bool,
    pub data: bool,
    pub high_watermark: bool,
    pub follower_start: bool,
    /// A read from the bucket has ended, so parked consumers ask again.
    pub from_bucket: bool,
    /// Records were appended as the leader, and count for the topic.
    pub appended: Option<AppendedRecords>,
    pub flush: bool,
    pub needs_tick: bool,
    /// The task of tiered storage must look at the partition.
    pub tier: bool,
    pub propose: Option<IsrProposal>,
}

#[derive(Clone, Copy)]
pub(crate) struct AppendedRecords {
    pub bytes: u64,
    pub records: u64,
    pub at_ms: i64,
}

impl PendingActions {
    pub(crate) fn changes(&self) -> [Option<Change>; 4] {
        [
            self.epoch.then_some(Change::Epoch),
            self.data.then_some(Change::Data),
            (self.high_watermark || self.from_bucket).then_some(Change::HighWatermark),
            self.follower_start.then_some(Change::FollowerStart),
        ]
    }
}
