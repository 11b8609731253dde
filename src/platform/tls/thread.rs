//! Keeps the handshakes of a port off the serving threads, so that a flood of them delays neither records nor Raft.

use super::acceptor::Acceptor;
use super::error::HandshakeError;
use super::stream::Stream;
use crate::platform::network::TcpStream;
use std::io;
use std::net::SocketAddr;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

/// A thread that runs until this is dropped. The sockets stay with the runtime that accepted them.
pub struct HandshakeThread {
    pub(super) runtime: Handle,
    _running: oneshot::Sender<()>,
}

impl HandshakeThread {
    pub fn start() -> io::Result<HandshakeThread> {
        let runtime = Builder::new_current_thread().enable_time().build()?;
        let (running, dropped) = oneshot::channel();
        let thread = HandshakeThread { runtime: runtime.handle().clone(), _running: running };
        std::thread::Builder::new().name("tls-handshakes".into()).spawn(move || runtime.block_on(dropped))?;
        Ok(thread)
    }

    /// Runs [`Acceptor::try_accept`] on this thread. Returns `None` if the thread has ended.
    pub async fn accept(
        &self,
        acceptor: Acceptor,
        socket: TcpStream,
        peer: SocketAddr,
    ) -> Option<Result<Stream, HandshakeError>> {
        self.runtime.spawn(async move { acceptor.try_accept(socket, peer).await }).await.ok()
    }
}
