//! The client of a link's source, a Kafka or Highwater cluster. Its responses are not trusted.
//!
//! ```text
//! client: Source ─→ connection: TLS, versions, login, cluster id ─→ client::connection ─→ wire::guard
//!   ├─ metadata: brokers, topics and leaders      └─ credentials: a file on this node
//!   ├─ leaders: whether those leaders are deposed
//!   ├─ forks: where partitions have lost records
//!   ├─ origins: which topics are or were mirrors
//!   ├─ producers: which partitions have transactions or dead letters
//!   └─ offsets: ListOffsets, and single fetches
//! ```

pub mod client;
pub(crate) mod connection;
pub(crate) mod credentials;
pub mod error;
mod floor_rises;
mod forks;
mod leaders;
pub mod metadata;
pub mod offsets;
pub(crate) mod origins;
mod producers;
