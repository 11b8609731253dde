//! Finds damaged records. A scrub, a recovery, a reader or a follower may find them. `repair.rs` repairs them.

use super::Partition;
use super::state::{PartitionState, PendingActions};
use super::suspicion::SuspectRange;
use highwater_ids::*;
use highwater_log::damage::Damage;
use highwater_log::partition::scrub::{ScrubCursor, ScrubProgress};
use highwater_platform::clock;

/// Bytes read in one step of a check.
const STEP_BYTES: u64 = 1 << 20;

impl Partition {
    /// Raises a suspicion: a record at `offset` or soon after it could not be read, or a follower refused it.
    pub fn suspect(&self, offset: Offset) {
        let now = clock::now();
        self.update(|state, actions| state.suspect(offset, now, actions));
    }

    /// Takes one step of a check. Returns the bytes read, and the rest of the check if it is not finished. Blocks.
    pub(crate) fn check_next_part(&self, suspect: SuspectRange) -> (u64, Option<SuspectRange>) {
        let Some((start, end)) = self.bounds() else { return (0, None) };
        let Some(ScrubProgress { next, bytes, .. }) = self.check(suspect.cursor(start), end, STEP_BYTES) else {
            return (STEP_BYTES, None);
        };
        let rest = suspect.after_step(next, bytes);
        if rest.is_none() {
            logging::warn!(
                partition = ?self, offset = %suspect.from(),
                "the records from this offset on were checked for damage, and they are intact; if this message \
                 repeats, check the memory and the network of this machine"
            );
        }
        (bytes, rest)
    }

    /// Returns log start and log end; `None` once the partition is stopped.
    fn bounds(&self) -> Option<(Offset, Offset)> {
        let guard = self.state.lock();
        let log = guard.log.as_ref()?;
        Some((log.log_start(), log.log_end()))
    }

    /// Returns the range that a scrub reads, from log start to durable end; `None` if damage is already known.
    pub(crate) fn durable_bounds(&self) -> Option<(Offset, Offset)> {
        let guard = self.state.lock();
        let log = guard.log.as_ref().filter(|log| log.damage().is_none())?;
        Some((log.log_start(), log.durable_end()))
    }

    /// Checks one part of the log. If it finds damage, notes it and returns `None`, which ends the pass. Blocks.
    pub(crate) fn check(&self, from: ScrubCursor, upper: Offset, bytes_max: u64) -> Option<ScrubProgress> {
        let reader = self.state.lock().log.as_ref()?.reader();
        match reader.check(from, upper, bytes_max) {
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
        logging::error!(
            partition = ?self, from = %damage.from, to = %damage.to, reason = damage.reason,
            "records on this disk are damaged: this replica leaves the ISR and fetches them again from another one; \
             check the disk"
        );
        log.note_damage(damage);
        state.integrity.on_damage(state.leader_epoch);
        state.update_gauge_flags(actions);
        actions.damaged = true;
    }

    /// Handles damage found at opening. An earlier run has noted it, or the recovery has just cut it off. `known` is
    /// the high watermark that this replica knew before. A log that ends below it has lost acked records.
    pub(crate) fn note_damage_at_opening(&self, known: Offset) {
        self.update(|state, actions| {
            let Some(log) = state.log.as_mut() else { return };
            let end = log.log_end();
            if end < known && log.damage().is_none() {
                let reason = format!("the log ends at {end}, below the high watermark {known} known before the stop");
                log.note_damage(Damage { from: end, to: end, reason });
            }
            let Some(damage) = log.damage() else { return };
            logging::error!(
                partition = ?self, from = %damage.from, reason = damage.reason,
                "records on this disk were damaged or lost: this replica fetches them again from another one"
            );
            // This is a new process, so fetches of the previous one no longer count.
            state.integrity.noted_in = LeaderEpoch::NONE;
            state.integrity.holds_ready.get_or_insert_with(|| self.node.hold_ready());
            state.update_gauge_flags(actions);
            actions.damaged = true;
        });
    }
}
