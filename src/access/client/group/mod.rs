//! A member of a consumer group, by the classic protocol, which every Kafka consumer can share a group with.
//!
//! ```text
//! member: join, heartbeat, commit, leave ─→ coordinator: finds it, and follows it to another broker
//!    └→ assignors: divide the partitions, if this member leads the group
//! ```

mod assignors;
pub mod coordinator;
pub mod member;
