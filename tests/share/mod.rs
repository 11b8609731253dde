//! Runs share groups on real nodes.
//!
//! ```text
//! story      the same steps for Java, franz-go and librdkafka, through `worker`
//! workers    the workers of the manual, with slow jobs, back-off, delays and order by key
//! topics     transactions, compaction, tiers and mirrors, with these clients
//! tools      kafka-share-groups and the console share consumer
//! crowd      many workers on one partition
//! delivery   locks, limits and group configs, with the raw requests of `member`
//! bad_input  requests that no correct client sends
//! security   ACLs and quotas
//! codecs     our messages beside those of Java's client
//! failover   killed leaders and coordinators
//! ```

mod bad_input;
mod codecs;
mod crowd;
mod delivery;
mod failover;
pub mod member;
pub mod queue;
mod security;
mod story;
mod tools;
mod topics;
mod worker;
mod workers;
