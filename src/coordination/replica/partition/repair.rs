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

use super::state::actions::PendingActions;
use super::state::integrity::{Integrity, fill_start};
use super::state::watermarks::Watermarks;
use crate::error::FollowError;
use highwater_ids::*;
use highwater_log::damage::Damage;
use highwater_log::error::AppendError;
use highwater_log::partition::log::PartitionLog;
use highwater_log::partition::patch::PatchOutcome;
use highwater_platform::clock;
use highwater_records::validate::ValidBatches;
use std::fmt::Debug;
use std::ops::Range;

/// The parts of a partition that one step of a repair may change. `PartitionState::repair` lends them.
pub(super) struct Repair<'a> {
    /// Names the partition in the node's log.
    pub partition: &'a dyn Debug,
    pub log: &'a mut PartitionLog,
    pub integrity: &'a mut Integrity,
    pub watermarks: &'a mut Watermarks,
    pub actions: &'a mut PendingActions,
}

/// The damage that a leader may overwrite once no replica can repair it.
#[derive(Clone, Copy)]
pub(super) enum Expendable {
    Nothing,
    /// No markers, because a new replica would then give a transaction the outcome of the next one.
    Records,
    /// For internal topics, which nobody can purge.
    Anything,
}

impl Repair<'_> {
    /// Returns whether this replica may lead in the epoch `newest`. The image must already know of everything that this
    /// node did before.
    ///
    /// If the log holds a later epoch, that epoch is damaged, because no leader ever had it. One of the other replicas
    /// in the ISR or the ELR must then lead, and the records are fetched again from it. If there is no other, the
    /// records stay, and get their former epoch or else the one that leads now.
    ///
    /// With `lacks_fork`, the image stores forks and has none in this epoch. A lost end must then be reported first.
    pub(crate) fn prepare_to_lead(self, newest: LeaderEpoch, lacks_fork: bool) -> bool {
        let Repair { partition, log, integrity, actions, .. } = self;
        if let Some((epoch, from)) = log.latest_epoch().filter(|(epoch, _)| *epoch > newest) {
            let reason = format!("the log has leader epoch {epoch}, but the newest that ever led is {newest}");
            if !integrity.is_only_copy() {
                if log.damage().is_none_or(|damage| damage.from > from) {
                    logging::error!(
                        ?partition, %from, reason,
                        "records on this disk are damaged: another replica must lead, and this one fetches them from \
                         it; check the disk"
                    );
                    log.note_damage(Damage::new(from, from, reason));
                }
                integrity.on_damage(newest, actions);
                return false;
            }
            logging::error!(
                ?partition, %from, reason,
                "records on this disk are damaged, and no other replica has them: they get a valid leader epoch, \
                 and are served; check the disk"
            );
            let former = former_epoch(epoch, log.epoch_at(from + -1).unwrap_or(LeaderEpoch(0))..newest);
            if former.is_none() && lacks_fork && integrity.is_replicated {
                // Replicas with the true epoch must truncate below their high watermarks, which only a fork allows. The
                // note asks for one. It comes first, because a start cannot see the damage once it is overwritten.
                let end = log.log_end();
                log.note_damage(Damage::new(end, end, reason));
                integrity.has_lost_end = true;
            }
            if let Err(error) = log.lower_leader_epochs_to(former.unwrap_or(newest)) {
                logging::error!(
                    ?partition, %error,
                    "the damaged records could not get a valid leader epoch, so this replica does not lead"
                );
                return false;
            }
        }
        // The controller chose this replica although a recovery has cut off damaged records. New records take their
        // place. An older image would not justify this, because the controller had not heard of the loss then.
        if log.damage().is_some_and(Damage::is_cut) {
            // A log that opens late may be elected before its loss is known.
            if !integrity.is_only_copy() || (lacks_fork && integrity.lacks_end(log)) {
                integrity.on_damage(newest, actions);
                return false;
            }
            log.forget_damage();
        }
        true
    }

    /// Goes on with the damage, because the controller knows no other replica that is in sync.
    pub(crate) fn go_on_alone(self, leads: bool, others: Vec<BrokerId>) {
        let Repair { partition, log, integrity, actions, .. } = self;
        let first = integrity.on_refusal(others);
        // A replica that does not lead waits for a leader from which it can fetch the damaged records. A leader has
        // given up those that it lost.
        let from = log.damage().map(|damage| damage.from);
        let waits = !leads && from.is_some_and(|from| from < log.log_end() || !integrity.is_only_copy());
        let is_cut = !waits && log.damage().is_some_and(Damage::is_cut);
        if first && waits && !integrity.is_only_copy() {
            logging::error!(
                ?partition,
                ?from,
                "records here are damaged, and this replica waits until another one that has them leads: start a \
                 broker of the ISR or the ELR; if none is left, lower min.insync.replicas to the number of replicas in \
                 sync"
            );
        } else if first {
            logging::error!(
                ?partition,
                ?from,
                is_cut,
                awaited_brokers = ?Vec::from_iter(integrity.awaited().iter().map(|broker| broker.0)),
                "ACKNOWLEDGED RECORDS ARE DAMAGED, and no other in-sync replica has them: reads of them fail, and all \
                 other records are served; coordinators wait for the awaited brokers, so start those, or give them up \
                 with `highwater broker remove ID --force`; if none is awaited, delete the damaged records"
            );
        }
        if is_cut {
            // No damaged record is left in this log, and new records take the place of the lost ones.
            log.forget_damage();
        } else if integrity.is_only_copy() || integrity.is_beyond_repair() {
            // No other replica is in the ISR or the ELR, so none can come back with the right leader epoch.
            match log.repair_leader_epochs() {
                Ok(false) => {}
                Ok(true) => {
                    logging::warn!(
                        ?partition,
                        ?from,
                        "only the leader epoch of these records was damaged: it is corrected, and they are served again"
                    );
                    (actions.epoch, actions.flush) = (true, true);
                }
                Err(error) => {
                    logging::error!(?partition, %error, "the damaged records cannot be repaired; check the disk")
                }
            }
        }
        integrity.release_ready();
    }

    /// Corrects damage that no replica can repair, or else overwrites it if it is `expendable`. Followers would never
    /// get past it.
    pub(crate) fn correct_or_give_up(mut self, expendable: Expendable) {
        if !self.integrity.is_beyond_repair() || self.correct_flipped_bit() {
            return;
        }
        match expendable {
            Expendable::Anything => {}
            Expendable::Records if matches!(self.log.is_damage_in_records(), Ok(true)) => {}
            Expendable::Records | Expendable::Nothing => return,
        }
        let partition = self.partition;
        match self.log.blank_damage() {
            Ok(Some(lost)) => {
                logging::error!(
                    ?partition, from = %lost.start, to = %lost.end,
                    "gave up damaged records, because no replica has intact copies; readers skip them; if the topic is \
                     internal, check the offsets of your groups"
                );
                self.actions.flush = true;
            }
            Ok(None) => {}
            Err(error) => logging::error!(?partition, %error, "cannot overwrite the damaged records; check the disk"),
        }
    }

    /// Returns whether the damage was one flipped bit, which is corrected now.
    fn correct_flipped_bit(&mut self) -> bool {
        let Some(offsets) = self.log.damage().map(|damage| damage.from..damage.to) else { return false };
        let is_corrected = matches!(self.log.correct_flipped_bit(), Ok(true));
        if is_corrected {
            logging::warn!(partition = ?self.partition, from = %offsets.start, "corrected a flipped bit; test the disk");
            self.integrity.release_ready();
            self.integrity.check(offsets, clock::now(), self.actions);
            self.actions.flush = true;
        }
        is_corrected
    }

    /// Returns the offset from which a follower fills its damage. If there is nothing to fill, it cuts the damage off.
    pub(crate) fn begin(self) -> Result<Option<Offset>, FollowError> {
        match fill_start(self.log) {
            _ if self.log.is_offline() => Err(FollowError::Superseded),
            None => self.cut().map(|()| None),
            from => Ok(from),
        }
    }

    /// Fills the damage with the leader's records, or cuts it off if they do not fit. An empty answer means nothing:
    /// this replica may be throttled, or the answer may be full. A leader whose log ends here reports a divergence
    /// instead.
    ///
    /// A leader whose log was compacted may have no records in the damaged range. They do not fit then.
    ///
    /// `asked` is the offset of the newest fetch. Returns true if the next fetch begins elsewhere.
    pub(crate) fn fill(
        mut self,
        batches: Option<&ValidBatches>,
        asked: Offset,
        gaps_end: Offset,
    ) -> Result<bool, FollowError> {
        let Some(damage) = self.log.damage().cloned() else { return Ok(true) };
        let Some(batches) = batches.filter(|batches| !batches.batches.is_empty()) else { return Ok(false) };
        if let Some(first) = batches.headers().next().filter(|first| first.base_offset >= damage.to)
            && (fill_start(self.log) != Some(asked) || first.base_offset > gaps_end)
        {
            // This answers an earlier fetch.
            return Err(AppendError::NotContiguous { given: first.base_offset, end: damage.from }.into());
        }
        let is_compacted = damage.from < gaps_end.max(self.log.compaction().gaps_end);
        match self.log.patch_damage(batches)? {
            PatchOutcome::RepairedUpTo(_) => {}
            PatchOutcome::AllRepaired(end) => {
                logging::warn!(
                    partition = ?self.partition, from = %damage.from, to = %end,
                    "the damaged records were replaced with the leader's copy"
                );
                self.integrity.release_ready();
                // Where one batch was damaged there may be more, so the range behind it is checked again. Up to
                // `damage.to` this log was thought damaged, because a header was lost.
                self.integrity.check(end..damage.to, clock::now(), self.actions);
                // In synced topics the next fetch waits for this flush.
                self.actions.flush = true;
            }
            // A cut would empty a compacted log, which may have the last good copy of other records.
            PatchOutcome::DoesNotFit(_) if is_compacted && self.correct_flipped_bit() => {}
            PatchOutcome::DoesNotFit(why) if is_compacted && !self.integrity.empties => {
                logging::warn!(
                    partition = ?self.partition, why,
                    "this copy cannot be repaired in place; it is kept until the leader's copy is known to be intact"
                );
                self.integrity.empties = true;
            }
            PatchOutcome::DoesNotFit(why) => {
                logging::warn!(
                    partition = ?self.partition, why,
                    "the leader's records do not fit in place of the damaged ones, so this log is truncated there"
                );
                self.cut()?;
            }
        }
        Ok(true)
    }

    /// Cuts the log at the damage.
    pub(crate) fn cut(self) -> Result<(), FollowError> {
        let (partition, before, high_watermark) = (self.partition, self.log.log_end(), self.watermarks.high());
        let end = self.log.cut_damage().map_err(|error| {
            logging::error!(?partition, %error, "the log cannot be truncated at its damage; check the disk");
            FollowError::Superseded
        })?;
        self.watermarks.fit(self.log);
        logging::warn!(
            ?partition, from = %end, again = before - end, %high_watermark,
            "this log was truncated where the damage begins, and the rest is fetched again from the leader"
        );
        self.integrity.release_ready();
        Ok(())
    }

    /// Handles a leader that has no records where the damage begins.
    pub(crate) fn on_out_of_range(self, leader_start: Offset) -> Result<(), FollowError> {
        if leader_start <= self.log.log_start() || leader_start > self.log.log_end() {
            return self.cut();
        }
        // The records behind the deleted ones stay. The high watermark rises with the log start, because a leader's log
        // never starts above its high watermark.
        self.log.advance_log_start(leader_start)?;
        self.watermarks.fit(self.log);
        let (partition, start, left) = (self.partition, self.log.log_start(), self.log.damage().is_some());
        logging::warn!(?partition, %start, left, "the leader has deleted some or all of the damaged records");
        if !left {
            self.integrity.release_ready();
        }
        Ok(())
    }
}

/// Returns the epoch from which one wrong bit, or else one wrong byte, leads to `damaged`, if only one of the `possible`
/// epochs does. Replicas that return with that epoch then still agree with this log.
fn former_epoch(damaged: LeaderEpoch, possible: Range<LeaderEpoch>) -> Option<LeaderEpoch> {
    [1, 8].into_iter().find_map(|width: usize| {
        let masks = (0..32).step_by(width).flat_map(|shift| (1..1_i32 << width).map(move |bits| bits << shift));
        let mut epochs = masks.map(|mask: i32| LeaderEpoch(damaged.0 ^ mask)).filter(|epoch| possible.contains(epoch));
        epochs.next().filter(|_| epochs.next().is_none())
    })
}

#[cfg(test)]
mod tests;
