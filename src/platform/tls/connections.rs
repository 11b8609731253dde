//! Bounds the connections of an HTTP port.
//!
//! A connection is pending until a call on it shows credentials. Pending connections have a deadline, and a new one
//! displaces the oldest. So idle connections without credentials cannot lock others out.

use super::stream::Peer;
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::oneshot;
use tonic::transport::server::Connected;

const PENDING_MAX: usize = 256;
const PENDING_PER_ADDRESS_MAX: usize = 64;
const PENDING_TIMEOUT: Duration = Duration::from_secs(30);

/// The connections of one port. Cheap to clone.
#[derive(Clone)]
pub struct Connections {
    /// `None` bounds nothing.
    open_max: Option<usize>,
    pending_max: usize,
    pending_timeout: Duration,
    table: Arc<Mutex<Table>>,
}

#[derive(Default)]
struct Table {
    last_id: u64,
    open: usize,
    /// A message confirms the connection. Dropping the sender closes it.
    pending: BTreeMap<u64, (IpAddr, oneshot::Sender<()>)>,
}

impl Connections {
    pub fn new(open_max: Option<usize>) -> Connections {
        Connections { open_max, pending_max: PENDING_MAX, pending_timeout: PENDING_TIMEOUT, table: Arc::default() }
    }

    /// Bounds only the pending connections, and lets them stay until they are displaced.
    pub fn with_pending_max(pending_max: usize) -> Connections {
        Connections { pending_max, pending_timeout: Duration::MAX, ..Connections::new(Some(usize::MAX)) }
    }

    pub fn open(&self) -> usize {
        self.table.lock().open
    }

    pub fn admit<S>(&self, peer: Peer, stream: S) -> io::Result<BoundedStream<S>> {
        let mut table = self.table.lock();
        table.last_id += 1;
        let id = table.last_id;
        let mut state = State::Confirmed;
        if let Some(open_max) = self.open_max {
            if table.open >= open_max {
                return Err(io::Error::other("the port has too many connections"));
            }
            let address = peer.address.ip();
            let mut same_address = table.pending.iter().rev().filter(|(_, (other, _))| *other == address);
            if let Some((&oldest, _)) = same_address.nth(PENDING_PER_ADDRESS_MAX - 1) {
                table.pending.remove(&oldest);
            } else if table.pending.len() >= self.pending_max {
                table.pending.pop_first();
            }
            let (confirm, confirmed) = oneshot::channel();
            table.pending.insert(id, (address, confirm));
            let outcome = tokio::time::timeout(self.pending_timeout, confirmed);
            state = State::Pending(outcome.map(|outcome| matches!(outcome, Ok(Ok(())))).boxed());
        }
        table.open += 1;
        Ok(BoundedStream { stream, state, info: ConnectionInfo { peer, id, table: self.table.clone() } })
    }
}

/// The connection of a request, as an extension of that request.
#[derive(Clone)]
pub struct ConnectionInfo {
    pub peer: Peer,
    id: u64,
    table: Arc<Mutex<Table>>,
}

impl ConnectionInfo {
    /// Lets the connection stay, because its caller is known.
    pub fn confirm(&self) {
        if let Some((_, confirm)) = self.table.lock().pending.remove(&self.id) {
            let _ = confirm.send(());
        }
    }
}

enum State {
    /// Resolves to whether the connection may stay.
    Pending(BoxFuture<'static, bool>),
    Confirmed,
    Closed,
}

/// A stream whose reads and writes fail once it has lost its place.
pub struct BoundedStream<S> {
    stream: S,
    state: State,
    info: ConnectionInfo,
}

impl<S: Unpin> BoundedStream<S> {
    fn usable(&mut self, context: &mut Context<'_>) -> io::Result<Pin<&mut S>> {
        if let State::Pending(outcome) = &mut self.state
            && let Poll::Ready(may_stay) = outcome.poll_unpin(context)
        {
            self.state = if may_stay { State::Confirmed } else { State::Closed };
        }
        match self.state {
            State::Closed => Err(io::Error::new(io::ErrorKind::TimedOut, "the caller showed no credentials")),
            State::Pending(_) | State::Confirmed => Ok(Pin::new(&mut self.stream)),
        }
    }
}

impl<S> BoundedStream<S> {
    pub fn info(&self) -> ConnectionInfo {
        self.info.clone()
    }
}

impl<S> Drop for BoundedStream<S> {
    fn drop(&mut self) {
        let mut table = self.info.table.lock();
        table.open -= 1;
        table.pending.remove(&self.info.id);
    }
}

impl<S> Connected for BoundedStream<S> {
    type ConnectInfo = ConnectionInfo;

    fn connect_info(&self) -> ConnectionInfo {
        self.info.clone()
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for BoundedStream<S> {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.get_mut().usable(context)?.poll_read(context, into)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for BoundedStream<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.get_mut().usable(context)?.poll_write(context, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().usable(context)?.poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().usable(context)?.poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONNECTIONS_MAX: usize = 1_024;
    use tokio::io::{AsyncWriteExt, sink};

    #[tokio::test]
    async fn new_connections_displace_pending_ones_of_their_own_address_first_and_never_confirmed_ones() {
        let connections = Connections::new(Some(CONNECTIONS_MAX));
        let open = |host: u8| {
            let peer = Peer { address: ([127, 0, 0, host], 1).into(), certificates: Arc::default() };
            connections.admit(peer, sink()).unwrap()
        };
        let (mut confirmed, mut oldest, mut elsewhere) = (open(1), open(1), open(2));
        confirmed.info.confirm();
        let _same: Vec<_> = (0..PENDING_MAX).map(|_| open(1)).collect();
        assert!(oldest.write_all(b"x").await.is_err());
        assert!(elsewhere.write_all(b"x").await.is_ok());
        let _others: Vec<_> = (0..=255).map(open).collect();
        assert!(elsewhere.write_all(b"x").await.is_err());
        assert!(confirmed.write_all(b"x").await.is_ok());
        assert_eq!(connections.table.lock().pending.len(), PENDING_MAX);
    }
}
