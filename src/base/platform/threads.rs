//! Work off the threads that serve requests, and waits for it.
//!
//! | work | call |
//! |---|---|
//! | a job that reads the disk or computes for long | [`spawn_blocking`], [`spawn_blocking_in`] |
//! | a rare wait for the disk in code that cannot await | [`blocking`] |
//! | a loop that lives as long as its owner | [`worker::start`], with an [`inbox`] for its orders |
//! | many syncs that a disk can merge | [`in_parallel`] |
//! | tasks that the node's load must not delay | [`runtime::SideRuntime`] |
//! | a wait for a worker, under a lock | [`Condition`] |
//! | a part that would cap a large machine if it existed once | [`lanes::count`] |

#![allow(clippy::disallowed_methods, reason = "only this module may call it")]

pub use self::condition::Condition;

use crate::simulated::{self, if_simulated};
use std::time::Duration;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::{AbortHandle, JoinHandle, JoinSet};

mod condition;
pub mod inbox;
pub mod lanes;
pub mod runtime;
pub mod worker;

/// Runs `job` on a thread that may block. The job runs to its end even if the handle is dropped.
pub fn spawn_blocking<T: Send + 'static>(job: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    if_simulated!(|simulator| tokio::spawn(simulated::seam::start_job(simulator, job)));
    tokio::task::spawn_blocking(job)
}

/// As [`spawn_blocking`], for a job whose result comes out of `jobs`.
pub fn spawn_blocking_in<T: Send + 'static>(
    jobs: &mut JoinSet<T>,
    job: impl FnOnce() -> T + Send + 'static,
) -> AbortHandle {
    if_simulated!(|simulator| jobs.spawn(simulated::seam::start_job(simulator, job)));
    jobs.spawn_blocking(job)
}

/// Runs `work` on `threads` threads at once, the caller's among them, and waits for all. Fewer threads may take part, so
/// the calls must share their work through a queue.
pub fn in_parallel(threads: usize, work: impl Fn() + Sync) {
    let threads = if simulated::is_running() { 1 } else { threads };
    std::thread::scope(|scope| {
        for _ in 1..threads {
            // If a thread cannot be started, the others do its share.
            let _ = std::thread::Builder::new().spawn_scoped(scope, &work);
        }
        work();
    });
}

/// Blocks a job until a task has ended. Returns `None`, and aborts the task, if that takes longer than `timeout`.
pub fn wait_for<T: Send + 'static>(task: JoinHandle<T>, timeout: Duration) -> Option<T> {
    if_simulated!(|_| {
        let abort = task.abort_handle();
        let ended = simulated::seam::block_on(task, Some(crate::clock::now() + timeout));
        abort.abort();
        ended?.ok()
    });
    let (abort, (sender, result)) = (task.abort_handle(), std::sync::mpsc::sync_channel(1));
    Handle::try_current().ok()?.spawn(async move { sender.send(task.await.ok()).is_ok() });
    let ended = blocking(|| result.recv_timeout(timeout));
    abort.abort();
    ended.ok().flatten()
}

/// Pauses a blocking job, for a rate limit or before another try.
pub fn sleep(pause: Duration) {
    if_simulated!(|simulator| simulator.block(Some(crate::clock::now() + pause), &mut |_| std::task::Poll::Pending));
    std::thread::sleep(pause);
}

/// Runs `work` on this thread, while another thread takes over the other tasks that this one serves. This is for rare
/// work that may wait for the disk: handing the tasks over costs some microseconds.
pub fn blocking<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        // This thread has no other task, or there is no other thread to take them over.
        _ => work(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::channel;

    #[test]
    fn other_tasks_of_the_thread_go_on() {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).build().unwrap();
        let (done, waits) = channel();
        let (answer, answered) = channel();
        runtime.spawn(async move {
            tokio::spawn(async move { done.send(()) });
            answer.send(blocking(|| waits.recv_timeout(Duration::from_secs(10))))
        });
        assert_eq!(answered.recv().unwrap(), Ok(()), "the only thread was blocked");
    }

    #[tokio::test]
    async fn it_also_runs_where_there_is_but_one_thread() {
        assert_eq!(blocking(|| 7), 7);
        assert_eq!(spawn_blocking(|| blocking(|| 8)).await.unwrap(), 8);
    }
}
