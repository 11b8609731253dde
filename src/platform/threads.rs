//! Work that waits for the disk on a thread that serves others.

use tokio::runtime::{Handle, RuntimeFlavor};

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
    use std::time::Duration;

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
        assert_eq!(tokio::task::spawn_blocking(|| blocking(|| 8)).await.unwrap(), 8);
    }
}
