//! The damage that a log knows of, and the repairs that are not durable yet.
//!
//! ```text
//! whole ─ note ─→ damaged ─ patches, end_repair ─→ repaired in the page cache ─ a flush ─→ whole
//! ```

use crate::damage::Damage;
use highwater_ids::Offset;
use highwater_platform::disk::File;
use std::sync::Arc;

/// No method touches the disk. Those that outdate the note beside the log say so, and the caller removes it.
///
/// Invariant: the note of repaired damage stays until the repair is durable.
pub(super) struct Integrity {
    /// The known damage with the lowest rank.
    damage: Option<Damage>,
    /// The files that were patched since the last flush. They stay open, so that a failed write-back is sure to be
    /// reported. Bound: the segments damaged between two flushes.
    patched: Vec<Arc<File>>,
    /// Counts the patches, so that a flush knows whether it covered all of them.
    patches: u64,
    /// The note beside the log tells of damage that is filled by now.
    is_note_outdated: bool,
}

/// The fate of the note of damage beside the log.
#[must_use]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DamageNote {
    Keep,
    Remove,
}

impl Integrity {
    pub(crate) fn new(damage: Option<Damage>) -> Integrity {
        Integrity { damage, patched: Vec::new(), patches: 0, is_note_outdated: false }
    }

    pub(crate) fn damage(&self) -> Option<&Damage> {
        self.damage.as_ref()
    }
    pub(crate) fn patches(&self) -> u64 {
        self.patches
    }
    pub(crate) fn patched_files(&self) -> &[Arc<File>] {
        &self.patched
    }

    /// Whether no damage is known, and the last repair is on the disk.
    pub(crate) fn is_whole(&self) -> bool {
        self.damage.is_none() && self.patched.is_empty()
    }

    /// Remembers damage and returns it, unless damage of a lower or the same rank is known.
    pub(crate) fn note(&mut self, damage: Damage) -> Option<&Damage> {
        assert!(damage.from <= damage.to, "damage does not end before it begins");
        if self.damage.as_ref().is_some_and(|known| known.rank() <= damage.rank()) {
            return None;
        }
        Some(self.damage.insert(damage))
    }

    /// Takes over the damage of the log that this one is a copy of.
    pub(crate) fn inherit(&mut self, original: &mut Integrity) {
        self.damage = original.damage.take();
    }

    pub(crate) fn forget(&mut self) -> DamageNote {
        let was_outdated = std::mem::take(&mut self.is_note_outdated);
        if self.damage.take().is_some() || was_outdated { DamageNote::Remove } else { DamageNote::Keep }
    }

    pub(crate) fn note_patch(&mut self, file: &Arc<File>) {
        self.patches += 1;
        if !self.patched.iter().any(|known| Arc::ptr_eq(known, file)) {
            self.patched.push(file.clone());
        }
    }

    /// Notes that the damage below `offset` is filled.
    pub(crate) fn note_repaired_below(&mut self, offset: Offset) {
        if let Some(damage) = &mut self.damage {
            damage.from = offset;
        }
    }

    /// Notes that all known damage is filled.
    pub(crate) fn end_repair(&mut self) -> DamageNote {
        if self.patched.is_empty() {
            return self.forget();
        }
        (self.damage, self.is_note_outdated) = (None, true);
        DamageNote::Keep
    }

    /// Notes the end of a flush that began after so many `patches`.
    pub(crate) fn note_synced(&mut self, patches: u64) -> DamageNote {
        if self.patched.is_empty() || patches != self.patches {
            return DamageNote::Keep;
        }
        self.patched.clear();
        let was_outdated = std::mem::take(&mut self.is_note_outdated);
        if was_outdated && self.damage.is_none() { DamageNote::Remove } else { DamageNote::Keep }
    }
}
