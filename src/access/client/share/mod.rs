//! A member of a share group (KIP-932) that reads one topic.
//!
//! ```text
//! member: heartbeats to the coordinator, which assigns partitions
//! session: fetches from one leader, and acknowledges there ─→ acquired: the records that the member holds
//! ```

pub mod acquired;
pub mod member;
pub mod session;
