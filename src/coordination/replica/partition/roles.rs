//! How a partition takes up and ends its roles, takes over changed configs, and decides at each tick.

use super::Partition;
use super::mirror::cut_uncopied_tail;
use super::state::PartitionState;
use super::state::actions::PendingActions;
use super::state::mirror::MirrorRules;
use crate::config::{log_config, untiered_log_config, while_tiering_ends};
use crate::error::PartitionError;
use crate::leader::isr::ProposalOutcome;
use crate::leader::{Effects, LeaderState, LeadershipStart};
use crate::status::RoleSnapshot;
use highwater_config::topic::{Durability, TopicConfig};
use highwater_ids::*;
use highwater_log::partition::log::PartitionLog;
use highwater_metadata::image::Image;
use highwater_metadata::image::topics::Partition as PartitionImage;
use highwater_metadata::levels::Feature;
use highwater_platform::clock;
use highwater_tier::partition::TierState;
use std::io;
use std::sync::atomic::Ordering;
use std::time::Instant;

impl Partition {
    /// Takes up the role that the image gives this partition. Returns the role before and after.
    pub(crate) fn apply(&self, image: &Image, now: Instant) -> (RoleSnapshot, RoleSnapshot) {
        self.update(|state, actions| {
            let (me, before, epoch_before) = (self.node.broker, state.role.snapshot(), state.role.epoch());
            let Some(view) = image.partition(self.id) else { return (before, before) };
            if let Some(log) = state.log.as_mut() {
                log.allow_journaled_first_flush();
            }
            let Some(has_changed) = state.role.show(view, me) else { return (before, before) };
            state.integrity.show(view, me);
            if view.leader_epoch != epoch_before {
                state.integrity.begin_epoch();
            }
            state.mirror = MirrorRules::of(image, self.id);
            state.show_tier(image, self.id, actions);
            if let Some(tier) = state.tier.as_mut().filter(|_| view.leader_epoch != epoch_before) {
                tier.begin_epoch();
            }
            let min_isr = image.effective_min_isr(&self.topic, view.counted_replicas());
            let leads = view.leader == Some(me);
            if let Some(leader) = state.role.leader_mut().filter(|it| leads && it.epoch() == view.leader_epoch) {
                state.watermarks.apply(leader.on_image_change(view, min_isr, now), actions);
                actions.needs_tick = leader.needs_tick() || image.has_ended_tiering(self.id);
            } else if leads && self.prepare_to_lead(state, image, actions) {
                self.repeat_purges(state, image);
                self.lead(state, view, min_isr, now, actions);
            } else {
                // The consumers of a replica that fell out of sync must go elsewhere, so they are woken too.
                actions.epoch = has_changed || state.role.is_leader();
                state.refused &= !actions.epoch;
                follow(state, actions);
            }
            state.update_gauge_flags(actions);
            (before, state.role.snapshot())
        })
    }

    /// Returns false if the log must first begin again at the tiered end, or be repaired by another leader.
    fn prepare_to_lead(&self, state: &mut PartitionState, image: &Image, actions: &mut PendingActions) -> bool {
        let (epoch, is_caught_up) = (state.role.epoch(), self.node.is_caught_up(image));
        let lacks_fork = image.allows(Feature::Forks) && state.role.unclean_epoch() != Some(epoch);
        !state.tiered().is_some_and(|(tier, copy)| tier.must_restart_to_lead(copy))
            && (!is_caught_up
                || state.repair(self, actions, |repair| repair.prepare_to_lead(epoch, lacks_fork)).unwrap_or(true))
    }

    fn lead(
        &self,
        state: &mut PartitionState,
        view: &PartitionImage,
        min_isr: usize,
        now: Instant,
        actions: &mut PendingActions,
    ) {
        actions.epoch = true;
        // A leader that is re-elected in the very next epoch had no other leader in between. The records that wait for
        // acks are in the log and stay there, so their replies go on waiting.
        let stays = state.role.leader().is_some_and(|leader| leader.epoch().next() == view.leader_epoch);
        if !stays {
            state.refusals.lead(now);
            state.watermarks.fail_parked(|| PartitionError::NotLeader(state.role.hint()), actions);
        }
        cut_uncopied_tail(self, state, actions);
        let Some(log) = state.log.as_mut() else { return };
        // Rule 4 of replication.md: nothing is appended before the epoch's start is noted (see `log/partition/epochs.rs`).
        if let Err(error) = log.begin_epoch(view.leader_epoch) {
            logging::error!(partition = ?self, %error, "this replica cannot lead: its log has a newer leader epoch");
            return follow(state, actions);
        }
        state.watermarks.begin_epoch(log);
        let ends = state.flushing.ends(log);
        let start = LeadershipStart {
            id: self.id,
            me: self.node.broker,
            image: view,
            min_isr,
            ends,
            high_watermark: state.watermarks.high(),
            lag_max: self.node.config.lag_time_max,
        };
        let (leader, mut effects) = LeaderState::begin(start, now);
        effects.fail_parked = !leader.has_min_isr();
        state.role.lead(leader);
        state.watermarks.apply(effects, actions);
        actions.needs_tick = true;
        actions.flush = ends.counted < ends.log;
    }

    /// Applies a changed topic configuration. Returns the previous durability if it changed.
    pub(crate) fn configure(&self, config: &TopicConfig, image: &Image, now: Instant) -> Option<Durability> {
        let ending = while_tiering_ends(config, image, self.id);
        let config = ending.as_ref().unwrap_or(config);
        self.update(|state, actions| {
            state.tier = TierState::configured(state.tier.take(), config.tiering, untiered_log_config(config));
            if let Some(rules) = &mut state.mirror {
                rules.follow_state(image, self.id.topic);
            }
            state.show_tier(image, self.id, actions);
            let log = state.log.as_mut()?;
            let had_retention = log.config().delete;
            log.set_config(log_config(config));
            if log.config().delete && !had_retention {
                self.node.retention_due.notify_one();
            }
            // Records count as stored in page-cache mode, so they must survive the end of this process first.
            let emptied = if config.durability == Durability::PageCache { log.empty_tail() } else { Ok(()) };
            let before = match emptied {
                Err(error) if !log.is_offline() => {
                    logging::warn!(
                        partition = ?self, %error,
                        "this replica goes on syncing until its configs change again or its node restarts; free some space"
                    );
                    None
                }
                _ => state.flushing.configure(config.durability),
            };
            let ends = state.flushing.ends(log);
            if let (Some(leader), Some(view)) = (state.role.leader_mut(), image.partition(self.id)) {
                let own = leader.on_own_ends(ends);
                let mut effects = Effects::default();
                if view.leader == Some(self.node.broker) && view.leader_epoch == leader.epoch() {
                    let min_isr = image.effective_min_isr(&self.topic, view.counted_replicas());
                    effects = leader.on_image_change(view, min_isr, now);
                }
                effects.high_watermark = effects.high_watermark.max(own.high_watermark);
                state.watermarks.apply(effects, actions);
            }
            actions.flush = ends.counted < ends.log;
            actions.needs_tick |= state.flushing.keep_limits(log, clock::wall_ms(), actions);
            state.update_gauge_flags(actions);
            before
        })
    }

    /// Decides on ISR changes, syncs page-cache topics in time, and repeats a leader's failed flush. Returns true if the
    /// next tick should look at this partition again.
    pub(crate) fn tick(&self, image: &Image, now: Instant) -> bool {
        self.update(|state, actions| {
            let waits =
                state.log.as_ref().is_some_and(|log| state.flushing.keep_limits(log, clock::wall_ms(), actions));
            let peers = self.peers(state, image);
            let Some(leader) = state.role.leader_mut() else {
                self.queued_for_tick.store(waits, Ordering::Release);
                return waits;
            };
            actions.flush |= state.log.as_ref().is_some_and(|log| state.flushing.is_stalled(log));
            leader.take_timings(now, &peers, |broker, timings| {
                self.node.timings.lock().entry(broker).or_default().add(timings);
            });
            let effects = leader.on_tick(now, &peers);
            let again = leader.needs_tick() || waits;
            // Stored under the lock, so that an append after this check lists the partition again.
            self.queued_for_tick.store(again, Ordering::Release);
            state.watermarks.apply(effects, actions);
            again
        })
    }

    pub(crate) fn on_proposal_outcome(&self, partition_epoch: PartitionEpoch, outcome: ProposalOutcome, now: Instant) {
        self.update(|state, actions| {
            let Some(leader) = state.role.leader_mut() else { return };
            state.watermarks.apply(leader.on_proposal_outcome(partition_epoch, outcome, now), actions);
        });
    }

    /// Returns whether this node leads the partition and one of `brokers` is in its ISR.
    pub(crate) fn relies_on(&self, brokers: &[BrokerId]) -> bool {
        self.state.lock().role.leader().is_some_and(|leader| brokers.iter().any(|broker| leader.is_in_isr(*broker)))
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
        let (before, hint) = (state.role.snapshot(), state.role.hint());
        state.role.stop();
        state.integrity.release_ready();
        // When a node stops, its clients are sent to the next leader. A deleted partition has none.
        let error = || if clean { PartitionError::NotLeader(hint) } else { PartitionError::NotHosted };
        state.watermarks.fail_parked(error, &mut actions);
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

fn follow(state: &mut PartitionState, actions: &mut PendingActions) {
    state.role.follow();
    state.watermarks.fail_parked(|| PartitionError::NotLeader(state.role.hint()), actions);
}
