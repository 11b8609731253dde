//! Judges a history, after Jepsen's Kafka workload. The checks do no I/O, so each anomaly has a tiny history that
//! shows it.
//!
//! ```text
//! sends + reads + the log found at the end ─→ values (lost, duplicate, order) ─┐
//! polls of each reader ─→ polls (gaps, going back)                            ├─→ anomalies, each with its evidence
//! commits, members' reads ─→ group (at least once)                            ─┤
//! writes of keys, copies of compacted logs ─→ table (the latest value)        ─┤
//! transactions and their readers ─→ transactions (all or nothing, once)       ─┤
//! deliveries of a share group ─→ queue (one holder, finished once)            ─┤
//! reads of old records ─→ samples (the same as at the end)                    ─┤
//! a promoted or restored cluster ─→ copies (the same records and offsets)     ─┤
//! ownership over time ─→ owners (one at a time, never back)                   ─┘
//! ```

mod copies;
mod group;
mod judge;
mod owners;
mod polls;
mod queue;
mod samples;
mod table;
mod transactions;
mod values;
mod verdict;

#[cfg(test)]
mod tests;

pub use copies::{compare, compare_uploaded};
pub use judge::{check, check_so_far};
pub use table::are_compacted;
pub use verdict::{Anomaly, Counts, Kind, Verdict};
