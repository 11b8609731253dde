//! The changes that a leader makes to the tiered part of its partition.

use super::image::tiers::TierSummary;
use highwater_ids::*;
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
