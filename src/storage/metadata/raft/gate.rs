//! Lets one request at a time into the Raft core.
//!
//! The core takes requests from a long queue, and takes none while it writes to the disk. A caller that
//! gives up and asks again would leave every copy of its request in that queue. So requests wait here instead. A
//! request goes when its caller goes, and a newer request replaces the one that waits.

use super::types::Vote;
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::sync::{Mutex as AsyncMutex, oneshot};
use tonic::Status;

/// Requests of one kind replace each other while they wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Entries,
    Heartbeat,
}

/// Bound: one request inside, and one waiting request of each kind.
#[derive(Default)]
pub(crate) struct Gate {
    inside: Arc<AsyncMutex<()>>,
    waiting: Mutex<[Option<Waiting>; 2]>,
}

struct Waiting {
    vote: Vote,
    /// Dropped when a newer request takes the place. Closed when the request has entered, or its caller is gone.
    place: oneshot::Sender<()>,
}

impl Gate {
    /// Runs `work` once no other request is inside. The work then runs to its end, even if the caller gives up.
    pub(crate) async fn pass<T: Send + 'static>(
        &self,
        kind: Kind,
        vote: Vote,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, Status> {
        let inside = match self.inside.clone().try_lock_owned() {
            Ok(inside) => inside,
            Err(_) => {
                let replaced = self.wait(kind, vote)?;
                tokio::select! {
                    inside = self.inside.clone().lock_owned() => inside,
                    _ = replaced => return Err(busy()),
                }
            }
        };
        let work = tokio::spawn(async move {
            let result = work.await;
            drop(inside);
            result
        });
        work.await.map_err(|_| Status::unavailable("this node is stopping"))
    }

    /// Takes the place of an older request, unless that one is of a newer leader. The receiver resolves when the place
    /// is lost.
    fn wait(&self, kind: Kind, vote: Vote) -> Result<oneshot::Receiver<()>, Status> {
        let mut waiting = self.waiting.lock();
        let waiting = &mut waiting[kind as usize];
        if waiting.as_ref().is_some_and(|other| other.vote > vote && !other.place.is_closed()) {
            return Err(busy());
        }
        let (place, replaced) = oneshot::channel();
        *waiting = Some(Waiting { vote, place });
        Ok(replaced)
    }
}

/// The status is not "unavailable", because the connection is fine.
fn busy() -> Status {
    Status::aborted("this node is still writing an earlier request to its disk, and a newer one waits already")
}

#[cfg(test)]
mod tests {
    use super::super::types::RaftNodeId;
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Duration;

    fn vote(term: u64) -> Vote {
        Vote::new_committed(term, RaftNodeId::from(1))
    }

    /// A leader may give up and send the same entries again, for as long as the disk hangs.
    #[tokio::test]
    async fn callers_that_gave_up_leave_no_queue() {
        let (gate, begun) = (Gate::default(), Arc::new(AtomicUsize::new(0)));
        let (disk, hangs) = tokio::sync::watch::channel(true);
        for _ in 0..50 {
            let (begun, mut hangs) = (begun.clone(), hangs.clone());
            let core = async move {
                begun.fetch_add(1, Ordering::Relaxed);
                hangs.wait_for(|hangs| !hangs).await.map(drop).is_ok()
            };
            let asked = gate.pass(Kind::Entries, vote(1), core);
            tokio::time::timeout(Duration::from_millis(1), asked).await.expect_err("the disk hangs");
        }
        assert_eq!(begun.load(Ordering::Relaxed), 1, "the core holds one request");
        disk.send_replace(false);
        assert!(gate.pass(Kind::Entries, vote(1), async { true }).await.unwrap(), "the disk works again");
    }

    #[tokio::test]
    async fn the_newest_request_of_the_newest_leader_waits() {
        let gate = Arc::new(Gate::default());
        let (disk, hangs) = oneshot::channel::<()>();
        let ask = |kind, term, work: futures::future::BoxFuture<'static, u64>| {
            let gate = gate.clone();
            tokio::spawn(async move { gate.pass(kind, vote(term), work).await.map_err(|status| status.code()) })
        };
        let let_others_run = || async {
            for _ in 0..20 {
                tokio::task::yield_now().await;
            }
        };
        let inside = ask(Kind::Entries, 1, Box::pin(async { hangs.await.map_or(0, |()| 1) }));
        let_others_run().await;
        let replaced = ask(Kind::Entries, 1, Box::pin(async { 2 }));
        let_others_run().await;
        let newest = ask(Kind::Entries, 2, Box::pin(async { 3 }));
        let heartbeat = ask(Kind::Heartbeat, 2, Box::pin(async { 4 }));
        let_others_run().await;
        let deposed = ask(Kind::Entries, 1, Box::pin(async { 5 }));
        assert_eq!(replaced.await.unwrap(), Err(tonic::Code::Aborted));
        assert_eq!(deposed.await.unwrap(), Err(tonic::Code::Aborted));
        disk.send(()).unwrap();
        assert_eq!(inside.await.unwrap(), Ok(1));
        assert_eq!((newest.await.unwrap(), heartbeat.await.unwrap()), (Ok(3), Ok(4)));
    }
}
