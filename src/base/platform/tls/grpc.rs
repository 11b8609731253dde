//! Carries gRPC over [`Stream`]s. tonic's own TLS cannot change certificates, or share a port with plaintext.

use super::acceptor::Acceptor;
use super::connector::Connector;
use super::stream::{Peer, Stream};
use super::thread::HandshakeThread;
use crate::network::TcpListener;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;
use tokio::task::JoinSet;
use tonic::transport::server::Connected;
use tonic::transport::{Channel, Endpoint, Error, Uri};
use tower::util::BoxService;

/// Pause after a failed accept. Most likely no file descriptor is free, and other connections must close first.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(1);

/// Gives each request the extension [`Peer`].
impl Connected for Stream {
    type ConnectInfo = Peer;

    fn connect_info(&self) -> Peer {
        self.peer()
    }
}

/// Returns a channel that connects at its first use. The endpoint is `http://host:port`, also for TLS.
pub fn channel(endpoint: Endpoint, connector: &Connector, timeout: Duration) -> Channel {
    endpoint.connect_with_connector_lazy(dialler(connector, timeout))
}

/// Like [`channel`], but connects at once.
pub async fn connect(endpoint: Endpoint, connector: &Connector, timeout: Duration) -> Result<Channel, Error> {
    endpoint.connect_with_connector(dialler(connector, timeout)).await
}

/// Channels to the cluster ports of other nodes, by address. Callers forget a channel that has failed.
///
/// A channel resolves its host name at each connect, because a container's address changes. It must be made on the
/// runtime that is to drive its connection.
pub struct ChannelPool {
    connector: Connector,
    limits: ChannelLimits,
    channels: Mutex<BTreeMap<String, Channel>>,
}

#[derive(Clone, Copy)]
pub struct ChannelLimits {
    /// Time for a name look-up and the handshakes.
    pub connect_timeout: Duration,
    /// Time for the response to a keep-alive, which finds a peer that vanished without closing its connection.
    pub keep_alive_timeout: Duration,
    /// A pool with this many channels is emptied, which drops those of nodes that have left.
    pub channels_max: usize,
}

impl ChannelPool {
    pub fn new(connector: &Connector, limits: ChannelLimits) -> ChannelPool {
        ChannelPool { connector: connector.clone(), limits, channels: Mutex::default() }
    }

    pub fn get(&self, address: &str) -> Result<Channel, Error> {
        let mut channels = self.channels.lock();
        if let Some(pooled) = channels.get(address) {
            return Ok(pooled.clone());
        }
        let endpoint = Endpoint::from_shared(format!("http://{address}"))?
            .tcp_nodelay(true)
            .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
            .keep_alive_timeout(self.limits.keep_alive_timeout)
            .keep_alive_while_idle(true);
        let fresh = channel(endpoint, &self.connector, self.limits.connect_timeout);
        if channels.len() >= self.limits.channels_max {
            channels.clear();
        }
        channels.insert(address.to_string(), fresh.clone());
        Ok(fresh)
    }

    pub fn forget(&self, address: &str) {
        self.channels.lock().remove(address);
    }
}

/// The dialler applies the timeout itself. Only then does tonic report it as a failure to connect, which tells the
/// caller that the request was never sent.
fn dialler(connector: &Connector, timeout: Duration) -> BoxService<Uri, TokioIo<Stream>, io::Error> {
    let connector = connector.for_http2();
    BoxService::new(tower::service_fn(move |uri: Uri| {
        let (connector, mut address) =
            (connector.clone(), uri.authority().map(ToString::to_string).unwrap_or_default());
        if uri.port().is_none() && !connector.is_tls() {
            // The default port of HTTP, where a proxy may stand.
            address.push_str(":80");
        }
        async move { connector.dial(&address, timeout).await.map(TokioIo::new) }
    }))
}

/// Returns the connections of a port whose handshakes succeeded. Dropping the result closes the port.
pub fn incoming(
    listener: TcpListener,
    acceptor: Acceptor,
) -> io::Result<impl futures::Stream<Item = io::Result<Stream>> + Send + Unpin> {
    let thread = acceptor.is_tls().then(HandshakeThread::start).transpose()?;
    let port = Port { listener, acceptor, handshakes: JoinSet::new(), thread };
    Ok(Box::pin(futures::stream::unfold(port, |mut port| async move { Some((Ok(port.next().await), port)) })))
}

struct Port {
    listener: TcpListener,
    acceptor: Acceptor,
    handshakes: JoinSet<Option<Stream>>,
    thread: Option<HandshakeThread>,
}

impl Port {
    async fn next(&mut self) -> Stream {
        loop {
            // The connection that the last one has replaced gets the time to free its descriptor.
            tokio::task::yield_now().await;
            // The acceptor bounds only the handshakes that have begun. Those that wait for the thread count here.
            let has_room = self.handshakes.len() < 2 * self.acceptor.handshakes_max();
            let accepted = tokio::select! {
                accepted = self.listener.accept(), if has_room => accepted,
                Some(done) = self.handshakes.join_next() => match done {
                    Ok(Some(stream)) => return stream,
                    _ => continue,
                },
            };
            let Ok((socket, peer)) = accepted else {
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            };
            // This fails only if the peer has gone, which the first read shows.
            let _ = socket.set_nodelay(true);
            let Some(thread) = &self.thread else { return Stream::plain(socket, peer) };
            let acceptor = self.acceptor.clone();
            self.handshakes.spawn_on(async move { acceptor.accept(socket, peer).await }, thread.runtime.handle());
        }
    }
}
