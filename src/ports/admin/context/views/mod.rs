//! Turns the state of this node into messages of the admin API. Several services show the same subjects.

pub(crate) mod groups;
pub(crate) mod lags;
pub(crate) mod queues;
mod streams;
pub(crate) mod topics;
pub(crate) mod transactions;

use highwater_ids::BrokerId;

pub(crate) fn ids(brokers: &[BrokerId]) -> Vec<i32> {
    brokers.iter().map(|broker| broker.0).collect()
}
