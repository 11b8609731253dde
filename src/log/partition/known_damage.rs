//! The damage that a log knows of: it is remembered, forgotten after a repair, or cut off.
//!
//! A damaged log is good below the damage and behind it. This replica may have acked the damaged records, so the log
//! never cuts them off by itself. The replica room does that once nobody relies on this copy any more, if the damage
//! cannot be filled in place (see `patch`).

use super::integrity::DamageNote;
use super::log::PartitionLog;
use super::truncation::TruncationPlan;
use crate::damage::Damage;
use crate::error::ReadError;
use highwater_ids::Offset;
use highwater_platform::disk;
use std::io;

impl PartitionLog {
    /// The first known damage, until it is repaired or cut off.
    pub fn damage(&self) -> Option<&Damage> {
        self.integrity.damage()
    }

    /// Remembers damage, over a restart too. Of two damaged places, the one at the lower offset counts.
    pub fn note_damage(&mut self, damage: Damage) {
        if let Some(damage) = self.integrity.note(damage)
            && let Err(error) = damage.store(&self.folder)
        {
            // In memory the damage counts all the same. After a restart it would have to be found again.
            logging::warn!(
                folder = %self.folder.display(), %error,
                "cannot store the note of damage; after a restart the damage must be found again"
            );
        }
    }

    /// Forgets the damage, because it is gone or nothing can be done about it.
    pub fn forget_damage(&mut self) {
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

    /// Cuts the log where its damage begins, and returns the new end. The caller has made sure that no other replica
    /// relies on this copy. If not even the batches below the damage can be found, the log starts anew at its log
    /// start. So does a log with damage in its compacted part, which is never cut (see `truncate_to`).
    pub fn cut_damage(&mut self) -> io::Result<Offset> {
        self.check_writable()?;
        let Some(damage) = self.damage().cloned() else { return Ok(self.log_end()) };
        if damage.from < self.log_end() || damage.from < self.segments.gaps_end() {
            if damage.from <= self.log_start() || damage.from < self.segments.gaps_end() {
                self.restart_at(self.log_start())?;
            } else {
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
        }
        self.forget_damage();
        Ok(self.log_end())
    }

    /// Plans the cut where the batch before the damaged one ends, because the damaged batch's own header may be lost.
    fn plan_truncation_at_damage(&self, from: Offset) -> Result<TruncationPlan, ReadError> {
        let (index, position) = self.place_of_damage(from)?;
        self.plan_truncation_at(index + 1, position, from)
    }

    /// Returns the segment and the position in it where the damaged batch begins, which is where the one before it
    /// ends.
    pub(super) fn place_of_damage(&self, from: Offset) -> Result<(usize, u64), ReadError> {
        let nowhere = || ReadError::Damaged(format!("no batch ends at offset {from}"));
        let index = self.segments.index_of(from).ok_or_else(nowhere)?;
        let segment = &self.segments[index];
        if segment.base == from {
            return Ok((index, 0));
        }
        match segment.locate(Offset(from.0 - 1))? {
            Some(step) if step.header.end_offset() == from => Ok((index, step.end())),
            // Compaction has left a gap before the damage.
            Some(step) if from < self.segments.gaps_end() && from <= step.header.base_offset => {
                Ok((index, step.position))
            }
            _ => Err(nowhere()),
        }
    }

    /// Forgets damage that lies outside the log, after the log was cut or its start moved.
    pub(super) fn drop_damage_outside(&mut self) {
        let (start, end) = (self.log_start(), self.log_end());
        if self.damage().is_some_and(|damage| damage.from >= end || damage.to <= start) {
            self.forget_damage();
        }
    }
}
