//! Compares the live keys of a compacted partition with the source's. Each cluster compacts by itself, so equal batches
//! do not show that both have the same value for every key.
//!
//! ```text
//! receive: a gap that may have held a tombstone ─┐
//! mirror verify ─────────────────────────────────┴→ schedule: is a comparison due? ─→ comparison: reads both logs
//!                                                                                      └→ table: each key's newest record
//! ```

mod comparison;
pub(crate) mod schedule;
pub mod table;
