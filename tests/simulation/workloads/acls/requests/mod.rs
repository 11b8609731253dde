//! The requests by which clients try their permissions.

mod groups;
mod probe;
mod topics;
mod transactions;

pub use self::probe::{OF_CLUSTER, OF_GROUPS, OF_TOPICS, OF_TRANSACTIONS, Probe};
