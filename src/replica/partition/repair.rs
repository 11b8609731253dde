//! Repairs a damaged copy. The copy first leaves the ISR and the ELR, and then repairs itself from the new leader. The
//! damaged range is filled in place, because another copy may lack the good records behind it.
//!
//! ```text
//! suspicion (a follower refused, a header could not be read) ─→ check of the log ─┐
//! scrub, recovery ────────────────────────────────────────────────────────────────┴→ noted: the copy stops fetching
//!    noted ─→ report ─→ controller: out of ISR and ELR, new leader epoch ─→ image ─→ fetch the damaged range, fill it
//!                │                                                                └─ does not fit: cut, fetch again
//!                └─ refused: no other replica holds the acked records ─→ lead on, refuse the damaged range, log it
//! ```
//!
//! While damage is noted, the copy sends no fetch but that of the damaged range. A leader proposes into its ISR every
//! replica that fetched in its epoch and holds enough. In an epoch later than the one in which the damage was noted, it
//! has heard nothing of this copy. So a copy that is outside the ISR and the ELR stays outside until it fetches. The
//! fetch of the damaged range acks only the good records below the damage. Any other fetch comes after the repair.
//!
//! Two copies damaged at different places heal each other. The first one to leave the ISR is filled by the other, which
//! leads on alone. It then joins the ISR again, and leads while the other is filled.

use super::Partition;
use super::state::integrity::{AllowedFetches, Step};
use super::state::{PartitionState, PendingActions, Role};
use crate::error::FollowError;
use highwater_ids::*;
use highwater_log::damage::Damage;
use highwater_log::error::AppendError;
use highwater_log::partition::log::PartitionLog;
use highwater_log::partition::patch::PatchOutcome;
use highwater_metadata::command::{DamageReport, MetadataError};
use highwater_metadata::image::topics::Partition as PartitionImage;
use highwater_metadata::intent::IntentError;
use highwater_platform::clock;
use highwater_records::validate::ValidBatches;

impl Partition {
    /// Returns whether this replica may lead in `view`'s epoch. The image must already know of everything that this
    /// node did before.
    ///
    /// If the log holds a later epoch, that epoch is damaged, because no leader ever had it. One of the other replicas
    /// in the ISR or the ELR must then lead, and the records are fetched again from it. If there is no other, the
    /// records stay and are given the epoch that leads now.
    pub(super) fn may_lead(
        &self,
        state: &mut PartitionState,
        view: &PartitionImage,
        actions: &mut PendingActions,
    ) -> bool {
        let newest = view.leader_epoch;
        let Some(log) = state.log.as_mut() else { return true };
        let Some((epoch, from)) = log.latest_epoch().filter(|(epoch, _)| *epoch > newest) else { return true };
        let reason = format!("the log has leader epoch {epoch}, but the newest that ever led is {newest}");
        if view.isr.iter().chain(&view.elr).all(|replica| *replica == self.node.broker) {
            logging::error!(
                partition = ?self, %from, reason,
                "records on this disk are damaged, and no other replica has them: they get the current leader epoch, \
                 and are served; check the disk"
            );
            let restamped = log.lower_leader_epochs_to(newest);
            return restamped
                .inspect_err(|error| {
                    logging::error!(
                        partition = ?self, %error,
                        "the damaged records could not get the current leader epoch, so this replica does not lead"
                    )
                })
                .is_ok();
        }
        if log.damage().is_none_or(|damage| damage.from > from) {
            logging::error!(
                partition = ?self, %from, reason,
                "records on this disk are damaged: another replica must lead, and this one fetches them from it; \
                 check the disk"
            );
            log.note_damage(Damage { from, to: from, reason });
        }
        state.integrity.on_damage(newest);
        actions.damaged = true;
        false
    }

    /// Returns the report for the controller. The inner `None` means that nothing is to be reported now, the outer one
    /// that there is no damage any more.
    pub(crate) fn damage_report(&self) -> Option<Option<DamageReport>> {
        let mut guard = self.state.lock();
        let Some(step) = guard.damage_step() else {
            guard.integrity.holds_ready = None;
            return None;
        };
        if step != Step::Report {
            // Nobody relies on this copy, so readiness need not wait.
            if guard.leader_epoch != LeaderEpoch::NONE {
                guard.integrity.holds_ready = None;
            }
            return Some(None);
        }
        let from = guard.log.as_ref().and_then(PartitionLog::damage).map(|damage| damage.from)?;
        Some(Some(DamageReport { partition: self.id, leader_epoch: guard.leader_epoch, from }))
    }

    /// Handles the controller's answer to a report. Returns true if it refuses, which it does as long as no other
    /// replica is in sync.
    pub(crate) fn on_damage_answer(&self, answer: &Result<(), IntentError>) -> bool {
        self.update(|state, actions| match answer {
            Ok(()) => {
                state.integrity.holds_ready = None;
                false
            }
            Err(IntentError::Metadata(MetadataError::NoOtherReplica(_))) => {
                let first = !std::mem::replace(&mut state.integrity.alone, true);
                let Some(log) = state.log.as_mut() else { return true };
                // A replica that does not lead waits for a leader from which it can fetch the damaged records. A leader
                // has given up those that it lost.
                let waits =
                    !matches!(state.role, Role::Leader(_)) && log.damage().is_some_and(|d| d.from < log.log_end());
                let is_cut = !waits && log.damage().is_some_and(Damage::is_cut);
                let from = log.damage().map(|damage| damage.from);
                if first && waits {
                    logging::error!(
                        partition = ?self, ?from,
                        "records here are damaged, and this replica waits until another one that has them leads: start \
                         a broker of the ISR or the ELR; if none is left, lower min.insync.replicas to the number of \
                         replicas in sync"
                    );
                } else if first {
                    logging::error!(
                        partition = ?self, ?from, is_cut,
                        "ACKNOWLEDGED RECORDS ARE DAMAGED, and no other in-sync replica has them: reads of them fail, \
                         and all other records are served; start the brokers of the other replicas, or delete the \
                         damaged records"
                    );
                }
                let mut restamped = false;
                if is_cut {
                    // No damaged record is left in this log, and new records take the place of the lost ones.
                    log.forget_damage();
                } else if state.integrity.copy_status.is_only {
                    // No other replica is in the ISR or the ELR, so none can come back with the right leader epoch.
                    match log.repair_leader_epochs() {
                        Ok(done) => restamped = done,
                        Err(error) => {
                            logging::error!(
                                partition = ?self, %error,
                                "the damaged records cannot be repaired; check the disk"
                            )
                        }
                    }
                }
                if restamped {
                    logging::warn!(
                        partition = ?self, ?from,
                        "only the leader epoch of these records was damaged: it is corrected, and they are served again"
                    );
                }
                state.integrity.holds_ready = None;
                state.update_gauge_flags(actions);
                actions.epoch = restamped;
                actions.flush = restamped;
                true
            }
            // An epoch has changed meanwhile. The next look at the damage takes that into account.
            Err(_) => false,
        })
    }

    /// Repairs a follower's damage as soon as nobody relies on the copy. Returns the fetches that it may send.
    pub(super) fn repair(&self, state: &mut PartitionState, actions: &mut PendingActions) -> AllowedFetches {
        match state.damage_step() {
            None => return AllowedFetches::All,
            Some(Step::Repair) if matches!(state.role, Role::Follower) => {}
            Some(_) => return AllowedFetches::Wait,
        }
        if state.log.as_ref().is_none_or(PartitionLog::is_offline) {
            return AllowedFetches::Wait;
        }
        match state.fill_start() {
            Some(from) => AllowedFetches::Fill(from),
            None if self.cut_damage(state, actions) => AllowedFetches::All,
            None => AllowedFetches::Wait,
        }
    }

    /// Fills the damage with the leader's records, or cuts it off if they do not fit. An empty answer means nothing:
    /// this replica may be throttled, or the answer may be full. A leader whose log ends here reports a divergence
    /// instead.
    ///
    /// A leader whose log was compacted may have no records in the damaged range. They do not fit then.
    ///
    /// Returns true if the next fetch begins elsewhere.
    pub(super) fn fill(
        &self,
        state: &mut PartitionState,
        batches: Option<&ValidBatches>,
        gaps_end: Offset,
        actions: &mut PendingActions,
    ) -> Result<bool, FollowError> {
        let is_newest_answer = state.fill_start() == Some(state.fetch_offset);
        let Some(log) = state.log.as_mut() else { return Err(FollowError::Superseded) };
        let Some(damage) = log.damage().cloned() else { return Ok(true) };
        let Some(batches) = batches.filter(|batches| !batches.batches.is_empty()) else {
            return Ok(false);
        };
        if let Some(first) = batches.headers().next().filter(|first| first.base_offset >= damage.to) {
            let (given, end) = (first.base_offset, damage.from);
            if !is_newest_answer || given > gaps_end {
                // This answers an earlier fetch.
                return Err(AppendError::NotContiguous { given, end }.into());
            }
        }
        match log.patch_damage(batches)? {
            PatchOutcome::RepairedUpTo(_) => Ok(true),
            PatchOutcome::AllRepaired(end) => {
                logging::warn!(
                    partition = ?self, from = %damage.from, to = %end,
                    "the damaged records were replaced with the leader's copy"
                );
                on_repaired(state, actions);
                // Where one batch was damaged there may be more, so the range behind it is checked again. Up to
                // `damage.to` this log was thought damaged, because a header was lost.
                state.integrity.on_check(clock::now());
                actions.suspect = Some(end..damage.to);
                // In synced topics the next fetch waits for this flush.
                actions.flush = true;
                Ok(true)
            }
            PatchOutcome::DoesNotFit(why) => {
                logging::warn!(
                    partition = ?self, why,
                    "the leader's records do not fit in place of the damaged ones, so this log is truncated there"
                );
                match self.cut_damage(state, actions) {
                    true => Ok(true),
                    false => Err(FollowError::Superseded),
                }
            }
        }
    }

    /// Cuts the log at the damage. Returns false if that fails.
    pub(super) fn cut_damage(&self, state: &mut PartitionState, actions: &mut PendingActions) -> bool {
        let Some(log) = state.log.as_mut() else { return false };
        let before = log.log_end();
        match log.cut_damage() {
            Ok(end) => {
                let high_watermark = state.high_watermark;
                state.high_watermark = high_watermark.min(end);
                logging::warn!(
                    partition = ?self, from = %end, again = before - end, %high_watermark,
                    "this log was truncated where the damage begins, and the rest is fetched again from the leader"
                );
                on_repaired(state, actions);
                true
            }
            Err(error) => {
                logging::error!(partition = ?self, %error, "the log cannot be truncated at its damage; check the disk");
                false
            }
        }
    }

    /// Handles a new log start, which may have removed the damaged records.
    pub(super) fn on_log_start_advanced(&self, state: &mut PartitionState, actions: &mut PendingActions) {
        let Some(log) = state.log.as_ref() else { return };
        let (start, left) = (log.log_start(), log.damage().is_some());
        logging::warn!(partition = ?self, %start, left, "the leader has deleted some or all of the damaged records");
        if !left {
            on_repaired(state, actions);
        }
    }
}

fn on_repaired(state: &mut PartitionState, actions: &mut PendingActions) {
    state.integrity.holds_ready = None;
    state.update_gauge_flags(actions);
}

#[cfg(test)]
mod tests;
