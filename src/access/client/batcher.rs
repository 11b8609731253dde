//! Puts the questions of many transactions or share partitions for one broker into one request.
//!
//! A question leaves at once while few requests are under way. Otherwise it leaves with the next request, together with
//! all others that came meanwhile.

use super::inter_broker::{PeerError, Peers};
use highwater_ids::BrokerId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc, oneshot};

/// The most questions in one queue. Further callers wait.
const QUEUED_MAX: usize = 1_024;
/// A request takes no further question once it has this many bytes.
const REQUEST_BYTES: usize = 256 << 10;
/// The requests of one queue that are under way, without the slow ones.
const REQUESTS_MAX: usize = 3;
/// A request is slow after this time. It may wait for a stuck partition, and must not hold up later questions.
const SLOW_AFTER: Duration = Duration::from_millis(50);
const REQUESTS_WITH_SLOW_MAX: usize = 32;

/// One caller's part of a request.
pub trait Question: Sized + Send + 'static {
    type Answer: Send;
    /// Returns about the size that it adds to a request.
    fn bytes(&self) -> usize;
    /// Sends one request, and returns the answers in the order of the questions.
    fn send(
        peers: &Peers,
        broker: BrokerId,
        questions: Vec<Self>,
    ) -> impl Future<Output = Result<Vec<Self::Answer>, PeerError>> + Send;
}

type Queued<Q> = (Q, oneshot::Sender<<Q as Question>::Answer>);
/// A broker, and whether the queue is for retries. Those are likely to be slow again, so they travel apart.
type QueueKey = (BrokerId, bool);

pub struct Batcher<Q: Question> {
    peers: Arc<Peers>,
    queues: Mutex<BTreeMap<QueueKey, mpsc::Sender<Queued<Q>>>>,
}

impl<Q: Question> Batcher<Q> {
    pub fn new(peers: Arc<Peers>) -> Batcher<Q> {
        Batcher { peers, queues: Mutex::default() }
    }

    /// Returns the broker's answer; `None` if the request failed.
    pub async fn ask(&self, broker: BrokerId, is_retry: bool, question: Q) -> Option<Q::Answer> {
        let start = || {
            let (queue, queued) = mpsc::channel(QUEUED_MAX);
            tokio::spawn(send_queued(self.peers.clone(), broker, queued));
            queue
        };
        let queue = self.queues.lock().entry((broker, is_retry)).or_insert_with(start).clone();
        let (reply, answer) = oneshot::channel();
        queue.send((question, reply)).await.ok()?;
        answer.await.ok()
    }
}

async fn send_queued<Q: Question>(
    peers: Arc<Peers>,
    broker: BrokerId,
    mut queued: mpsc::Receiver<Queued<Q>>,
) -> Option<()> {
    let (recent, all) = (Arc::new(Semaphore::new(REQUESTS_MAX)), Arc::new(Semaphore::new(REQUESTS_WITH_SLOW_MAX)));
    loop {
        let among_all = all.clone().acquire_owned().await.ok()?;
        let among_recent = recent.clone().acquire_owned().await.ok()?;
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while batch.is_empty() || (bytes < REQUEST_BYTES && !queued.is_empty()) {
            let (question, reply) = queued.recv().await?;
            if !reply.is_closed() {
                bytes += question.bytes();
                batch.push((question, reply));
            }
        }
        let peers = peers.clone();
        tokio::spawn(async move {
            let mut request = std::pin::pin!(send_batch(&peers, broker, batch));
            if tokio::time::timeout(SLOW_AFTER, &mut request).await.is_err() {
                drop(among_recent);
                request.await;
            }
            drop(among_all);
        });
    }
}

async fn send_batch<Q: Question>(peers: &Peers, broker: BrokerId, batch: Vec<Queued<Q>>) {
    let (questions, replies): (Vec<_>, Vec<_>) = batch.into_iter().unzip();
    match Q::send(peers, broker, questions).await {
        Ok(answers) if answers.len() == replies.len() => {
            // A caller may have given up.
            replies.into_iter().zip(answers).for_each(|(reply, answer)| drop(reply.send(answer)));
        }
        Ok(_) => logging::debug!(%broker, "a broker did not answer every question; trying again"),
        Err(error) => logging::debug!(%broker, %error, "a request to another broker failed; trying again"),
    }
}
