//! The Kafka client of brokers, links and commands. Every connection to a Kafka port is a [`connection::Connection`].
//!
//! ```text
//! transactions, share groups ─→ batcher ─→ inter_broker ─→ Pool ─┐
//! a link's calls (mirror/source) ────────────────────────→ Pool ─┤
//! fetchers of followers and links ─→ fetch_session ──────────────┼→ connection: dial, versions, one call at a time
//! producer, readers ─→ leader ──┬→ dialer ─→ login ──────────────┘
//! group, share, any_broker ─────┘
//! ```
//!
//! The commands share `metadata`, which one task refreshes, and `errors`, which tells the codes that are worth a retry.
//! `messages` has the requests that several clients send. `peers` makes gRPC clients of other nodes' cluster ports.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests stand outside the platform seam"))]

pub mod any_broker;
pub mod batcher;
pub mod broker_name;
pub mod connection;
pub mod consumer;
mod dialer;
pub mod errors;
pub mod fetch_session;
pub mod group;
pub mod inter_broker;
pub mod leader;
pub mod login;
pub mod messages;
pub mod metadata;
pub mod peers;
pub mod producer;
pub mod readers;
pub mod share;

#[cfg(test)]
mod tests;
