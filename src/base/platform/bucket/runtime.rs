//! The client's threads. Signatures, checksums and TLS of large objects would delay the threads that serve clients.

use std::io;
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;

const THREADS: usize = 2;
/// Threads that wait for the files of a directory bucket, or for name lookups.
const BLOCKING_THREADS_MAX: usize = 32;

/// Without a runtime of its own, the default, tasks run on the caller's.
#[derive(Default)]
pub(super) struct ClientRuntime(Option<Runtime>);

impl ClientRuntime {
    #[allow(clippy::disallowed_methods, reason = "only platform may start threads")]
    pub(crate) fn start() -> io::Result<ClientRuntime> {
        let mut builder = Builder::new_multi_thread();
        builder.worker_threads(THREADS).max_blocking_threads(BLOCKING_THREADS_MAX).thread_name("store");
        Ok(ClientRuntime(Some(builder.enable_all().build()?)))
    }

    pub(crate) fn spawn<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
        match &self.0 {
            Some(runtime) => runtime.spawn(work),
            None => tokio::spawn(work),
        }
    }

    /// Runs `work` and waits for it. Dropping the future cancels the work. Returns `None` while the node stops.
    pub(crate) async fn run<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> Option<T> {
        let mut task = AbortOnDrop(self.spawn(work));
        (&mut task.0).await.ok()
    }
}

impl Drop for ClientRuntime {
    fn drop(&mut self) {
        // A plain drop would wait for the threads, which an async task must not do.
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

struct AbortOnDrop<T>(JoinHandle<T>);

impl<T> Drop for AbortOnDrop<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}
