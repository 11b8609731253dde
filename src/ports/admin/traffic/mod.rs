//! Traffic, sizes, lags and elections over time: the service `Traffic`, behind the console and `highwater top`.
//!
//! ```text
//! every second   sampler ─→ counters ─┬→ history: the node's totals of the last hour ─→ thinning
//!                                     ├→ rates: of topics and clients
//!                                     └→ lags: the trend of each group that the node coordinates
//! every election recorder ─→ elections
//! all the time   copying: keeps the history and the elections of two other brokers, so that they outlive a node
//!
//! a call ─→ service ─→ cache ─→ fan_out ─→ local: the report of each node ─→ topics, clients, lags: merged and paged
//! ```
//!
//! A node without traffic stores no samples and sends none. Partitions are visited only while somebody asks.

mod cache;
mod clients;
mod copying;
mod counters;
mod elections;
mod fan_out;
mod history;
mod lags;
mod local;
mod rates;
mod recorder;
mod sampler;
pub(crate) mod service;
mod thinning;
mod topics;
