//! How a partition takes up and ends its roles, takes over changed configs, and decides at each tick.

use super::Partition;
use super::state::integrity::CopyStatus;
use super::state::mirror::MirrorRules;
use super::state::tier::TierState;
use super::state::{PartitionState, PendingActions, Role, ends_of};
use super::tier::must_restart_to_lead;
use crate::config::log_config;
use crate::context::NodePeers;
use crate::error::{LeaderHint, PartitionError};
use crate::leader::isr::ProposalOutcome;
use crate::leader::{Effects, LeaderState, LeadershipStart};
use crate::status::RoleSnapshot;
use highwater_config::topic::{Durability, TopicConfig};
use highwater_ids::*;
use highwater_log::damage::Damage;
use highwater_log::partition::log::PartitionLog;
use highwater_metadata::image::Image;
use highwater_metadata::image::topics::Partition as PartitionImage;
use highwater_platform::clock;
use std::io;
use std::sync::atomic::Ordering;
use std::time::Instant;

impl Partition {
    /// Takes up the role that the image gives this partition. Returns the role before and after.
    pub(crate) fn apply(&self, image: &Image, now: Instant) -> (RoleSnapshot, RoleSnapshot) {
        self.update(|state, actions| {
            let before = state.role_snapshot();
            let Some(view) = image.partition(self.id) else { return (before, before) };
            let is_old = view.leader_epoch < state.leader_epoch || view.partition_epoch < state.partition_epoch;
            if is_old || before == RoleSnapshot::Stopped {
                return (before, before);
            }
            state.show_tier(image, self.id, actions);
            if let Some(tier) = state.tier.as_mut().filter(|_| view.leader_epoch != state.leader_epoch) {
                tier.begin_epoch();
            }
            let min_isr = image.effective_min_isr(&self.topic, view.counted_replicas());
            state.mirror = MirrorRules::of(image, self.id);
            state.show_mirror_to_tier();
            let leads = view.leader == Some(self.node.broker);
            match &mut state.role {
                Role::Leader(leader) if leads && leader.epoch() == view.leader_epoch => {
                    let effects = leader.on_image_change(view, min_isr, now);
                    actions.needs_tick = leader.needs_tick();
                    state.apply_effects(effects, actions);
                }
                _ if leads => {
                    let is_caught_up = self.node.is_caught_up(image);
                    if must_restart_to_lead(state, view) || (is_caught_up && !self.may_lead(state, view, actions)) {
                        follow(state, view, self.node.broker, actions);
                    } else {
                        if is_caught_up && let Some(log) = &mut state.log {
                            forget_cut(log);
                        }
                        self.lead(state, view, min_isr, now, actions);
                    }
                }
                _ => follow(state, view, self.node.broker, actions),
            }
            state.in_sync = view.isr.contains(&self.node.broker);
            state.leader = view.leader;
            state.leader_epoch = view.leader_epoch;
            state.partition_epoch = view.partition_epoch;
            state.unclean_epoch = view.unclean_epoch;
            state.integrity.copy_status = CopyStatus::of(view, self.node.broker);
            state.update_gauge_flags(actions);
            (before, state.role_snapshot())
        })
    }

    fn lead(
        &self,
        state: &mut PartitionState,
        view: &PartitionImage,
        min_isr: usize,
        now: Instant,
        actions: &mut PendingActions,
    ) {
        let hint = LeaderHint { leader: view.leader, epoch: view.leader_epoch };
        actions.epoch = true;
        // A leader that is re-elected in the very next epoch had no other leader in between. The records that wait for
        // acks are in the log and stay there, so their replies go on waiting.
        let stays = matches!(&state.role, Role::Leader(leader) if leader.epoch().next() == view.leader_epoch);
        if !stays {
            state.refusals.lead(now);
            state.fail_parked(|| PartitionError::NotLeader(hint), actions);
        }
        self.cut_uncopied_tail(state, view.leader_epoch, actions);
        let Some(log) = state.log.as_mut() else { return };
        // Rule 4 of replication.md: nothing is appended before the epoch's start is noted (see `log/partition/epochs.rs`).
        if let Err(error) = log.begin_epoch(view.leader_epoch) {
            logging::error!(partition = ?self, %error, "this replica cannot lead: its log has a newer leader epoch");
            state.fail_parked(|| PartitionError::NotLeader(hint), actions);
            state.role = Role::Follower;
            return;
        }
        // After an unclean election, offsets above the end are given to other records.
        state.tombstones_needed_from = state.tombstones_needed_from.min(log.log_end());
        let ends = ends_of(log, state.durability);
        let start = LeadershipStart {
            id: self.id,
            me: self.node.broker,
            image: view,
            min_isr,
            ends,
            high_watermark: state.high_watermark,
            lag_max: self.node.config.lag_time_max,
        };
        let (leader, mut effects) = LeaderState::begin(start, now);
        effects.fail_parked = !leader.has_min_isr();
        state.role = Role::Leader(Box::new(leader));
        state.apply_effects(effects, actions);
        actions.needs_tick = true;
        actions.flush = ends.counted < ends.log;
    }

    /// Applies a changed topic configuration. Returns the previous durability if it changed.
    pub(crate) fn configure(&self, config: &TopicConfig, image: &Image, now: Instant) -> Option<Durability> {
        self.update(|state, actions| {
            state.tier = TierState::configured(state.tier.take(), config);
            state.show_tier(image, self.id, actions);
            if let Some(rules) = &mut state.mirror {
                rules.follow_state(image, self.id.topic);
            }
            state.show_mirror_to_tier();
            let log = state.log.as_mut()?;
            let had_retention = log.config().delete;
            log.set_config(log_config(config));
            if log.config().delete && !had_retention {
                self.node.retention_due.notify_one();
            }
            let before = std::mem::replace(&mut state.durability, config.durability);
            let ends = ends_of(log, config.durability);
            if let (Role::Leader(leader), Some(view)) = (&mut state.role, image.partition(self.id)) {
                let own = leader.on_own_ends(ends);
                let mut effects = Effects::default();
                if view.leader == Some(self.node.broker) && view.leader_epoch == leader.epoch() {
                    let min_isr = image.effective_min_isr(&self.topic, view.counted_replicas());
                    effects = leader.on_image_change(view, min_isr, now);
                }
                effects.high_watermark = effects.high_watermark.max(own.high_watermark);
                state.apply_effects(effects, actions);
            }
            actions.flush = ends.counted < ends.log;
            actions.needs_tick |= state.keep_flush_limits(clock::wall_ms(), actions);
            state.update_gauge_flags(actions);
            (before != config.durability).then_some(before)
        })
    }

    /// Decides on ISR changes, and syncs page-cache topics in time. Returns true if the next tick should look at this partition again.
    pub(crate) fn tick(&self, image: &Image, now: Instant) -> bool {
        self.update(|state, actions| {
            let waits = state.keep_flush_limits(clock::wall_ms(), actions);
            let Role::Leader(leader) = &mut state.role else {
                self.queued_for_tick.store(waits, Ordering::Release);
                return waits;
            };
            let unconfirmed_at = state.tier.as_ref().and_then(|tier| tier.unconfirmed_at);
            let peers = NodePeers { node: &self.node, image, partition: self.id, unconfirmed_at };
            let effects = leader.on_tick(now, &peers);
            let again = leader.needs_tick() || waits;
            // Stored under the lock, so that an append after this check lists the partition again.
            self.queued_for_tick.store(again, Ordering::Release);
            state.apply_effects(effects, actions);
            again
        })
    }

    pub(crate) fn on_proposal_outcome(&self, partition_epoch: PartitionEpoch, outcome: ProposalOutcome, now: Instant) {
        self.update(|state, actions| {
            let Role::Leader(leader) = &mut state.role else { return };
            let effects = leader.on_proposal_outcome(partition_epoch, outcome, now);
            state.apply_effects(effects, actions);
        });
    }

    /// Returns whether this node leads the partition and one of `brokers` is in its ISR.
    pub(crate) fn relies_on(&self, brokers: &[BrokerId]) -> bool {
        match &self.state.lock().role {
            Role::Leader(leader) => brokers.iter().any(|broker| leader.is_in_isr(*broker)),
            Role::Follower | Role::Stopped => false,
        }
    }

    /// Ends every role. If `clean`, the log is closed. Otherwise it is only dropped, because its folder is about to be
    /// deleted.
    pub(crate) fn stop(&self, clean: bool) -> (RoleSnapshot, io::Result<()>) {
        self.stop_with(clean, |log| log.filter(|_| clean).map_or(Ok(()), |mut log| log.close()))
    }

    /// Ends every role, and returns the log for the caller to close.
    pub(crate) fn stop_and_take_log(&self) -> Option<PartitionLog> {
        self.stop_with(true, |log| log).1
    }

    /// Does not use [`Partition::update`]: it waits for a flush in between, and calls `close` before the replies are
    /// sent.
    fn stop_with<T>(&self, clean: bool, close: impl FnOnce(Option<PartitionLog>) -> T) -> (RoleSnapshot, T) {
        let mut actions = PendingActions { epoch: true, ..PendingActions::default() };
        let mut state = self.state.lock();
        let before = state.role_snapshot();
        let hint = state.hint();
        state.role = Role::Stopped;
        state.integrity.holds_ready = None;
        // When a node stops, its clients are sent to the next leader. A deleted partition has none.
        let error = || if clean { PartitionError::NotLeader(hint) } else { PartitionError::NotHosted };
        state.fail_parked(error, &mut actions);
        if clean {
            // The kernel reports a write-back error once. If the flush under way gets it, the close would not.
            self.flush_ended.wait_while(&mut state, |state| state.flushing.is_under_way());
        }
        let log = state.log.take();
        state.update_gauge_flags(&mut actions);
        drop(state);
        let closed = close(log);
        self.perform(actions);
        (before, closed)
    }
}

/// Forgets that a recovery has cut off damaged records, because this replica is about to lead. The controller chose it
/// in spite of the loss, and new records take the place of the lost ones. An image from before this process was
/// registered does not justify this, because the controller had not heard of the loss then.
fn forget_cut(log: &mut PartitionLog) {
    if log.damage().is_some_and(Damage::is_cut) {
        log.forget_damage();
    }
}

fn follow(state: &mut PartitionState, view: &PartitionImage, me: BrokerId, actions: &mut PendingActions) {
    let hint = LeaderHint { leader: view.leader, epoch: view.leader_epoch };
    // The consumers of a replica that fell out of sync must go elsewhere, so they are woken.
    let fell_out = state.in_sync && !view.isr.contains(&me);
    let changed = fell_out || hint != state.hint() || matches!(state.role, Role::Leader(_));
    state.role = Role::Follower;
    state.refused &= !changed;
    state.fail_parked(|| PartitionError::NotLeader(hint), actions);
    actions.epoch = changed;
}
