//! Checks each request against the ACLs. No other part of this module can ask them.
//!
//! ```text
//! request ─→ Authorize::authorize ─┬→ Refused: the handler never runs ─────────────────────────────┬→ response
//!                                  ├→ Passed ─→ handler ───────────────────────────────────────────┤
//!                                  └→ Amended: denied items are taken out ─→ handler ─→ their rows ┘
//! ```
//!
//! Handlers take the types of `proof`, which only this module can make. So a new API does not compile without a rule.
//! ACLs are checked by name and before any lookup, so a denial never tells whether the resource exists.
//!
//! Produce and Fetch wait, and the ACLs may change meanwhile. `produce` checks a request again after each wait, and
//! `fetch` checks a topic for each read.

mod access;
mod cluster;
mod configs;
mod coordinators;
pub(crate) mod fetch;
mod groups;
mod offset_fetch;
mod offsets;
mod partitions;
pub(crate) mod produce;
pub(crate) mod proof;
mod rights;
pub(crate) mod share_groups;
mod share_records;
mod streams_groups;
mod tokens;
mod topic_pages;
mod topics;
mod transactions;
pub(crate) mod verdict;
