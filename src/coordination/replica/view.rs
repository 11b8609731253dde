//! The state of a replica as the simulator observes it after each change, beside its log.

use highwater_config::topic::Durability;
use highwater_ids::*;
use highwater_metadata::image::Image;
use std::sync::Arc;

pub struct ReplicaView {
    pub topic: Arc<str>,
    pub broker: BrokerId,
    /// The node's newest image. The replica may not have seen it yet.
    pub image: Arc<Image>,
    /// The log was just opened, and the replica has no role yet.
    pub is_new: bool,
    pub leader_epoch: LeaderEpoch,
    pub unclean_epoch: Option<LeaderEpoch>,
    pub high_watermark: Offset,
    pub durability: Durability,
    pub is_mirror: bool,
    pub is_tiered: bool,
    /// The node knows that the controller has found it slow.
    pub is_slow: bool,
    pub leader: Option<LeaderView>,
}

pub struct LeaderView {
    pub partition_epoch: PartitionEpoch,
    pub isr: Vec<BrokerId>,
    pub min_isr: usize,
    /// The followers that a proposal under way adds to the ISR.
    pub additions: Vec<BrokerId>,
    pub followers: Vec<FollowerView>,
}

/// A follower, as its last fetch in this epoch has shown it.
pub struct FollowerView {
    pub broker: BrokerId,
    pub broker_epoch: Option<BrokerEpoch>,
    pub log_start: Offset,
    pub end: Option<Offset>,
}
