//! Finds and reports damaged records. A scrub, a recovery, a reader or a follower may find them. `repair.rs` repairs
//! them.

use super::Partition;
use super::repair::Expendable;
use super::state::actions::PendingActions;
use super::state::{PartitionState, epoch_before};
use super::suspicion::SuspectRange;
use highwater_config::topic::UNCLEAN_LEADER_ELECTION;
use highwater_ids::*;
use highwater_log::damage::Damage;
use highwater_log::partition::log::PartitionLog;
use highwater_log::partition::scrub::{ScrubCursor, ScrubProgress};
use highwater_metadata::command::{DamageReport, MetadataError};
use highwater_metadata::group_partition::is_internal;
use highwater_metadata::history::ForkReport;
use highwater_metadata::intent::IntentError;
use highwater_metadata::levels::Feature;
use highwater_metadata::share_state::key_of;
use highwater_platform::{clock, simulated};
use std::ops::Range;

/// Bytes read in one step of a check.
const STEP_BYTES: u64 = 1 << 20;

impl Partition {
    /// Raises a suspicion: a record at `offset` or soon after it could not be read, or a follower refused it.
    pub fn suspect(&self, offset: Offset) {
        let now = clock::now();
        self.update(|state, actions| state.integrity.suspect(offset, now, actions));
    }

    /// Has the records that an upload could not read checked for damage.
    pub(crate) fn suspect_range(&self, offsets: Range<Offset>) {
        self.update(|_, actions| actions.suspect = Some(offsets));
    }

    /// Takes one step of a check. Returns the bytes read, and the rest of the check if it is not finished. Blocks.
    pub(crate) fn check_next_part(&self, suspect: SuspectRange) -> (u64, Option<SuspectRange>) {
        let Some((start, end)) = self.with_log(|log| (log.log_start(), log.log_end())) else { return (0, None) };
        let Some(ScrubProgress { next, bytes, .. }) = self.check(suspect.cursor(start), end, STEP_BYTES) else {
            self.state.lock().integrity.end_check(suspect.offsets(), false);
            return (STEP_BYTES, None);
        };
        let rest = suspect.after_step(next, bytes);
        if rest.is_none() && !self.state.lock().integrity.end_check(suspect.offsets(), true) {
            logging::warn!(
                partition = ?self, offset = %suspect.from(),
                "the records from this offset on were checked for damage, and they are intact; if this message \
                 repeats, check the memory and the network of this machine"
            );
        }
        (bytes, rest)
    }

    /// Returns the range that a scrub reads, from log start to durable end; `None` if damage is already known.
    pub(crate) fn durable_bounds(&self) -> Option<(Offset, Offset)> {
        self.with_log(|log| log.damage().is_none().then(|| (log.log_start(), log.durable_end())))?
    }

    /// Checks one part of the log. If it finds damage, notes it and returns `None`, which ends the pass. Blocks.
    pub(crate) fn check(&self, from: ScrubCursor, upper: Offset, bytes_max: u64) -> Option<ScrubProgress> {
        match self.with_log(PartitionLog::reader)?.check(from, upper, bytes_max) {
            Ok(ScrubProgress { damage: Some(damage), .. }) => {
                self.update(|state, actions| self.note_damage(state, damage, actions));
                None
            }
            Ok(checked) => Some(checked),
            Err(error) => {
                logging::error!(partition = ?self, %error, "the log cannot be searched for damage; check the disk");
                None
            }
        }
    }

    /// Does a whole check at once.
    #[cfg(test)]
    pub(crate) fn check_suspect_range(&self, suspect: SuspectRange) {
        let mut next = Some(suspect);
        while let Some(suspect) = next {
            next = self.check_next_part(suspect).1;
        }
    }

    /// Notes damage beside the log, and has it reported to the controller.
    pub(super) fn note_damage(&self, state: &mut PartitionState, damage: Damage, actions: &mut PendingActions) {
        let Some(log) = state.log.as_mut() else { return };
        // Either the log was truncated there since the damage was found, or damage is already known.
        if (damage.from >= log.log_end() && !damage.is_cut()) || log.damage().is_some() {
            return;
        }
        if matches!(log.trim_stray_bytes(&damage), Ok(true)) {
            logging::warn!(partition = ?self, end = %damage.from, "removed stray bytes behind a segment's last batch");
            actions.flush = true;
            return;
        }
        logging::error!(
            partition = ?self, from = %damage.from, to = %damage.to, reason = damage.reason,
            "records on this disk are damaged: this replica leaves the ISR and fetches them again from another one; \
             check the disk"
        );
        log.note_damage(damage);
        state.integrity.on_damage(state.role.epoch(), actions);
        state.update_gauge_flags(actions);
    }

    /// Handles damage found at opening. An earlier run has noted it, or the recovery has just cut it off. `known` is
    /// the high watermark that this replica knew before. A log that ends below it has lost acked records.
    pub(crate) fn note_damage_at_opening(&self, known: Offset) {
        self.update(|state, actions| {
            let Some(log) = state.log.as_mut() else { return };
            let end = log.log_end();
            let cut = log.damage().filter(|damage| damage.is_cut());
            // The stored high watermark is some seconds old, so records above it may be acknowledged too. But an
            // ordinary power cut must make no fork, because jobs with transactions would then repeat records.
            state.integrity.has_lost_end =
                end < known || cut.is_some_and(|it| it.from == end && !it.may_be_interrupted_write);
            if end < known && cut.is_none() {
                simulated::reached("log ends below its high watermark");
                let reason = format!("the log ends at {end}, below the high watermark {known} known before the stop");
                log.note_damage(Damage::new(end, end, reason));
            }
            let Some(damage) = log.damage() else { return };
            logging::error!(
                partition = ?self, from = %damage.from, reason = damage.reason,
                "records on this disk were damaged or lost: this replica fetches them again from another one"
            );
            state.integrity.on_damage_at_opening(|| self.node.hold_ready(), actions);
            state.update_gauge_flags(actions);
        });
    }

    /// See [`Integrity::report`](super::state::integrity::Integrity::report).
    pub(crate) fn damage_report(&self) -> Option<Option<DamageReport>> {
        let state = &mut *self.state.lock();
        state.integrity.report(self.id, state.log.as_ref().and_then(PartitionLog::damage), state.role.epoch())
    }

    /// Returns the fork that this log makes if it leads after `epoch`, because it has lost acknowledged records.
    pub(crate) fn fork_of_lost_end(&self, epoch: LeaderEpoch) -> Option<ForkReport> {
        let state = self.state.lock();
        let log = state.log.as_ref().filter(|log| state.integrity.lacks_end(log))?;
        let (end, last_epoch) = (log.log_end().0, epoch_before(log, log.log_end()).0);
        Some(ForkReport {
            partition: Some(key_of(self.id)),
            leader_epoch: epoch.0,
            fork_epoch: epoch.next().0,
            end,
            last_epoch,
        })
    }

    /// Handles the controller's answer to a report. Returns true if it refuses, which it does as long as no other
    /// replica is in sync. Any other error means that an epoch has changed, which the next report takes into account.
    pub(crate) fn on_damage_answer(&self, answer: &Result<(), IntentError>) -> bool {
        let is_refused = matches!(answer, Err(IntentError::Metadata(MetadataError::NoOtherReplica(_))));
        let image = self.node.image.load();
        let replicas = image.partition(self.id).into_iter().flat_map(|view| view.replicas.iter().copied());
        let others = Vec::from_iter(replicas.filter(|id| *id != self.node.broker && image.brokers.contains_key(id)));
        self.update(|state, actions| {
            if is_refused {
                let leads = state.role.is_leader();
                state.repair(self, actions, |repair| repair.go_on_alone(leads, others));
                // A bucket or a mirror's source may still have the records.
                let is_last = state.tier.is_none() && state.mirror.is_none();
                let expendable = match image.allows(Feature::BlankBatches) {
                    true if is_internal(&self.topic) => Expendable::Anything,
                    true if is_last && image.configs.is_on(&self.topic, UNCLEAN_LEADER_ELECTION) => Expendable::Records,
                    _ => Expendable::Nothing,
                };
                if leads {
                    state.repair(self, actions, |repair| repair.correct_or_give_up(expendable));
                }
            } else if answer.is_ok() {
                state.integrity.release_ready();
            }
        });
        is_refused
    }
}
