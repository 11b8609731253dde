//! The producer ids that this broker may hand out. They come in blocks from the controller, so that most producers cost
//! no Raft entry.

use highwater_ids::{BrokerEpoch, BrokerId, ProducerId};
use highwater_metadata::image::mirrors::PRODUCER_ID_BASE_MIN;
use highwater_metadata::intent::{ControllerChannel, Intent, IntentAnswer};
use highwater_metadata::quorum::Quorum;
use parking_lot::Mutex;
use std::future::Future;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, watch};

const ALLOCATION_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) struct ProducerIdSource {
    ids: ProducerIds,
    broker: BrokerId,
    broker_epoch: watch::Receiver<BrokerEpoch>,
    controller: Arc<dyn ControllerChannel>,
    quorum: Quorum,
}

impl ProducerIdSource {
    pub(crate) fn new(
        broker: BrokerId,
        broker_epoch: watch::Receiver<BrokerEpoch>,
        controller: Arc<dyn ControllerChannel>,
        quorum: Quorum,
    ) -> Self {
        Self { ids: ProducerIds::default(), broker, broker_epoch, controller, quorum }
    }

    pub(crate) async fn next(&self) -> Option<ProducerId> {
        self.ids.keep_from(self.quorum.image().mirrors.producer_id_base);
        self.ids.next(self.allocate()).await
    }

    /// Asks the controller for a block of ids. Returns its first id and its length.
    async fn allocate(&self) -> Option<(ProducerId, i64)> {
        let intent = Intent::AllocateProducerIds { broker: self.broker, epoch: *self.broker_epoch.borrow() };
        match self.controller.submit(intent, ALLOCATION_TIMEOUT).await {
            Ok(IntentAnswer::ProducerIds { first, count }) => return Some((first, count)),
            Ok(answer) => logging::error!(?answer, "the controller gave a wrong kind of answer to AllocateProducerIds"),
            Err(error) => {
                logging::debug!(%error, "cannot get producer ids from the controller; the producer will retry")
            }
        }
        None
    }
}

/// Invariants: an id leaves `block` once; a block is replaced only when it is empty.
struct ProducerIds {
    block: Mutex<Range<i64>>,
    /// Allows one allocation at a time. Other requests wait for its block.
    allocating: Semaphore,
}

impl Default for ProducerIds {
    fn default() -> Self {
        Self { block: Mutex::new(0..0), allocating: Semaphore::new(1) }
    }
}

impl ProducerIds {
    /// Returns the next id. If none is left, `allocation` is awaited; it returns the first id of a new block and the
    /// block's length, or `None` if it fails.
    async fn next(&self, allocation: impl Future<Output = Option<(ProducerId, i64)>>) -> Option<ProducerId> {
        if let Some(id) = self.take() {
            return Some(id);
        }
        // The semaphore is never closed.
        let _turn = self.allocating.acquire().await;
        if let Some(id) = self.take() {
            return Some(id);
        }
        if let Some((first, count)) = allocation.await {
            self.refill(first, count);
        }
        self.take()
    }

    /// Drops a block from before the cluster moved its ids to `base`, because another cluster may use those ids too.
    fn keep_from(&self, base: i64) {
        let mut block = self.block.lock();
        if base != 0 && !(base..base + PRODUCER_ID_BASE_MIN).contains(&block.start) {
            *block = 0..0;
        }
    }

    fn take(&self) -> Option<ProducerId> {
        self.block.lock().next().map(ProducerId)
    }

    fn refill(&self, first: ProducerId, count: i64) {
        let mut block = self.block.lock();
        if block.is_empty() {
            *block = first.0..first.0.saturating_add(count.max(0));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_leave_a_block_once_and_a_block_is_not_lost() {
        let ids = ProducerIds::default();
        assert_eq!(ids.take(), None);
        ids.refill(ProducerId(1_000), 2);
        ids.refill(ProducerId(5_000), 2);
        assert_eq!([ids.take(), ids.take(), ids.take()], [Some(ProducerId(1_000)), Some(ProducerId(1_001)), None]);
        ids.refill(ProducerId(7_000), 2);
        ids.keep_from(1 << 41);
        assert_eq!(ids.take(), None, "the cluster has moved its ids");
        ids.refill(ProducerId(i64::MAX), 1_000);
        assert_eq!(ids.take(), None, "an overflow gives none rather than a wrong one");
    }
}
