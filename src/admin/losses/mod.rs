//! Finds what a deletion, a purge or a change of configs loses, for every port.
//!
//! ```text
//! service: the dry run, for commands and the console ─┐            ┌→ records: counts, retention, schedules
//! the admin API's changes ─→ the log, the audit log ──┼→ finder ───┼→ queues: jobs, dead records and their letters
//! Kafka's requests, in kafka/audit ───────────────────┘            └→ copies: mirrors and the bucket
//! ```
//!
//! `inquiry` holds the image and the deadline of one search.

mod copies;
pub(crate) mod finder;
mod inquiry;
mod queues;
mod records;
pub(crate) mod service;
