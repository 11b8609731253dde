//! Counts the traffic of this node since its process started.
//!
//! ```text
//! a request ─┬→ requests: latencies and errors by API ─┐
//!            ├→ totals: bytes and records ─────────────┴─ one copy for each thread (shards)
//!            ├→ topics: counters that the topic's partitions share
//!            └→ clients: the connection's own counts ─ when somebody reads ─→ client_table
//! ```
//!
//! A request takes no lock that other connections take, and allocates nothing here. The reader does the adding up:
//! [`totals::read`], [`requests::produce_latency`], [`topics::read`] and [`clients::read`].

pub mod client_table;
pub mod clients;
pub mod flow;
pub mod requests;
mod shards;
pub mod topics;
pub mod totals;
