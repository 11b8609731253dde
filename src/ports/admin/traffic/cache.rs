//! Shares one computation between all callers that want the same result at about the same time.

use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use highwater_platform::clock;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;
use tonic::Status;

/// Results for different keys. The oldest one makes room.
const ENTRIES_MAX: usize = 16;
/// A computation outlives its caller, so the limits of connections and calls do not bound their number.
const RUNNING_MAX: usize = 128;

pub(crate) struct Cache<K, V> {
    entries: Mutex<VecDeque<Entry<K, V>>>,
    running: Arc<Semaphore>,
}

struct Entry<K, V> {
    key: K,
    /// Empty while the computation runs.
    done_at: Arc<OnceLock<Instant>>,
    /// `None` if the node stopped during the computation.
    result: Shared<BoxFuture<'static, Option<Arc<V>>>>,
}

impl<K, V> Default for Cache<K, V> {
    fn default() -> Self {
        Cache { entries: Mutex::default(), running: Arc::new(Semaphore::new(RUNNING_MAX)) }
    }
}

impl<K: PartialEq, V: Send + Sync + 'static> Cache<K, V> {
    /// Returns the result for `key` if it is being computed or is younger than `fresh`. Otherwise runs `compute`, which
    /// goes on if its caller gives up: the next caller then finds the result of a slow computation.
    pub(crate) async fn get(
        &self,
        key: K,
        fresh: Duration,
        compute: impl Future<Output = Option<V>> + Send + 'static,
    ) -> Result<Arc<V>, Status> {
        let result = {
            let (mut entries, now) = (self.entries.lock(), clock::now());
            entries.retain(|entry| entry.done_at.get().is_none_or(|at| now.saturating_duration_since(*at) < fresh));
            match entries.iter().find(|entry| entry.key == key) {
                Some(entry) => entry.result.clone(),
                None => {
                    let busy = |_| Status::unavailable("this node gathers too many lists at once; try again");
                    let turn = self.running.clone().try_acquire_owned().map_err(busy)?;
                    if entries.len() == ENTRIES_MAX {
                        entries.pop_front();
                    }
                    let done_at = Arc::new(OnceLock::new());
                    let done = done_at.clone();
                    let task = tokio::spawn(async move {
                        let value = compute.await;
                        drop(turn);
                        done.get_or_init(clock::now);
                        value.map(Arc::new)
                    });
                    let result = task.map(|joined| joined.ok().flatten()).boxed().shared();
                    entries.push_back(Entry { key, done_at, result: result.clone() });
                    result
                }
            }
        };
        result.await.ok_or_else(stopping)
    }
}

pub(crate) fn stopping() -> Status {
    Status::unavailable("this node is stopping; ask another one")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn callers_share_a_computation_until_its_result_is_old() {
        let (cache, hour) = (Cache::default(), Duration::from_secs(3_600));
        let (open, gate) = tokio::sync::oneshot::channel();
        let (first, second, _) = tokio::join!(
            biased;
            cache.get("a", Duration::ZERO, async { gate.await.ok() }),
            cache.get("a", Duration::ZERO, async { Some(2) }),
            async { open.send(1) },
        );
        assert_eq!((*first.unwrap(), *second.unwrap()), (1, 1));
        assert_eq!(*cache.get("a", hour, async { Some(3) }).await.unwrap(), 1);
        assert_eq!(*cache.get("b", hour, async { Some(4) }).await.unwrap(), 4);
        assert_eq!(*cache.get("a", Duration::ZERO, async { Some(5) }).await.unwrap(), 5);
    }
}
