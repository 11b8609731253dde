//! Copies the records of the mirror partitions that this broker leads.
//!
//! ```text
//! supervisor: a copy for each led partition ─┬→ link: finds the source's leaders ─→ fetcher: one connection
//!                                            │                                        └→ receive: compares, appends
//!                                            └→ upkeep: log starts, seals and faults ─→ reports to the controller
//! ```
//!
//! `copy` holds the state of one partition, and `meter` its figures. `batches` has the pure checks of the source's
//! bytes, and `context` the parts of the node that all of them use. `keys` compares the keys of compacted partitions.
//! `gate` keeps a schedule topic behind its target, and a job's purge behind its results.

pub mod batches;
pub(super) mod context;
pub(super) mod copy;
mod fetcher;
mod gate;
pub mod keys;
mod link;
mod meter;
mod receive;
pub(super) mod supervisor;
mod upkeep;
