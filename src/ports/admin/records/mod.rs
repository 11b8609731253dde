//! The service `Records`: lists pages of a topic's committed records, and sends single records.
//!
//! ```text
//! service ─→ query: checks a request, finds where each partition starts, and matches records with filter
//!    ├→ local partitions ─→ scan: reads one partition ─→ message: cuts a record to size ─┐
//!    ├→ the same call on other leaders ─→ leaders: their failures ───────────────────────┴→ page: merges by time
//!    ├→ login: the schemas with which a leader may decode for the caller
//!    └→ send: the checks of a produce, the append, the wait for the in-sync replicas
//! ```
//!
//! The nodes keep no state between calls: a response holds the cursors from which the next call continues.

mod filter;
mod leaders;
mod local;
mod login;
mod message;
mod page;
mod query;
mod scan;
mod send;
pub(crate) mod service;
