//! A broker's test of itself. The results go into the verdict on health, and decide whether the broker should lead.
//!
//! ```text
//! tasks ─┬→ record: append, sync and read in each log directory ─┬→ judge ─→ report ─┬→ doctor
//!        ├→ a request over a new connection                      │                   └→ heartbeats ─→ controller
//!        └→ free space, crashes, errors of clients' requests ────┘
//! ```
//!
//! The canary's read comes from the page cache, so only the scrub finds old records that the disk has lost.

pub mod judge;
mod record;
pub mod report;
pub(super) mod tasks;
