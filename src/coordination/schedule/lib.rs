//! Delivers the records of schedule topics to their targets when they are due.
//!
//! ```text
//! schedules: a task for each partition that this broker leads
//!    task ─→ scheduler ─→ index: the pending records by due time ─→ due_records: their bytes
//!      ├→ clock: the time that most brokers agree on
//!      ├→ journal: stores the step in the partition's own log, with acks=all
//!      ├→ output: keeps delivered records until the target cannot lose them
//!      └→ `transfer`: appends the records to the target, exactly once
//! ```
//!
//! `records/due.rs` reads a record's due time from its headers, and `index` tells which records are due.
//!
//! The steps and the index are control records in the partition's log. So replication, truncation, repair, the bucket
//! and links treat them like the records that they are about, and followers need to know nothing.
//!
//! Records with equal due times arrive in the order in which they were sent. Only a record that is already due when it
//! is written, or when a transaction stops holding it back, may arrive after later ones. A delivered record gets the
//! time of its delivery as its timestamp.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

pub mod clock;
mod due_records;
mod index;
mod journal;
mod output;
mod scheduler;
pub mod schedules;
mod task;
pub mod types;
