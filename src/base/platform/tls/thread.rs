//! Keeps the handshakes of a port off the serving threads, so that a flood of them delays neither records nor Raft.

use super::acceptor::Acceptor;
use super::error::HandshakeError;
use super::stream::Stream;
use crate::network::TcpStream;
use crate::threads::runtime::SideRuntime;
use std::io;
use std::net::SocketAddr;
use tokio::task::JoinSet;

/// A thread that runs until this is dropped. The sockets stay with the runtime that accepted them.
pub struct HandshakeThread {
    pub(super) runtime: SideRuntime,
}

impl HandshakeThread {
    pub fn start() -> io::Result<HandshakeThread> {
        Ok(HandshakeThread { runtime: SideRuntime::start("tls-handshakes")? })
    }

    /// Runs [`Acceptor::try_accept`] on this thread. Returns `None` if the thread has ended.
    pub async fn accept(
        &self,
        acceptor: Acceptor,
        socket: TcpStream,
        peer: SocketAddr,
    ) -> Option<Result<Stream, HandshakeError>> {
        // The set ends the handshake and closes its socket if the caller stops waiting.
        let mut task = JoinSet::new();
        task.spawn_on(async move { acceptor.try_accept(socket, peer).await }, self.runtime.handle());
        task.join_next().await?.ok()
    }
}
