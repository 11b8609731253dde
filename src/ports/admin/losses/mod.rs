//! Finds what a deletion, a purge or a change of configs loses, for every port.
//!
//! ```text
//! service: the dry run, for commands and the console ─┐            ┌→ records: counts, retention, schedules
//! the admin API's changes ─→ the log, the audit log ──┼→ finder ───┼→ queues: jobs, dead records and their letters
//! Kafka's requests, in kafka/audit ───────────────────┘            └→ copies: mirrors and the bucket
//! ```
//!
//! `access` finds the ACLs that a change of the groups claim concerns. `inquiry` holds the image and the deadline of
//! one search.

pub(crate) mod access;
mod copies;
pub(crate) mod finder;
mod inquiry;
mod queues;
mod records;
pub(crate) mod service;
