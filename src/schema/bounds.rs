//! Limits the depth and the work of every walk, because clients choose both the schemas and the values.

use crate::flaw::Flaw;

/// Levels of nesting in a JSON text, a schema or a value. The walks recurse, so this protects the stack.
pub(crate) const DEPTH_MAX: usize = 200;
/// The most bytes of JSON that one value turns into.
pub(crate) const JSON_BYTES_MAX: usize = 16 << 20;

const STEPS_BASE: u64 = 1 << 20;
const STEPS_PER_BYTE: u64 = 32;
const COMPARISON_STEPS: u64 = 8 << 20;

/// The work that is left. A step visits one part of a schema. Bytes alone bound nothing: an Avro array of a billion
/// nulls takes six of them.
#[derive(Debug)]
pub struct Steps(u64);

impl Steps {
    /// Returns the allowance for values of this size together.
    pub fn for_bytes(bytes: usize) -> Steps {
        Steps(STEPS_BASE.saturating_add(STEPS_PER_BYTE.saturating_mul(bytes as u64)))
    }

    /// Adds the allowance for a further value of this size.
    pub fn grant(&mut self, bytes: usize) {
        self.0 = self.0.saturating_add(STEPS_PER_BYTE.saturating_mul(bytes as u64));
    }

    pub(crate) fn for_comparison() -> Steps {
        Steps(COMPARISON_STEPS)
    }

    /// Returns the allowance for a value that is built in memory, where each step takes some.
    pub(crate) fn for_conversion() -> Steps {
        Steps(2 * STEPS_BASE)
    }

    pub fn are_used_up(&self) -> bool {
        self.0 == 0
    }

    #[inline]
    pub(crate) fn spend(&mut self, steps: usize) -> Result<(), Flaw> {
        self.0 = self.0.saturating_sub(steps as u64);
        if self.0 == 0 { Err(Flaw::new("it needs too many steps to be checked")) } else { Ok(()) }
    }

    /// Takes one step at this depth. A walk that goes too deep loses all steps, so that it tries no other branch.
    #[inline]
    pub(crate) fn enter(&mut self, depth: usize) -> Result<(), Flaw> {
        if depth > DEPTH_MAX {
            self.0 = 0;
            return Err(too_deep());
        }
        self.spend(1)
    }
}

#[cold]
pub(crate) fn too_deep() -> Flaw {
    Flaw::new(format!("it is nested more than {DEPTH_MAX} levels deep"))
}
