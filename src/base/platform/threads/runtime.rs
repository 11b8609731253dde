//! A runtime with one thread beside the node's own, for tasks that must not wait behind its load, or add to it.

use crate::simulated::if_simulated;
use std::future::Future;
use std::io;
use std::thread;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

/// Runs until it is stopped or dropped.
pub struct SideRuntime {
    handle: Handle,
    stop: oneshot::Sender<()>,
    /// A simulated runtime has no thread.
    thread: Option<thread::JoinHandle<()>>,
}

impl SideRuntime {
    pub fn start(name: &str) -> io::Result<SideRuntime> {
        let (stop, stopped) = oneshot::channel();
        if_simulated!(|simulator| {
            let handle = simulator.start_runtime(Box::pin(async { stopped.await.unwrap_or_default() }));
            Ok(SideRuntime { handle, stop, thread: None })
        });
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let thread = thread::Builder::new().name(name.to_string()).spawn(move || {
            // Ends on request, or when the owner is dropped. Tasks that still run are dropped with the runtime.
            let _ = runtime.block_on(stopped);
            runtime.shutdown_background();
        })?;
        Ok(SideRuntime { handle, stop, thread: Some(thread) })
    }

    pub fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Runs `work` on this runtime and waits for its result; `None` if the runtime stopped first.
    pub async fn run<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> Option<T> {
        self.handle.spawn(work).await.ok()
    }

    pub async fn stop(self) {
        let _ = self.stop.send(());
        match self.thread {
            Some(thread) => drop(tokio::task::spawn_blocking(move || thread.join()).await),
            // The task ends only when its runtime drops it.
            None => drop(self.handle.spawn(std::future::pending::<()>()).await),
        }
    }
}
