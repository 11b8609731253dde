//! The Kafka wire protocol for clients, and for follower fetches on the replica listener.
//!
//! ```text
//! listener ─→ connection ─→ dispatch ─→ handlers/… ─→ outcome (an answer, or the end) ─→ connection ─→ socket
//! ```
//!
//! - `connection` begins requests in order and within bounds, and writes their answers in the same order.
//! - `login` lets a client of a SASL listener prove its user before any other request.
//! - `dispatch` decodes a request and calls its handler. `wire/apis` declares the served APIs and versions.
//! - `authorize` checks a request against the ACLs before its handler runs. Its types are the proof of that.
//! - `audit` puts changes, denials and failed logins into the audit log.
//! - `refusals` reports each refused client with its address.
//! - `context` gives a handler the lower rooms, and the facts about its request.
//! - `state` keeps what outlasts a request: fetch sessions and queues for the disk.
//! - `memory` has the pools on which requests and responses draw.
//! - `throttle` charges requests to their client's quotas.
//! - `timers` measures the stages of each request, and `slow_log` names those that took too long.
//! - `error_counts` counts the error codes in responses.
//! - `catch_up` slows consumers of old records while they make producers wait.
//! - `errors` translates the errors of all rooms into Kafka's codes, and `wording` their messages into Kafka's sentences.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

pub mod audit;
mod authorize;
mod catch_up;
mod connection;
pub mod context;
mod disk_reads;
mod dispatch;
mod endpoints;
mod error_counts;
mod errors;
mod handlers;
mod handshake;
pub mod listener;
mod login;
mod memory;
mod names;
mod outcome;
mod producer_owners;
mod refusals;
mod repeated;
mod reply;
mod slow_log;
pub mod state;
mod throttle;
mod throttle_state;
mod timers;
mod wording;

// For the fuzz targets.
#[doc(hidden)]
pub use handlers::produce::legacy::refuse as refuse_old_produce;
