//! The body of a snapshot on its way to a follower. The leader reads it from its file, a piece at a time.

use futures::FutureExt;
use highwater_budget::{Lease, Share};
use highwater_platform::disk::{self, File};
use highwater_platform::threads;
use std::io::{self, Read, SeekFrom};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncSeek, AsyncWrite, ReadBuf};
use tokio::task::JoinHandle;

/// The bytes that are read or written at once.
pub(super) const BUFFER_BYTES: usize = 128 << 10;
/// The pause after a read for which the kernel had no memory.
const READ_PAUSE: Duration = Duration::from_millis(100);

/// A body in an open file, which stays readable after a newer snapshot has taken its name. Reading moves `start`.
#[derive(Clone)]
pub(super) struct StoredBody {
    pub file: Arc<File>,
    pub start: u64,
    pub end: u64,
    pub crc: u64,
}

impl StoredBody {
    pub(super) fn bytes_left(&self) -> u64 {
        self.end.saturating_sub(self.start)
    }

    /// Reads the whole body, and compares it with its checksum.
    pub(super) fn is_whole(&self) -> io::Result<bool> {
        let (mut rest, mut buffer) = (self.clone(), vec![0; BUFFER_BYTES]);
        let mut crc = crc_fast::Digest::new(crc_fast::CrcAlgorithm::Crc64Nvme);
        while let count @ 1.. = rest.read(&mut buffer)? {
            crc.update(&buffer[..count]);
        }
        Ok(crc.finalize() == self.crc)
    }
}

impl Read for StoredBody {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let wanted = buffer.len().min(self.bytes_left() as usize);
        loop {
            match self.file.read_at(&mut buffer[..wanted], self.start) {
                Err(error) if disk::is_transient(&error) => threads::sleep(READ_PAUSE),
                read => return read.inspect(|count| self.start += *count as u64),
            }
        }
    }
}

/// openraft reads a stored body on the leader, and writes the received bytes on the follower.
#[derive(Default)]
pub struct SnapshotBody {
    pub(super) stored: Option<StoredBody>,
    pub(super) received: Vec<u8>,
    lease: Option<Lease>,
    position: u64,
    reading: Option<JoinHandle<io::Result<Vec<u8>>>>,
}

impl SnapshotBody {
    pub(super) fn of(stored: StoredBody) -> SnapshotBody {
        SnapshotBody { stored: Some(stored), ..SnapshotBody::default() }
    }
}

impl AsyncRead for SnapshotBody {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let SnapshotBody { stored: Some(stored), position, reading, .. } = self.get_mut() else {
            return Poll::Ready(Err(io::ErrorKind::Unsupported.into()));
        };
        let job = reading.get_or_insert_with(|| {
            let mut rest = StoredBody { start: stored.start + *position, ..stored.clone() };
            let mut piece = vec![0; into.remaining().min(rest.bytes_left() as usize)];
            threads::spawn_blocking(move || rest.read_exact(&mut piece).map(|()| piece))
        });
        let read = ready!(job.poll_unpin(context));
        *reading = None;
        let piece = read.map_err(io::Error::from)??;
        let count = piece.len().min(into.remaining());
        into.put_slice(&piece[..count]);
        *position += count as u64;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for SnapshotBody {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, piece: &[u8]) -> Poll<io::Result<usize>> {
        let SnapshotBody { received, lease, position, .. } = self.get_mut();
        let place = *position as usize..*position as usize + piece.len();
        let bytes = received.len().max(place.end);
        lease.get_or_insert_with(|| highwater_budget::pool(Share::Raft).charge(0)).resize(bytes);
        received.resize(bytes, 0);
        received[place].copy_from_slice(piece);
        *position += piece.len() as u64;
        Poll::Ready(Ok(piece.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

impl AsyncSeek for SnapshotBody {
    fn start_seek(mut self: Pin<&mut Self>, to: SeekFrom) -> io::Result<()> {
        self.reading = None;
        self.position = match (to, &self.stored) {
            (SeekFrom::Start(position), _) => position,
            (SeekFrom::End(0), Some(stored)) => stored.bytes_left(),
            _ => return Err(io::ErrorKind::Unsupported.into()),
        };
        Ok(())
    }

    fn poll_complete(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<u64>> {
        Poll::Ready(Ok(self.position))
    }
}
