//! Puts changes, denials and failed logins of the Kafka listeners into the audit log.
//!
//! ```text
//! handler ─→ controller ─→ intents: changes of the metadata ──┬→ pending: waits for the result ─┬→ lines ─→ security/audit
//! dispatch ─→ requests: changes of logs, groups and loggers ──┘                                 │
//! authorize: denials; logins: failed logins and handshakes ─────────────────────────────────────┘
//! ```
//!
//! Handlers reach the controller only through `controller`, so no change of the metadata goes around the log.
//! `losses` adds what a deletion, a purge or a change of configs loses.

pub mod channel;
pub(super) mod commit_streaks;
mod controller;
mod intents;
pub(super) mod lines;
pub(super) mod logins;
mod losses;
mod objects;
pub(super) mod pending;
pub(super) mod requests;
