//! Bounds the connections of an HTTP port.
//!
//! A connection is pending until a call on it shows credentials. Pending connections have a deadline, and a new one
//! displaces the oldest. So idle connections without credentials cannot lock others out. On a full port a new
//! connection replaces an idle one, so a client that leaks connections cannot either.

use super::stream::Peer;
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::cmp::Reverse;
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
/// The time in which a connection must authenticate. Anonymous viewers of a protected admin port must then connect
/// again.
const PENDING_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy)]
pub struct ConnectionLimits {
    pub open_max: usize,
    /// Whether new connections are pending.
    pub needs_credentials: bool,
    /// Whether a full port refuses a new connection, instead of closing an old one.
    pub refuses: bool,
}

/// The connections of one port. Cheap to clone.
#[derive(Clone)]
pub struct Connections {
    limits: ConnectionLimits,
    pending_max: usize,
    pending_timeout: Duration,
    table: Arc<Mutex<Table>>,
}

#[derive(Default)]
struct Table {
    /// Rises with each connection and each call.
    last_event: u64,
    open: BTreeMap<u64, OpenConnection>,
    pending: BTreeMap<u64, IpAddr>,
}

struct OpenConnection {
    address: IpAddr,
    last_event: u64,
    /// Each call under way has a clone.
    calls: Arc<()>,
    /// Dropping this closes the connection.
    _stays: oneshot::Sender<()>,
}

impl Connections {
    pub fn new(limits: ConnectionLimits) -> Connections {
        Connections { limits, pending_max: PENDING_MAX, pending_timeout: PENDING_TIMEOUT, table: Arc::default() }
    }

    /// Bounds only the pending connections, and lets them stay until they are displaced.
    pub fn with_pending_max(pending_max: usize) -> Connections {
        let limits = ConnectionLimits { open_max: usize::MAX, needs_credentials: true, refuses: false };
        Connections { pending_max, pending_timeout: Duration::MAX, ..Connections::new(limits) }
    }

    pub fn open(&self) -> usize {
        self.table.lock().open.len()
    }

    pub fn admit<S>(&self, peer: Peer, stream: S) -> io::Result<BoundedStream<S>> {
        let (mut table, address) = (self.table.lock(), peer.address.ip());
        let is_full = table.open.len() >= self.limits.open_max;
        if is_full && self.limits.refuses {
            return Err(io::Error::other("the port has too many connections"));
        }
        let same_address =
            table.pending.iter().rev().filter(|(_, other)| **other == address).nth(PENDING_PER_ADDRESS_MAX - 1);
        let oldest = table.pending.first_key_value().filter(|_| table.pending.len() >= self.pending_max);
        let displaced = same_address.or(oldest).map(|(id, _)| *id);
        if let Some(id) = displaced.or_else(|| is_full.then(|| table.least_needed()).flatten()) {
            table.close(id);
        }
        table.last_event += 1;
        let (id, (stays, mut closed), shared) = (table.last_event, oneshot::channel(), self.table.clone());
        table.open.insert(id, OpenConnection { address, last_event: id, calls: Arc::default(), _stays: stays });
        if self.limits.needs_credentials {
            table.pending.insert(id, address);
        }
        let pending_timeout = self.pending_timeout;
        let end = async move {
            let is_open = tokio::time::timeout(pending_timeout, &mut closed).await.is_err();
            if is_open && !shared.lock().pending.contains_key(&id) {
                let _dropped = closed.await;
            }
        };
        let info = ConnectionInfo { peer, id, table: self.table.clone(), _call: None };
        Ok(BoundedStream { stream, end: Some(end.boxed()), info, _memory: Box::new(()) })
    }
}

impl Table {
    /// Chooses a connection of the address that has most, an idle one if possible. Pending connections go first, but a
    /// few are spared, because every new caller begins as one.
    fn least_needed(&self) -> Option<u64> {
        let only_pending = self.pending.len() > self.open.len() / 8;
        let candidates = || self.open.iter().filter(|(id, _)| !only_pending || self.pending.contains_key(*id));
        let mut counts = BTreeMap::<IpAddr, usize>::new();
        candidates().for_each(|(_, one)| *counts.entry(one.address).or_default() += 1);
        // The newest connections have had no time for a call yet.
        let newest = self.open.keys().nth_back(self.open.len() / 8)?;
        let rank = |(id, one): &(&u64, &OpenConnection)| {
            (Reverse(counts[&one.address]), *id > newest, Arc::strong_count(&one.calls) > 1, one.last_event)
        };
        candidates().min_by_key(rank).map(|(id, _)| *id)
    }

    fn close(&mut self, id: u64) {
        self.open.remove(&id);
        self.pending.remove(&id);
    }
}

/// The connection of a request, as an extension of that request.
#[derive(Clone)]
pub struct ConnectionInfo {
    pub peer: Peer,
    id: u64,
    table: Arc<Mutex<Table>>,
    _call: Option<Arc<()>>,
}

impl ConnectionInfo {
    /// Lets the connection stay, because its caller is known.
    pub fn confirm(&self) {
        self.table.lock().pending.remove(&self.id);
    }

    /// Notes a call. The connection is busy as long as the result lives.
    pub fn for_call(&self) -> ConnectionInfo {
        let Table { last_event, open, .. } = &mut *self.table.lock();
        *last_event += 1;
        let call = open.get_mut(&self.id).map(|own| {
            own.last_event = *last_event;
            own.calls.clone()
        });
        ConnectionInfo { _call: call, ..self.clone() }
    }

    /// Returns a function that closes the connection.
    pub fn closer(&self) -> impl FnOnce() + Send + use<> {
        let (table, id) = (self.table.clone(), self.id);
        move || table.lock().close(id)
    }
}

/// A stream whose reads and writes fail once it has lost its place.
pub struct BoundedStream<S> {
    stream: S,
    /// Resolves when the connection loses its place. `None` afterwards.
    end: Option<BoxFuture<'static, ()>>,
    info: ConnectionInfo,
    _memory: Box<dyn Send>,
}

impl<S: Unpin> BoundedStream<S> {
    fn usable(&mut self, context: &mut Context<'_>) -> io::Result<Pin<&mut S>> {
        self.end.take_if(|end| end.poll_unpin(context).is_ready());
        match self.end {
            None => Err(io::Error::new(io::ErrorKind::TimedOut, "the connection has lost its place")),
            Some(_) => Ok(Pin::new(&mut self.stream)),
        }
    }
}

impl<S> BoundedStream<S> {
    /// Keeps the lease of the connection's memory until it is closed.
    pub fn holding(mut self, memory: impl Send + 'static) -> Self {
        self._memory = Box::new(memory);
        self
    }

    pub fn info(&self) -> ConnectionInfo {
        self.info.clone()
    }
}

impl<S> Drop for BoundedStream<S> {
    fn drop(&mut self) {
        self.info.table.lock().close(self.info.id);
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

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.get_mut().usable(context)?.poll_write_vectored(context, slices)
    }

    /// Otherwise hyper copies each response into a buffer that the connection keeps.
    fn is_write_vectored(&self) -> bool {
        true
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

    use tokio::io::{AsyncWriteExt, sink};

    #[tokio::test]
    async fn new_connections_displace_pending_ones_of_their_own_address_first_and_never_confirmed_ones() {
        let connections =
            Connections::new(ConnectionLimits { open_max: 1_024, needs_credentials: true, refuses: false });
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

    #[tokio::test]
    async fn a_leaking_client_loses_only_its_own_idle_connections() {
        let connections = Connections::new(ConnectionLimits { open_max: 16, needs_credentials: false, refuses: false });
        let open = |host: u8| {
            let peer = Peer { address: ([127, 0, 0, host], 1).into(), certificates: Arc::default() };
            connections.admit(peer, sink()).unwrap()
        };
        let (mut elsewhere, mut busy) = (open(2), open(1));
        let _call = busy.info.for_call();
        let mut leaked: Vec<_> = (0..100).map(|_| open(1)).collect();
        assert_eq!(connections.open(), 16);
        assert!(leaked[0].write_all(b"x").await.is_err());
        assert!(elsewhere.write_all(b"x").await.is_ok() && busy.write_all(b"x").await.is_ok());
    }
}
