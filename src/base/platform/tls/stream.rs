//! One connection, with or without TLS.

use super::error::explain_io;
use super::read_ahead::ReadAhead;
use crate::network::{self, TcpStream};
use rustls::pki_types::CertificateDer;
use std::fmt;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::TlsStream;

/// Encrypted bytes that one system call writes at most, and that may wait for a slow peer.
const UNSENT_BYTES_MAX: usize = 256 << 10;

/// A connection after its handshake. Writers must flush, because TLS keeps bytes that the socket did not take.
pub struct Stream {
    transport: Transport,
    peer: Peer,
    recheck: Option<Recheck>,
}

enum Transport {
    Plain(TcpStream),
    Tls(Box<Encrypted>),
}

/// The other end of a connection.
#[derive(Clone, Debug)]
pub struct Peer {
    pub address: SocketAddr,
    /// The verified certificate, and then the others that the peer sent. Empty if the peer showed none.
    pub certificates: Arc<[CertificateDer<'static>]>,
}

/// A further condition for peers whose certificate a trusted CA has signed. The error is the reason for a refusal.
pub type PeerCheck = Arc<dyn Fn(&Peer) -> Result<(), String> + Send + Sync>;

/// Repeats a check of an open connection's peer after the TLS files have changed.
#[derive(Clone)]
pub struct Recheck {
    /// Rises after each change of the files.
    reloads: Arc<AtomicU64>,
    /// The value of `reloads` before the last check that passed.
    checked_at: u64,
    check: PeerCheck,
}

impl Recheck {
    pub fn new(reloads: Arc<AtomicU64>, check: PeerCheck) -> Recheck {
        Recheck { reloads, checked_at: 0, check }
    }

    fn run(&mut self, peer: &Peer) -> io::Result<()> {
        let reloads = self.reloads.load(Ordering::Acquire);
        if reloads != self.checked_at {
            (self.check)(peer).map_err(|reason| io::Error::new(io::ErrorKind::PermissionDenied, reason))?;
            self.checked_at = reloads;
        }
        Ok(())
    }
}

impl Stream {
    pub(super) fn plain(socket: TcpStream, address: SocketAddr) -> Stream {
        Stream {
            transport: Transport::Plain(socket),
            peer: Peer { address, certificates: Arc::default() },
            recheck: None,
        }
    }

    pub(super) fn encrypted(tls: TlsStream<ReadAhead>, address: SocketAddr, recheck: Option<Recheck>) -> Stream {
        let peer = Peer { address, certificates: tls.get_ref().1.peer_certificates().unwrap_or_default().into() };
        let mut new = Stream { transport: Transport::Tls(Box::new(Encrypted { tls, failure: None })), peer, recheck };
        new.limit_buffers(UNSENT_BYTES_MAX);
        new
    }

    /// Bounds the encrypted bytes that wait in this process, in each direction.
    pub fn limit_buffers(&mut self, bytes: usize) {
        let Transport::Tls(encrypted) = &mut self.transport else { return };
        encrypted.tls.get_mut().0.enable(bytes);
        match &mut encrypted.tls {
            TlsStream::Client(tls) => tls.get_mut().1.set_buffer_limit(Some(bytes)),
            TlsStream::Server(tls) => tls.get_mut().1.set_buffer_limit(Some(bytes)),
        }
    }

    /// Closes the connection, and frees the kernel's buffers at once.
    pub fn reset(self) {
        network::discard_unsent(match &self.transport {
            Transport::Plain(socket) => socket,
            Transport::Tls(encrypted) => &encrypted.tls.get_ref().0.socket,
        });
    }

    pub fn peer(&self) -> Peer {
        self.peer.clone()
    }

    fn writer(&mut self) -> Pin<&mut (dyn AsyncWrite + Unpin)> {
        match &mut self.transport {
            Transport::Plain(socket) => Pin::new(socket),
            Transport::Tls(encrypted) => Pin::new(&mut encrypted.tls),
        }
    }
}

impl fmt::Debug for Stream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Stream").field("peer", &self.peer.address).finish_non_exhaustive()
    }
}

impl AsyncRead for Stream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if let Stream { recheck: Some(recheck), peer, .. } = &mut *self {
            recheck.run(peer)?;
        }
        match &mut self.transport {
            Transport::Plain(socket) => Pin::new(socket).poll_read(cx, into),
            Transport::Tls(encrypted) => encrypted.poll_read(cx, into),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.writer().poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.writer().poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.writer().poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.writer().poll_shutdown(cx)
    }
}

struct Encrypted {
    tls: TlsStream<ReadAhead>,
    /// An error that is reported once the reader has the bytes before it.
    failure: Option<io::Error>,
}

impl Encrypted {
    /// Decrypts as many records as have arrived and fit.
    fn poll_read(&mut self, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let room = into.remaining();
        while self.failure.is_none() && into.remaining() > 0 {
            let before = into.remaining();
            match Pin::new(&mut self.tls).poll_read(cx, into) {
                Poll::Pending if before == room => return Poll::Pending,
                Poll::Ready(Ok(())) if into.remaining() < before => {}
                Poll::Ready(Err(error)) if error.kind() != io::ErrorKind::UnexpectedEof => self.failure = Some(error),
                // Many clients close without TLS's goodbye. Frames have lengths, so a cut inside one is still noticed.
                _ => break,
            }
        }
        match self.failure.take_if(|_| into.remaining() == room) {
            Some(error) => Poll::Ready(Err(io::Error::new(error.kind(), explain_io(&error)))),
            None => Poll::Ready(Ok(())),
        }
    }
}

impl Drop for Encrypted {
    /// Sends `close_notify` if the socket takes it at once. Without it OpenSSL reports a closed connection as an error.
    fn drop(&mut self) {
        let _ = Pin::new(&mut self.tls).poll_shutdown(&mut Context::from_waker(Waker::noop()));
    }
}
