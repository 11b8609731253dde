//! The orders that a fetcher gets: which partitions to follow.

use crate::partition::Partition;
use highwater_ids::*;
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::sync::Notify;

/// An order to a fetcher. Bound: orders are taken at each round, and there are at most a few for each partition.
pub(crate) enum Order {
    Follow(Arc<Partition>, LeaderEpoch),
    Forget(TopicPartition),
}

#[derive(Default)]
pub(crate) struct Mailbox {
    orders: Mutex<Vec<Order>>,
    urgent: Notify,
}

impl Mailbox {
    pub(crate) fn put(&self, order: Order) {
        self.orders.lock().push(order);
    }

    /// Makes the fetcher act on its orders now.
    pub(crate) fn kick(&self) {
        self.urgent.notify_one();
    }

    pub(crate) fn take(&self) -> Vec<Order> {
        std::mem::take(&mut *self.orders.lock())
    }

    pub(crate) async fn kicked(&self) {
        self.urgent.notified().await;
    }

    /// Waits for a kick whose orders were not taken yet. A kick is over if they were taken before the fetch went out.
    pub(crate) async fn interruption(&self) {
        loop {
            self.kicked().await;
            if !self.orders.lock().is_empty() {
                return;
            }
        }
    }
}
