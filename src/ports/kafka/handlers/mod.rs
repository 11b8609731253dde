//! The handlers of all requests, grouped by subject. `dispatch.rs` shows which function answers which API.
//!
//! ```text
//! Authorized<XRequest> ─────→ handler ─┬→ the metadata image ────────────────┐
//!                                      ├→ intents ─→ the controller ─────────┼─→ XResponse
//!                                      └→ partitions and groups of this node ┘
//! ```

pub(crate) mod acls;
pub(crate) mod client_metrics;
pub(crate) mod cluster;
pub(crate) mod configs;
pub(crate) mod credentials;
pub(crate) mod fetch;
pub(crate) mod groups;
mod intents;
pub(crate) mod operations;
pub(crate) mod produce;
pub(crate) mod quotas;
pub(crate) mod share_records;
#[cfg(test)]
pub(crate) mod testing;
pub(crate) mod topics;
pub(crate) mod transactions;
