//! Plays the faults of a plan. Each is a task that harms, waits, and heals.
//!
//! ```text
//! schedule: at its time ─→ aim: which nodes and hosts? ─→ inject: processes, links, clocks ─→ disks
//! ```
//!
//! A fault that takes data asks `Cluster::risk` first, and is left out if another node may still lack some.

mod aim;
mod disks;
mod inject;
mod schedule;
mod shortage;
pub mod sickness;
pub mod unrest;

pub use self::schedule::start;
