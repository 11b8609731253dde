//! Limits the depth and the work of every walk, because clients choose both the schemas and the values.

use crate::flaw::Flaw;

/// Levels of nesting in a JSON text, a schema or a value. The walks recurse, so this protects the stack.
pub(crate) const DEPTH_MAX: usize = 200;
/// The most bytes that the schema adds to a value, by the names and defaults of its fields.
pub(crate) const JSON_BYTES_MAX: usize = 16 << 20;

/// The limit for one value. It is far above the needs of real values, because reaching it refuses the value.
const STEPS_BASE: u64 = 16 << 20;
const STEPS_PER_BYTE: u64 = 1_024;
const CONVERSION_STEPS: u64 = 2 << 20;
const COMPARISON_STEPS: u64 = 8 << 20;

/// The work that is left. A step visits one part of a schema, and takes a few nanoseconds. Bytes alone bound nothing:
/// an Avro record of a billion nulls takes none of them.
#[derive(Debug)]
pub struct Steps(u64);

impl Steps {
    pub fn of(count: u64) -> Steps {
        Steps(count)
    }

    /// Returns the limit for one value of this size. No value may share it with another, or its result would depend on
    /// its neighbours.
    pub fn for_bytes(bytes: usize) -> Steps {
        Steps(STEPS_BASE.saturating_add(STEPS_PER_BYTE.saturating_mul(bytes as u64)))
    }

    pub fn left(&self) -> u64 {
        self.0
    }

    pub(crate) fn for_comparison() -> Steps {
        Steps(COMPARISON_STEPS)
    }

    /// Returns the allowance for a value that is built in memory, where each step takes some.
    pub(crate) fn for_conversion() -> Steps {
        Steps(CONVERSION_STEPS)
    }

    pub fn are_used_up(&self) -> bool {
        self.0 == 0
    }

    #[inline]
    pub(crate) fn spend(&mut self, steps: usize) -> Result<(), Flaw> {
        self.0 = self.0.saturating_sub(steps as u64);
        if self.0 == 0 { Err(Flaw::limit("it needs too many steps to be checked")) } else { Ok(()) }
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

/// Returns the most bytes of JSON that a value of this size is shown as. A byte may become an escape of six letters.
pub(crate) fn json_bytes_max(value_bytes: usize) -> usize {
    JSON_BYTES_MAX + 6 * value_bytes
}

#[cold]
pub(crate) fn too_deep() -> Flaw {
    Flaw::limit(format!("it is nested more than {DEPTH_MAX} levels deep"))
}
