//! The damage that a log knows of: it is remembered, filled in place, or cut off.
//!
//! A damaged log is good below the damage and behind it. This replica may have acked the damaged records, so the log
//! never cuts them off by itself. The replica room does that once nobody relies on this copy any more, if the damage
//! cannot be filled in place (see `patch`).

use super::checkpoint::Content;
use super::integrity::DamageNote;
use super::log::PartitionLog;
use super::patch::{EpochPatch, PatchOutcome, PatchPlanner};
use super::truncation::TruncationPlan;
use crate::damage::Damage;
use crate::error::ReadError;
use highwater_ids::*;
use highwater_platform::disk::{self, File};
use highwater_records::validate::ValidBatches;
use std::borrow::Cow;
use std::io;
use std::sync::Arc;

impl PartitionLog {
    /// The first known damage, until it is repaired or cut off.
    pub fn damage(&self) -> Option<&Damage> {
        self.integrity.damage()
    }

    /// Remembers damage, over a restart too. Of two damaged places, a cut counts, or else the lower one.
    pub fn note_damage(&mut self, damage: Damage) {
        let Some(damage) = self.integrity.note(damage) else { return };
        match damage.store(&self.folder) {
            // The note now tells of the lost records, in place of the stored high watermark.
            Ok(()) if damage.is_cut() => self.context.high_watermarks.note_cut(self.id, self.log_end()),
            Ok(()) => {}
            // In memory the damage counts all the same. After a restart it would have to be found again.
            Err(error) => logging::warn!(
                folder = %self.folder.display(), %error,
                "cannot store the note of damage; after a restart the damage must be found again"
            ),
        }
    }

    /// Forgets the damage, because it is gone or nothing can be done about it.
    pub fn forget_damage(&mut self) {
        // Other records may take the place of lost ones.
        if self.damage().is_some_and(Damage::is_cut)
            && let Err(error) = self.context.high_watermarks.lower(self.id, self.log_end())
        {
            self.go_offline_unless_transient(&error);
        }
        let note = self.integrity.forget();
        self.update_damage_note(note);
    }

    pub(super) fn update_damage_note(&mut self, note: DamageNote) {
        if note == DamageNote::Remove
            && let Err(error) = Damage::remove_note(&self.folder)
        {
            logging::warn!(
                folder = %self.folder.display(), %error,
                "cannot remove the note of damage that was repaired"
            );
            if !disk::is_open_failure(&error) {
                self.go_offline_unless_transient(&error);
            }
        }
    }

    /// Fills the known damage with `batches`, which begin where it begins. It ends with the last batch, or where this
    /// log's own bytes are good again. More must not be asked of the other copy, which may be damaged just there.
    ///
    /// The bytes are written, and the next flush makes them durable. Until then [`PartitionLog::has_unsynced_patches`]
    /// is true, and the old damage note stays, which tells of more damage than there is. That is safe: opening a log
    /// checks the bytes before it believes a note.
    pub fn patch_damage(&mut self, batches: &ValidBatches) -> io::Result<PatchOutcome> {
        self.check_writable()?;
        let Some(damage) = self.damage().cloned() else { return Ok(PatchOutcome::AllRepaired(self.log_end())) };
        self.empty_tail()?;
        let plan = match self.patch_planner().plan_patch(&damage, batches) {
            Ok(plan) => plan,
            Err(ReadError::Disk(error)) if !disk::is_unreadable(&error) => {
                return Err(self.offline_unless_open_failure(error));
            }
            Err(error) => return Ok(PatchOutcome::DoesNotFit(error.to_string())),
        };
        if !plan.bytes.is_empty() {
            let file = plan.segment.log.get().map_err(|error| self.offline_unless_open_failure(error))?;
            let mut patch = Cow::Borrowed(&batches.bytes[plan.bytes]);
            if plan.filler_bytes > 0 {
                // A recovery might take zeros for the end of the log.
                patch.to_mut().extend(std::iter::repeat_n(0xff, plan.filler_bytes));
            }
            self.write_patch(&file, &patch, plan.position)?;
        }
        if !plan.is_over {
            self.integrity.note_repaired_below(plan.next);
            return Ok(PatchOutcome::RepairedUpTo(plan.next));
        }
        self.end_repair();
        Ok(PatchOutcome::AllRepaired(plan.next))
    }

    /// Repairs damage that is in the leader epochs alone, by writing the epochs that the log remembers. Returns true if
    /// no damage is known any more. This is for a log that no other copy can help.
    pub fn repair_leader_epochs(&mut self) -> io::Result<bool> {
        self.check_writable()?;
        let Some(damage) = self.damage().cloned().filter(|damage| !damage.is_cut() && !damage.is_unreadable()) else {
            return Ok(false);
        };
        self.empty_tail()?;
        let (segment, wrong_epochs) = match self.patch_planner().plan_epoch_patches(&damage) {
            Ok(plan) => plan,
            Err(ReadError::Disk(error)) if !disk::is_unreadable(&error) => {
                return Err(self.offline_unless_open_failure(error));
            }
            Err(_) => return Ok(false),
        };
        let file = segment.log.get().map_err(|error| self.offline_unless_open_failure(error))?;
        for EpochPatch { position, epoch } in wrong_epochs {
            self.write_patch(&file, &epoch.0.to_be_bytes(), position)?;
        }
        self.published.restart_reads();
        self.end_repair();
        Ok(true)
    }

    /// Repairs records with a leader epoch above `newest`, which no leader ever had: they get the epoch `newest`,
    /// durably. Returns the offset of the first of them.
    ///
    /// This is for a log that no other copy can help. `newest` is the true epoch of the records, or one of which no log
    /// has records yet. So no other records are taken to agree with the repaired ones.
    pub fn lower_leader_epochs_to(&mut self, newest: LeaderEpoch) -> Result<Option<Offset>, ReadError> {
        let Some(latest) = self.epochs.latest().filter(|(epoch, _)| *epoch > newest) else { return Ok(None) };
        self.check_writable()?;
        self.empty_tail()?;
        let (epochs, from, plans) = self.patch_planner().plan_lower_epochs(&self.folder, latest, newest)?;
        self.context.journal.release(self.id).map_err(|error| self.offline_after(error))?;
        self.remove_recovery_point().map_err(|error| self.offline_after(error))?;
        // Sync now: a record that is appended in this epoch must not be on the disk behind one of a later epoch.
        for (file, wrong_epochs) in plans {
            let stamped =
                wrong_epochs.iter().try_for_each(|position| file.write_at(&newest.0.to_be_bytes(), *position));
            stamped.and_then(|()| file.sync_data()).map_err(|error| self.offline_after(error))?;
        }
        self.epochs = epochs;
        self.begin_generation();
        self.compaction.cut(self.generation(), self.log_end())?;
        let recovery_point = self.checkpoint.recovery_point();
        let content = Content { recovery_point, log_start: self.log_start(), has_producers: false };
        let written = self.checkpoint.replace(self.generation(), content, &self.epochs);
        written.map_err(|error| self.offline_after(error))?;
        Ok(Some(from))
    }

    pub(super) fn write_patch(&mut self, file: &Arc<File>, bytes: &[u8], position: u64) -> io::Result<()> {
        let written = self.context.journal.release(self.id).and_then(|()| file.write_at(bytes, position));
        self.integrity.note_patch(file);
        written.map_err(|error| self.offline_after(error))
    }

    pub(super) fn end_repair(&mut self) {
        let note = self.integrity.end_repair();
        self.update_damage_note(note);
    }

    /// Whether filled bytes may not be on the disk yet. Until a flush, nobody may be told that this copy has them.
    pub fn has_unsynced_patches(&self) -> bool {
        !self.integrity.patched_files().is_empty()
    }

    fn offline_unless_open_failure(&mut self, error: io::Error) -> io::Error {
        if disk::is_open_failure(&error) { error } else { self.offline_after(error) }
    }

    pub(super) fn patch_planner(&self) -> PatchPlanner<'_> {
        PatchPlanner { segments: &self.segments, epochs: &self.epochs }
    }

    /// Cuts the log where its damage begins, and returns the new end. The caller has made sure that no other replica
    /// relies on this copy. If not even the batches below the damage can be found, the log starts anew at its log
    /// start. So does a log with damage in its compacted part, which is never cut (see `truncate_to`).
    pub fn cut_damage(&mut self) -> io::Result<Offset> {
        self.check_writable()?;
        let Some(damage) = self.damage().cloned() else { return Ok(self.log_end()) };
        let (is_within, is_compacted) = (damage.from < self.log_end(), damage.from < self.segments.gaps_end());
        if is_compacted || (is_within && damage.from <= self.log_start()) {
            self.restart_at(self.log_start())?;
        } else if is_within {
            match self.plan_truncation_at_damage(damage.from) {
                Ok(cut) => self.apply_truncation(cut).map_err(|error| self.offline_after(error))?,
                // Nothing was changed yet.
                Err(ReadError::Disk(error)) => {
                    self.go_offline_unless_transient(&error);
                    return Err(error);
                }
                Err(error) => {
                    logging::warn!(
                        folder = %self.folder.display(), %error,
                        "the log is also damaged below the known damage; this copy is emptied"
                    );
                    self.restart_at(self.log_start())?;
                }
            }
        }
        self.forget_damage();
        Ok(self.log_end())
    }

    /// Plans the cut where the batch before the damaged one ends, because the damaged batch's own header may be lost.
    fn plan_truncation_at_damage(&self, from: Offset) -> Result<TruncationPlan, ReadError> {
        let (index, position) = self.patch_planner().place_of_damage(from)?;
        self.plan_truncation_at(index + 1, position, from)
    }

    /// Forgets damage that lies outside the log, after the log was cut or its start moved.
    pub(super) fn drop_damage_outside(&mut self) {
        let (start, end) = (self.log_start(), self.log_end());
        if self.damage().is_some_and(|damage| damage.from >= end || damage.to <= start) {
            self.forget_damage();
        }
    }
}
