//! The server's side of a handshake.

use super::error::HandshakeError;
use super::pending::{HANDSHAKES_MAX, PendingHandshakes};
use super::read_ahead::ReadAhead;
use super::stream::{PeerCheck, Recheck, Stream};
use crate::log_limit::LogLimit;
use crate::network::{self, TcpStream};
use rustls::ServerConfig;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_rustls::TlsAcceptor;

/// The first byte of every TLS handshake. HTTP/2 begins with a letter, and a Kafka frame of a node with 0 or 1.
const HANDSHAKE_RECORD: u8 = 0x16;
/// How long a refused peer has to read the TLS alert. Closing a socket with unread bytes would reset the connection.
const LINGER: Duration = Duration::from_millis(250);

/// Turns the accepted sockets of one port into streams. The default uses no TLS. Cheap to clone.
#[derive(Clone, Default)]
pub struct Acceptor {
    port: Option<Arc<TlsPort>>,
    handshakes_max: Option<usize>,
    report: Option<FailureReport>,
}

/// Takes a failed handshake, and the address of its peer.
pub type FailureReport = Arc<dyn Fn(SocketAddr, &HandshakeError) + Send + Sync>;

pub struct AcceptorSettings {
    pub listener: String,
    /// Returns the config with the present certificates.
    pub config: Box<dyn Fn() -> Arc<ServerConfig> + Send + Sync>,
    pub check: Option<PeerCheck>,
    pub recheck: Option<Recheck>,
    pub plaintext: Plaintext,
    pub handshake_timeout: Duration,
    /// Counts the refused connections.
    pub failures: Arc<AtomicU64>,
}

/// The treatment of peers without TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Plaintext {
    Served,
    Refused { advice: &'static str },
}

struct TlsPort {
    settings: AcceptorSettings,
    pending: PendingHandshakes,
    log_limit: LogLimit,
}

impl Acceptor {
    pub fn tls(settings: AcceptorSettings) -> Acceptor {
        let port = TlsPort { settings, pending: PendingHandshakes::default(), log_limit: LogLimit::default() };
        Acceptor { port: Some(Arc::new(port)), ..Acceptor::default() }
    }

    /// Passes failed handshakes to `report`, instead of logging them.
    pub fn with_report(self, report: FailureReport) -> Acceptor {
        Acceptor { report: Some(report), ..self }
    }

    /// Sets the number of unfinished handshakes above which a new one displaces an old one.
    pub fn with_handshakes_max(self, count: usize) -> Acceptor {
        Acceptor { handshakes_max: Some(count), ..self }
    }

    pub(super) fn handshakes_max(&self) -> usize {
        self.handshakes_max.unwrap_or(HANDSHAKES_MAX)
    }

    pub fn is_tls(&self) -> bool {
        self.port.is_some()
    }

    /// Performs the handshake, or logs and counts its failure. This waits for the peer, so it needs a task of its own.
    pub async fn accept(&self, socket: TcpStream, peer: SocketAddr) -> Option<Stream> {
        self.try_accept(socket, peer).await.ok()
    }

    /// As [`Acceptor::accept`], and also returns the reason of a failure.
    pub(crate) async fn try_accept(&self, socket: TcpStream, peer: SocketAddr) -> Result<Stream, HandshakeError> {
        let Some(port) = &self.port else { return Ok(Stream::plain(socket, peer)) };
        let mut permit = port.pending.admit(peer.ip(), self.handshakes_max());
        let result = tokio::select! {
            // Boxed, so that the connection's task does not keep the memory of its handshake.
            result = Box::pin(port.handshake(socket, peer)) => result,
            _ = &mut permit.revoked => Err(HandshakeError::Crowded),
        };
        result.inspect_err(|error| port.report(peer, error, self.report.as_ref()))
    }
}

impl TlsPort {
    async fn handshake(&self, socket: TcpStream, peer: SocketAddr) -> Result<Stream, HandshakeError> {
        let settings = &self.settings;
        let deadline = Instant::now() + settings.handshake_timeout;
        let mut first = [0];
        match (timeout_at(deadline, socket.peek(&mut first)).await, settings.plaintext) {
            (Ok(Ok(1)), _) if first == [HANDSHAKE_RECORD] => {}
            // A node without TLS watches its leader over a connection on which it never sends anything.
            (Ok(Ok(1)) | Err(_), Plaintext::Served) => return Ok(Stream::plain(socket, peer)),
            (Ok(Ok(1)), Plaintext::Refused { advice }) => {
                return Err(HandshakeError::Plaintext(advice));
            }
            _ => return Err(HandshakeError::Silent),
        }
        let accepting = TlsAcceptor::from((settings.config)()).accept(ReadAhead::new(socket)).into_fallible();
        let stream = match timeout_at(deadline, accepting).await {
            Ok(Ok(tls)) => Stream::encrypted(tls.into(), peer, settings.recheck.clone()),
            Ok(Err((error, socket))) => {
                linger(socket).await;
                return Err(HandshakeError::Failed(error));
            }
            Err(_) => return Err(HandshakeError::Slow(settings.handshake_timeout)),
        };
        if let Some(check) = &settings.check {
            check(&stream.peer()).map_err(HandshakeError::Refused)?;
        }
        Ok(stream)
    }

    fn report(&self, peer: SocketAddr, reason: &HandshakeError, report: Option<&FailureReport>) {
        if matches!(reason, HandshakeError::Silent) {
            return;
        }
        self.settings.failures.fetch_add(1, Ordering::Relaxed);
        if let Some(report) = report {
            report(peer, reason);
        } else if let Some(left_out) = self.log_limit.admit() {
            logging::warn!(listener = self.settings.listener, %peer, %reason, left_out, "a TLS handshake failed");
        }
    }
}

async fn linger(mut socket: ReadAhead) {
    let _ = socket.shutdown().await;
    let _ = timeout(LINGER, network::closed(&mut socket)).await;
}
