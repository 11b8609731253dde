//! The body of a snapshot: the encoded image, in a file or in memory.

use super::types::RaftTypes;
use highwater_budget::Lease;
use highwater_platform::disk::{self, File};
use highwater_platform::threads;
use std::io::{self, Read};
use std::sync::Arc;
use std::time::Duration;

pub(crate) type Snapshot = openraft::type_config::alias::SnapshotOf<RaftTypes, SnapshotBody>;

/// The bytes that are read or written at once.
pub(super) const BUFFER_BYTES: usize = 128 << 10;
/// The pause after a read for which the kernel had no memory.
const READ_PAUSE: Duration = Duration::from_millis(100);

/// A body in an open file, which stays readable after a newer snapshot has taken its name. Reading moves `start`.
#[derive(Clone)]
pub(crate) struct StoredBody {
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

pub(crate) enum SnapshotBody {
    Stored(StoredBody),
    Received { bytes: Vec<u8>, _lease: Option<Lease> },
}

impl SnapshotBody {
    pub(super) fn bytes_in_memory(&self) -> usize {
        match self {
            SnapshotBody::Stored(_) => 0,
            SnapshotBody::Received { bytes, .. } => bytes.len(),
        }
    }
}
