//! Sockets: listening and dialling.

#[cfg(debug_assertions)]
pub use crate::simulated::sockets::{TcpListener, TcpStream};
#[cfg(not(debug_assertions))]
pub use tokio::net::{TcpListener, TcpStream};

use super::os::{Os, OsCalls};
use super::simulated::if_simulated;
use super::{clock, told_addresses};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt};

/// Connections that may wait to be accepted. The kernel ignores further ones, and their clients wait for seconds.
const BACKLOG: i32 = 1_024;

/// Binds `address` ("host:port").
#[allow(clippy::disallowed_methods, reason = "only this module may call it")]
pub async fn listen(address: &str) -> io::Result<TcpListener> {
    let listener = TcpListener::bind(address).await?;
    lengthen_backlog(&listener);
    Ok(listener)
}

/// Checks that `address` can be bound. It does not listen, so a script that waits for the port is not misled.
#[allow(clippy::disallowed_methods, reason = "only this module may call it")]
pub async fn try_binding(address: &str) -> io::Result<()> {
    if_simulated!(|_| listen(address).await.map(drop));
    let mut outcome = Err(io::Error::new(io::ErrorKind::InvalidInput, format!("{address} has no IP address")));
    for one in tokio::net::lookup_host(address).await? {
        outcome = outcome.or_else(|_| {
            let socket = socket2::Socket::new(socket2::Domain::for_address(one), socket2::Type::STREAM, None)?;
            // As for a listener, the closed connections of an earlier process must not count.
            socket.set_reuse_address(true)?;
            socket.bind(&one.into())
        });
    }
    outcome
}

fn lengthen_backlog(listener: &TcpListener) {
    #[cfg(debug_assertions)]
    let TcpListener::Real(listener) = listener else { return };
    // A kernel that refuses this keeps tokio's 128.
    let _ = socket2::SockRef::from(listener).listen(BACKLOG);
}

/// Returns the name of this machine or container.
pub fn host_name() -> String {
    if_simulated!(|_| "simulated".to_string());
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// Returns the addresses of a host name.
#[allow(clippy::disallowed_methods, reason = "only this module may call it")]
pub async fn resolve(host: &str) -> io::Result<Vec<IpAddr>> {
    if_simulated!(|_| Ok(vec![host.parse().map_err(io::Error::other)?]));
    Ok(tokio::net::lookup_host((host, 0)).await?.map(|address| address.ip().to_canonical()).collect())
}

#[allow(clippy::disallowed_methods, reason = "only this module may call it")]
async fn look_up(address: &str) -> io::Result<Vec<SocketAddr>> {
    match told_addresses::find(address) {
        Some(told) => Ok(vec![told]),
        None => Ok(tokio::net::lookup_host(address).await?.collect()),
    }
}

/// Returns this machine's address on the route to `address` ("host:port"). Sends nothing there.
pub async fn source_towards(address: &str) -> io::Result<IpAddr> {
    if_simulated!(|_| Err(io::ErrorKind::Unsupported.into()));
    let peer = look_up(address).await?.into_iter().next().ok_or(io::ErrorKind::InvalidInput)?;
    let socket = socket2::Socket::new(socket2::Domain::for_address(peer), socket2::Type::DGRAM, None)?;
    socket.connect(&peer.into())?;
    Ok(socket.local_addr()?.as_socket().ok_or(io::ErrorKind::InvalidData)?.ip().to_canonical())
}

/// Connects to `address` ("host:port"), resolving the name anew each time: a container's address changes at restart.
/// The addresses of a name share the timeout, so that a silent one does not hide the others.
pub async fn dial(address: &str, timeout: Duration) -> io::Result<TcpStream> {
    // The simulated network has no names.
    if_simulated!(|_| dial_address(address.parse().map_err(io::Error::other)?, timeout).await);
    let began = clock::now();
    let late = || io::Error::new(io::ErrorKind::TimedOut, format!("no connection to {address} within {timeout:?}"));
    let found = tokio::time::timeout(timeout, look_up(address)).await.map_err(|_| late())??;
    let mut failure = io::Error::new(io::ErrorKind::InvalidInput, format!("{address} has no IP address"));
    for (tried, one) in found.iter().enumerate() {
        let left = timeout.saturating_sub(clock::now().saturating_duration_since(began));
        match dial_address(*one, left / u32::try_from(found.len() - tried).unwrap_or(u32::MAX)).await {
            Ok(stream) => return Ok(stream),
            // Silence outweighs a refusal, which callers may take for the end of the process.
            Err(error) if [error.kind(), failure.kind()].contains(&io::ErrorKind::TimedOut) => failure = late(),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

/// Connects to an address that is known already, with no name look-up.
#[allow(clippy::disallowed_methods, reason = "only this module may call it")]
pub async fn dial_address(address: SocketAddr, timeout: Duration) -> io::Result<TcpStream> {
    let stream = tokio::time::timeout(timeout, TcpStream::connect(address)).await.map_err(|_| {
        io::Error::new(io::ErrorKind::TimedOut, format!("no connection to {address} within {timeout:?}"))
    })??;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Bounds the bytes that the kernel keeps for a stalled connection. Bytes in flight do not count as unsent, so that
/// bound does not slow a long link. The kernel tunes the receive buffer itself unless it is given a size.
pub fn limit_buffers(stream: &TcpStream, unsent_bytes: usize, receive_bytes: Option<usize>) -> io::Result<()> {
    #[cfg(debug_assertions)]
    let TcpStream::Real(stream) = stream else { return Ok(()) };
    let socket = socket2::SockRef::from(stream);
    Os::limit_unsent(&socket, u32::try_from(unsent_bytes).unwrap_or(u32::MAX))?;
    receive_bytes.map_or(Ok(()), |bytes| socket.set_recv_buffer_size(bytes))
}

/// Makes the close of this socket discard its unsent bytes. The kernel would otherwise keep them for minutes.
pub(crate) fn discard_unsent(stream: &TcpStream) {
    #[cfg(debug_assertions)]
    let TcpStream::Real(stream) = stream else { return };
    // A socket that refuses this is broken, and holds nothing.
    let _ = socket2::SockRef::from(stream).set_linger(Some(Duration::ZERO));
}

/// Waits until the peer has ended the connection, or it broke. Bytes that the peer sends are dropped.
pub async fn closed(stream: &mut (impl AsyncRead + Unpin)) {
    let mut said = [0; 256];
    while stream.read(&mut said).await.is_ok_and(|read| read > 0) {}
}
