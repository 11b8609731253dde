//! Sockets that are real or simulated, with the names and methods of tokio's. Only builds that can simulate use them.

#![allow(clippy::disallowed_methods, reason = "only platform may call them")]

use super::seam::{Listener, Socket, simulator};
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

pub enum TcpListener {
    Real(tokio::net::TcpListener),
    Simulated(Box<dyn Listener>),
}

pub enum TcpStream {
    Real(tokio::net::TcpStream),
    Simulated(Box<dyn Socket>),
}

impl TcpListener {
    pub(crate) async fn bind(address: &str) -> io::Result<TcpListener> {
        match simulator() {
            None => tokio::net::TcpListener::bind(address).await.map(Self::Real),
            Some(simulator) => simulator.listen(address.parse().map_err(io::Error::other)?).map(Self::Simulated),
        }
    }

    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        match self {
            Self::Real(listener) => listener.accept().await.map(|(stream, peer)| (TcpStream::Real(stream), peer)),
            Self::Simulated(listener) => {
                let socket = poll_fn(|context| listener.poll_accept(context)).await;
                let peer = socket.peer_address();
                Ok((TcpStream::Simulated(socket), peer))
            }
        }
    }

    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Self::Real(listener) => listener.local_addr(),
            Self::Simulated(listener) => Ok(listener.local_address()),
        }
    }
}

impl TcpStream {
    pub(crate) async fn connect(address: SocketAddr) -> io::Result<TcpStream> {
        match simulator() {
            None => tokio::net::TcpStream::connect(address).await.map(Self::Real),
            Some(simulator) => simulator.dial(address).await.map(Self::Simulated),
        }
    }

    pub fn set_nodelay(&self, is_on: bool) -> io::Result<()> {
        match self {
            Self::Real(stream) => stream.set_nodelay(is_on),
            Self::Simulated(_) => Ok(()),
        }
    }

    pub(crate) fn peer_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Self::Real(stream) => stream.peer_addr(),
            Self::Simulated(socket) => Ok(socket.peer_address()),
        }
    }

    pub(crate) async fn peek(&self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Real(stream) => stream.peek(buffer).await,
            Self::Simulated(socket) => poll_fn(|context| socket.poll_peek(context, buffer)).await,
        }
    }

    fn writer(&mut self) -> Pin<&mut (dyn AsyncWrite + Unpin)> {
        match self {
            Self::Real(stream) => Pin::new(stream),
            Self::Simulated(socket) => Pin::new(socket),
        }
    }
}

impl AsyncRead for TcpStream {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Real(stream) => Pin::new(stream).poll_read(context, into),
            Self::Simulated(socket) => Pin::new(socket).poll_read(context, into),
        }
    }
}

impl AsyncWrite for TcpStream {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.writer().poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.writer().poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.writer().poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.writer().poll_shutdown(context)
    }
}
