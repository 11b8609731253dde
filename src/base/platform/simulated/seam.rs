//! The traits that a simulator implements. Each call is made for the simulated process that is running.

use crate::disk::system::FileSystem;
use futures::future::BoxFuture;
use object_store::ObjectStore;
use std::any::Any;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Instant;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::runtime::Handle;

static SIMULATOR: OnceLock<&'static dyn Simulator> = OnceLock::new();

/// Makes this process a simulation, for the rest of its life.
pub fn install(simulator: &'static dyn Simulator) {
    assert!(SIMULATOR.set(simulator).is_ok(), "a process runs one simulation");
}

pub(crate) fn simulator() -> Option<&'static dyn Simulator> {
    SIMULATOR.get().copied()
}

/// Blocks a simulated thread until `work` has ended. Returns `None` if the deadline comes first.
pub(crate) fn block_on<T>(work: impl Future<Output = T>, deadline: Option<Instant>) -> Option<T> {
    let (mut work, mut result) = (std::pin::pin!(work), None);
    simulator()?.block(deadline, &mut |context| work.as_mut().poll(context).map(|ended| result = Some(ended)));
    result
}

/// Starts a job on a simulated thread. Its result comes once its disk operations have taken their time.
pub(crate) fn start_job<T: Send + 'static>(
    simulator: &'static dyn Simulator,
    job: impl FnOnce() -> T + Send + 'static,
) -> BoxFuture<'static, T> {
    let (sender, result) = tokio::sync::oneshot::channel();
    let body = move || {
        let outcome = job();
        simulator.let_others_run();
        let _ = sender.send(outcome);
    };
    simulator.spawn_thread("job", Box::new(body));
    Box::pin(async move { result.await.expect("a job ends only with its result or its process") })
}

pub trait Simulator: Sync {
    fn file_system(&self) -> &'static dyn FileSystem;
    fn listen(&self, address: SocketAddr) -> io::Result<Box<dyn Listener>>;
    fn dial(&self, address: SocketAddr) -> BoxFuture<'static, io::Result<Box<dyn Socket>>>;
    /// Returns the objects below a URL.
    fn bucket(&self, url: &str) -> Arc<dyn ObjectStore>;

    /// Starts a thread, and returns its number. It has the caller's runtime as its current one.
    fn spawn_thread(&self, name: &str, body: Box<dyn FnOnce() + Send>) -> usize;
    /// Returns the number of the running thread, or `None` in a task.
    fn thread_number(&self) -> Option<usize>;
    /// Blocks the thread until `poll` is ready, or the deadline has come.
    fn block(&self, deadline: Option<Instant>, poll: &mut dyn FnMut(&mut Context<'_>) -> Poll<()>);
    fn let_others_run(&self);
    /// Starts a further runtime, which ends when `life` resolves.
    fn start_runtime(&self, life: BoxFuture<'static, ()>) -> Handle;

    /// Returns a number that differs from those of all other processes, also of earlier ones on the same machine.
    fn process_number(&self) -> usize;
    /// Sends SIGTERM to the process.
    fn request_stop(&self);

    /// Returns the name of the deliberate bug that the nodes have.
    fn bug(&self) -> Option<&'static str>;
    fn limit(&self, name: &'static str) -> Option<u64>;
    fn reached(&self, branch: &'static str);
    fn observe(&self, subject: &dyn Any, change: &dyn Any);
}

pub trait Listener: Send + Sync {
    fn poll_accept(&self, context: &mut Context<'_>) -> Poll<Box<dyn Socket>>;
    fn local_address(&self) -> SocketAddr;
}

pub trait Socket: AsyncRead + AsyncWrite + Unpin + Send + Sync {
    /// Copies received bytes, and leaves them to be read.
    fn poll_peek(&self, context: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>>;
    fn peer_address(&self) -> SocketAddr;
}
