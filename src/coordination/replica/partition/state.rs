//! The state behind a partition's lock: the log, and parts that each keep their own rules. No part knows another's
//! fields.

use self::actions::PendingActions;
use self::flushing::Flushing;
use self::integrity::{Integrity, Step, fill_start};
use self::mirror::MirrorRules;
use self::refusals::Refusals;
use self::role::Role;
use self::watermarks::Watermarks;
use super::repair::Repair;
use crate::config::untiered_log_config;
use crate::error::PartitionError;
use crate::gauges::GaugeFlags;
use crate::leader::LeaderState;
use crate::request::ReadOutcome;
use highwater_config::topic::TopicConfig;
use highwater_ids::*;
use highwater_log::partition::log::PartitionLog;
use highwater_metadata::image::Image;
use highwater_tier::partition::{LocalCopy, TierState, visible_start};
use std::fmt::Debug;

pub(crate) mod actions;
pub(crate) mod flushing;
pub(crate) mod integrity;
pub(crate) mod mirror;
pub(crate) mod parked;
pub(crate) mod refusals;
pub(crate) mod role;
pub(crate) mod watermarks;

/// [`PartitionState::assert_consistent`] has the invariants between the parts.
pub(crate) struct PartitionState {
    /// `None` only once the partition is stopped.
    pub log: Option<PartitionLog>,
    pub(super) role: Role,
    pub(super) watermarks: Watermarks,
    pub(super) flushing: Flushing,
    pub(super) integrity: Integrity,
    /// Kept across role changes: a producer's first batch may be refused just before this broker becomes leader, and
    /// its second accepted just after.
    pub(super) refusals: Refusals,
    /// `None` unless the topic is tiered.
    pub(super) tier: Option<Box<TierState>>,
    /// `None` unless the partition is or was a mirror.
    pub(super) mirror: Option<Box<MirrorRules>>,
    /// The leader epochs, here and at the source, in which the source's log continues this mirror's.
    pub(super) compared_epochs: (LeaderEpoch, LeaderEpoch),
    /// Whether the records that the leader sent last were refused as damaged.
    pub(super) refused: bool,
    gauge_flags: GaugeFlags,
}

impl PartitionState {
    pub(crate) fn new(log: PartitionLog, known: Offset, config: &TopicConfig) -> PartitionState {
        PartitionState {
            watermarks: Watermarks::new(known, &log),
            log: Some(log),
            role: Role::new(),
            flushing: Flushing::new(config.durability),
            integrity: Integrity::default(),
            refusals: Refusals::default(),
            tier: TierState::configured(None, config.tiering, untiered_log_config(config)),
            mirror: None,
            compared_epochs: (LeaderEpoch::NONE, LeaderEpoch::NONE),
            refused: false,
            gauge_flags: GaugeFlags::default(),
        }
    }

    /// Called after each change. A disk error may stop a change half way, so an offline log is left out.
    pub(super) fn assert_consistent(&self) {
        let (leader, high) = (self.role.leader(), self.watermarks.high());
        assert!(leader.is_some() || !self.watermarks.has_waiting_replies(), "replies wait only at a leader");
        let Some(log) = self.online_log() else { return };
        let (start, end) = (log.log_start(), log.log_end());
        assert!(start <= high && high <= end, "log start {start} ≤ high watermark {high} ≤ log end {end}");
        assert!(log.durable_end() <= end, "nothing behind the log's end is durable");
        if let Some(leader) = leader {
            assert_eq!(leader.epoch(), self.role.epoch(), "a replica leads only in the newest epoch that it has seen");
            assert!(self.role.is_in_sync(), "a leader is in the ISR");
        }
    }

    pub(crate) fn hosted_log(&self) -> Result<&PartitionLog, PartitionError> {
        self.log.as_ref().ok_or(PartitionError::NotHosted)
    }

    pub(crate) fn online_log(&self) -> Option<&PartitionLog> {
        self.log.as_ref().filter(|log| !log.is_offline())
    }

    /// Returns the log and the leader's state, by the rules of [`Role::leading`].
    pub(crate) fn leading(&self, given: LeaderEpoch) -> Result<(&PartitionLog, &LeaderState), PartitionError> {
        Ok((self.hosted_log()?, self.role.leading(given)?))
    }

    /// Whether only a link may write to this partition.
    pub(crate) fn is_read_only_mirror(&self) -> bool {
        self.mirror.as_deref().is_some_and(MirrorRules::is_read_only)
    }

    /// As [`Watermarks::outcome`], with the log start that clients see. Followers get the local one.
    pub(crate) fn consumer_outcome(&self, log: &PartitionLog) -> ReadOutcome {
        ReadOutcome {
            log_start: visible_start(&self.tier, log, self.watermarks.high()),
            ..self.watermarks.outcome(log)
        }
    }

    /// Tells a leader how far its own log is durable, which may raise the high watermark.
    pub(crate) fn on_synced(&mut self, actions: &mut PendingActions) {
        if let (Some(log), Some(leader)) = (&self.log, self.role.leader_mut()) {
            self.watermarks.apply(leader.on_own_ends(self.flushing.ends(log)), actions);
        }
    }

    /// Queues a leader's flush that was put off, once no follower is left to wait for. Any change may bring that about.
    pub(super) fn flush_if_fetched(&mut self, actions: &mut PendingActions) {
        actions.flush |= self.role.leader().is_some_and(|leader| self.flushing.is_due_after_fetches(leader));
    }

    /// Returns `None` unless the partition is tiered and still hosted here.
    pub(crate) fn tiered(&mut self) -> Option<(&mut TierState, LocalCopy<'_>)> {
        let (tier, log, role) = (self.tier.as_deref_mut()?, self.log.as_ref()?, &self.role);
        let copy = LocalCopy {
            log,
            high_watermark: self.watermarks.high(),
            epoch: role.epoch(),
            elected: role.hint().leader,
            leader: role.leader().map(|leader| leader as _),
            is_in_sync: role.is_in_sync(),
            unclean_epoch: role.unclean_epoch(),
            has_missed_unclean_election: role.is_unclean_since(log),
            leader_first_start: role.leader_log().map(|known| known.first_start),
            is_alone: self.integrity.is_alone(),
        };
        Some((tier, copy))
    }

    /// Shows a tiered partition its entry in the image, and whether it is a mirror.
    pub(crate) fn show_tier(&mut self, image: &Image, id: TopicPartition, actions: &mut PendingActions) {
        let is_mirror = self.is_read_only_mirror();
        if let Some(tier) = &mut self.tier {
            // A deletion of records may wait for the entry's start.
            actions.follower_start |= tier.show(image, id, is_mirror);
            actions.tier = true;
        }
    }

    /// Brings the partition's share in the gauges up to date. Called after each change of its role, ISR or damage.
    pub(crate) fn update_gauge_flags(&mut self, actions: &mut PendingActions) {
        let now = GaugeFlags {
            leader: self.role.is_leader(),
            under_replicated: self.role.leader().is_some_and(LeaderState::is_under_replicated),
            under_min_isr: self.role.leader().is_some_and(|leader| !leader.has_min_isr()),
            damaged: self.log.as_ref().is_some_and(|log| log.damage().is_some()),
        };
        let before = std::mem::replace(&mut self.gauge_flags, now);
        actions.gauge_change.get_or_insert((before, now)).1 = now;
    }

    /// Returns the next step for noted damage; `None` if there is no damage.
    pub(crate) fn damage_step(&self) -> Option<Step> {
        self.log.as_ref()?.damage()?;
        Some(self.integrity.step(self.role.epoch()))
    }

    /// Returns whether this replica follows in `epoch` and fetches only the damaged range.
    pub(crate) fn is_filling(&self, epoch: LeaderEpoch) -> bool {
        self.role.follows_in(epoch)
            && self.damage_step() == Some(Step::Repair)
            && self.log.as_ref().and_then(fill_start).is_some()
    }

    /// Takes one step of a repair, and updates the gauges. Returns `None` once the partition is stopped.
    pub(super) fn repair<T>(
        &mut self,
        partition: &dyn Debug,
        actions: &mut PendingActions,
        step: impl FnOnce(Repair<'_>) -> T,
    ) -> Option<T> {
        let (log, integrity, watermarks) = (self.log.as_mut()?, &mut self.integrity, &mut self.watermarks);
        let done = step(Repair { partition, log, integrity, watermarks, actions });
        self.update_gauge_flags(actions);
        Some(done)
    }
}

/// Returns the leader epoch of the last record before `offset`; −1 if there is none.
pub(crate) fn epoch_before(log: &PartitionLog, offset: Offset) -> LeaderEpoch {
    let last = if offset > log.log_start() { log.epoch_at(Offset(offset.0 - 1)) } else { None };
    last.unwrap_or(LeaderEpoch::NONE)
}
