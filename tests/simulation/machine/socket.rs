//! The sockets that `platform` hands out in a simulation.

use super::host::Host;
use super::network;
use super::queue::{self, ProcessId};
use highwater_platform::simulated::seam;
use std::io::{self, ErrorKind, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The pause before a kernel repeats a dial that got no answer.
const REDIAL_PAUSE: Duration = Duration::from_secs(1);

struct Listener(SocketAddr, ProcessId);

/// The number of an end in the network.
struct Socket(usize);

pub(super) fn listen(address: SocketAddr) -> io::Result<Box<dyn seam::Listener>> {
    let process = queue::running();
    if process.is_alive() {
        network::listen(address, process)?;
    }
    Ok(Box::new(Listener(address, process)))
}

pub(super) async fn dial(address: SocketAddr) -> io::Result<Box<dyn seam::Socket>> {
    let process = queue::running();
    let (from, to) = (process.host(), Host::with_address(address.ip()).ok_or(ErrorKind::HostUnreachable)?);
    loop {
        let travel_time = |from, to, dials| network::travel_time((from, to, address.port(), dials));
        if let Some((there, back)) = travel_time(from, to, true).zip(travel_time(to, from, false)) {
            queue::sleep(there).await;
            if to.is_powered() && process.is_alive() {
                let socket = network::connect(address, (process, from), to).map(Socket);
                queue::sleep(back).await;
                return Ok(Box::new(socket.ok_or(ErrorKind::ConnectionRefused)?));
            }
        }
        queue::sleep(REDIAL_PAUSE).await;
    }
}

impl seam::Listener for Listener {
    fn poll_accept(&self, context: &mut Context<'_>) -> Poll<Box<dyn seam::Socket>> {
        network::poll_accept(self.0, context).map(|end| Box::new(Socket(end)) as _)
    }

    fn local_address(&self) -> SocketAddr {
        self.0
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        network::stop_listening(self.0, self.1);
    }
}

impl seam::Socket for Socket {
    fn poll_peek(&self, context: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        let mut count = 0;
        let copy = |received: &[u8]| {
            count = received.len().min(buffer.len());
            buffer[..count].copy_from_slice(&received[..count]);
            0
        };
        network::poll_read(self.0, context, copy).map_ok(|()| count)
    }

    fn peer_address(&self) -> SocketAddr {
        network::peer_address(self.0)
    }
}

impl AsyncRead for Socket {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        network::poll_read(self.0, context, |received| {
            let count = received.len().min(into.remaining());
            into.put_slice(&received[..count]);
            count
        })
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        network::poll_write(self.0, context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        network::poll_write(self.0, context, slices)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        network::shut_down(self.0);
        Poll::Ready(Ok(()))
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        network::close(self.0);
    }
}
