//! The disks of each host. Files and directories have a visible and a durable state, by the rules of `chaos/powercut`.
//!
//! ```text
//! platform::disk ─→ calls: time, faults, the trace ─→ tree: names and space ─→ file: bytes
//! ```

pub(super) mod calls;
mod file;
mod table;
#[cfg(test)]
mod tests;
mod tree;

pub use self::calls::Renamed;
pub use self::table::of;
pub use self::tree::{Disk, Mishap, Mount};
