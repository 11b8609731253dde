//! Proves that this broker has not been deposed as the leader of a partition.
//!
//! A broker that was paused or cut off does not know its successor, and its state lacks everything that the successor
//! did. A refusal from that state would end a producer or a consumer that made no mistake. So a final refusal waits for
//! this proof. A success needs none, because it waits for a write, and a deposed leader gets no write replicated.

use super::image::Image;
use super::intent::{ControllerChannel, Intent, IntentAnswer};
use super::quorum::Quorum;
use highwater_ids::{BrokerId, LeaderEpoch, TopicPartition};
use highwater_platform::clock;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;

/// The longest wait for a proof. The client is sent on after it, and tries again.
const PROOF_WAIT: Duration = Duration::from_secs(2);
/// The least time between two barriers, so that refused clients cannot fill the Raft log.
const BARRIER_EVERY: Duration = Duration::from_millis(25);

/// Cheap to clone. Callers that wait at the same time share one Raft entry.
#[derive(Clone)]
pub struct LeadershipProof {
    broker: BrokerId,
    quorum: Quorum,
    controller: Arc<dyn ControllerChannel>,
    /// When the newest barrier that this node has applied was sent. Callers queue at the lock while one is under way.
    barrier_sent: Arc<Mutex<Option<Instant>>>,
}

impl LeadershipProof {
    pub fn new(broker: BrokerId, quorum: Quorum, controller: Arc<dyn ControllerChannel>) -> LeadershipProof {
        LeadershipProof { broker, quorum, controller, barrier_sent: Arc::default() }
    }

    /// Whether no other broker has led the partition between `epoch` and this call. False if that cannot be proved.
    pub async fn leads(&self, partition: TopicPartition, epoch: LeaderEpoch) -> bool {
        self.is_shown(partition, epoch) && self.catch_up().await && self.is_shown(partition, epoch)
    }

    /// As [`LeadershipProof::leads`], for the epoch that the partition has in `image`.
    pub async fn leads_since(&self, partition: TopicPartition, image: &Image) -> bool {
        match image.partition(partition) {
            Some(state) => self.leads(partition, state.leader_epoch).await,
            None => false,
        }
    }

    /// Whether this node's image shows that leadership. It is a proof only after [`LeadershipProof::catch_up`].
    pub fn is_shown(&self, partition: TopicPartition, epoch: LeaderEpoch) -> bool {
        let image = self.quorum.image();
        image.partition(partition).is_some_and(|state| state.leader == Some(self.broker) && state.leader_epoch == epoch)
    }

    /// Waits until the image holds everything that was committed before this call. Returns false at the deadline.
    pub async fn catch_up(&self) -> bool {
        let called = clock::now();
        let caught_up = async {
            let mut barrier_sent = self.barrier_sent.lock().await;
            match *barrier_sent {
                Some(sent) if sent > called => return true,
                Some(sent) => tokio::time::sleep_until((sent + BARRIER_EVERY).into()).await,
                None => {}
            }
            let sent = clock::now();
            let is_applied = self.pass_barrier().await;
            if is_applied {
                *barrier_sent = Some(sent);
            }
            is_applied
        };
        tokio::time::timeout(PROOF_WAIT, caught_up).await.unwrap_or(false)
    }

    async fn pass_barrier(&self) -> bool {
        match self.controller.submit(Intent::Barrier, PROOF_WAIT).await {
            Ok(IntentAnswer::Barrier(index)) => self.quorum.await_applied(index, PROOF_WAIT).await,
            Ok(_) | Err(_) => false,
        }
    }
}
