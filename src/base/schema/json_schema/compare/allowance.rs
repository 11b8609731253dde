//! Bounds the time and the memory of one comparison.

use crate::flaw::Flaw;

const STEPS_MAX: usize = 64 << 20;
const BYTES_MAX: usize = 32 << 20;
/// The caller hears of the memory in steps of this size.
const CHARGE_BYTES: usize = 256 << 10;

pub(super) struct Allowance<'a> {
    steps: usize,
    bytes: usize,
    charged_bytes: usize,
    charge: &'a mut dyn FnMut(usize),
}

impl<'a> Allowance<'a> {
    pub(super) fn new(charge: &'a mut dyn FnMut(usize)) -> Allowance<'a> {
        Allowance { steps: 0, bytes: 0, charged_bytes: 0, charge }
    }

    /// A step is about one lookup in a map.
    pub(super) fn spend(&mut self, steps: usize) -> Result<(), Flaw> {
        self.steps = self.steps.saturating_add(steps);
        if self.steps > STEPS_MAX || self.bytes > BYTES_MAX { Err(Flaw::limit("too much work")) } else { Ok(()) }
    }

    /// Counts memory that stays until the comparison ends.
    pub(super) fn keep(&mut self, bytes: usize) -> Result<(), Flaw> {
        self.bytes += bytes;
        if self.bytes > self.charged_bytes {
            self.charged_bytes = self.bytes.next_multiple_of(CHARGE_BYTES);
            (self.charge)(self.charged_bytes);
        }
        self.spend(bytes / 16)
    }

    /// Tells whether the rest must be saved for the verdict. A failed goal then names only its first break.
    pub(super) fn is_scarce(&self) -> bool {
        self.steps > STEPS_MAX / 8 || self.bytes > BYTES_MAX / 8
    }
}
