//! A buffer between a socket and rustls, which by itself reads as little as 4 KiB with each system call.

use crate::network::TcpStream;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

/// Eight full TLS records. They stay in the processor's cache until they are decrypted.
const BUFFER_BYTES: usize = 128 << 10;

/// A socket that reads ahead while much data arrives. It holds no buffer while it waits.
pub(crate) struct ReadAhead {
    pub(crate) socket: TcpStream,
    buffer: Vec<u8>,
    /// Bytes of `buffer` that the reader has taken.
    taken: usize,
    /// The size of the buffer while there is one; 0 until it is allowed.
    buffer_bytes: usize,
    /// Whether the last read filled the reader's own buffer, so that more data is likely there.
    expects_more: bool,
}

impl ReadAhead {
    pub(crate) fn new(socket: TcpStream) -> ReadAhead {
        ReadAhead { socket, buffer: Vec::new(), taken: 0, buffer_bytes: 0, expects_more: false }
    }

    /// Allows the buffer. To be called after the handshake.
    pub(crate) fn enable(&mut self, bytes_max: usize) {
        self.buffer_bytes = bytes_max.min(BUFFER_BYTES);
    }

    fn poll_refill(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        self.taken = 0;
        self.buffer.clear();
        self.buffer.reserve_exact(self.buffer_bytes);
        let read = pin!(self.socket.read_buf(&mut self.buffer)).poll(cx);
        if self.buffer.is_empty() {
            (self.buffer, self.expects_more) = (Vec::new(), false);
        }
        read
    }
}

impl AsyncRead for ReadAhead {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if !this.expects_more {
            ready!(Pin::new(&mut this.socket).poll_read(cx, into))?;
            this.expects_more = this.buffer_bytes > 0 && into.remaining() == 0;
            return Poll::Ready(Ok(()));
        }
        if this.taken == this.buffer.len() {
            ready!(this.poll_refill(cx))?;
        }
        let count = into.remaining().min(this.buffer.len() - this.taken);
        into.put_slice(&this.buffer[this.taken..this.taken + count]);
        this.taken += count;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for ReadAhead {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network;
    use futures::FutureExt;
    use std::time::Duration;
    use tokio::io::AsyncWriteExt;

    #[tokio::test]
    async fn the_buffer_exists_only_after_the_handshake_and_while_data_arrives() {
        let listener = network::listen("127.0.0.1:0").await.unwrap();
        let mut writer = network::dial_address(listener.local_addr().unwrap(), Duration::from_secs(30)).await.unwrap();
        let mut reader = ReadAhead::new(listener.accept().await.unwrap().0);
        for capacity in [0, BUFFER_BYTES] {
            writer.write_all(&[1, 2, 3]).await.unwrap();
            for byte in 1..=3 {
                assert_eq!(reader.read_u8().await.unwrap(), byte);
            }
            assert_eq!(reader.buffer.capacity(), capacity);
            assert!(reader.read_u8().now_or_never().is_none());
            assert_eq!(reader.buffer.capacity(), 0);
            reader.enable(BUFFER_BYTES);
        }
    }
}
