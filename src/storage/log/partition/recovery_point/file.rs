//! The file `recovery-point`. All numbers are big-endian.
//!
//! ```text
//! version (1), CRC-32C of the rest (4), base offset (8), end offset (8), bytes of the .log, the .index and the
//! .timeindex (8 each), length of the epochs (4), the epochs as in their own file, a producer snapshot
//! ```

use crate::disk::folder::open_files::OpenFiles;
use crate::partition::epochs::Epochs;
use crate::partition::producer_snapshot;
use crate::partition::producers::Producers;
use crate::segment::{Segment, file_name};
use bytes::{Buf, BufMut};
use crc_fast::crc32_iscsi as checksum;
use highwater_ids::Offset;
use highwater_platform::disk::{self, File};
use std::io;
use std::path::Path;
use std::sync::Arc;

pub(crate) const RECOVERY_POINT_FILE: &str = "recovery-point";
const VERSION: u8 = 1;

/// The first batches of a segment, and their index rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentPrefix {
    pub base: Offset,
    pub end: Offset,
    pub bytes: u64,
    pub index_lengths: [u64; 2],
}

/// The state to which the log up to the end of `prefix` leads.
pub(crate) struct RecoveryPoint {
    pub prefix: SegmentPrefix,
    pub epochs: Epochs,
    pub producers: Producers,
}

impl RecoveryPoint {
    pub(crate) fn encode(prefix: SegmentPrefix, epochs: &Epochs, producers: &Producers) -> Vec<u8> {
        let (mut bytes, epochs) = (vec![VERSION, 0, 0, 0, 0], epochs.encode());
        bytes.put_i64(prefix.base.0);
        bytes.put_i64(prefix.end.0);
        bytes.put_u64(prefix.bytes);
        prefix.index_lengths.into_iter().for_each(|length| bytes.put_u64(length));
        bytes.put_u32(epochs.len() as u32);
        bytes.extend_from_slice(epochs.as_bytes());
        bytes.extend(producer_snapshot::encode(producers));
        let crc = checksum(&bytes[5..]);
        bytes[1..5].copy_from_slice(&crc.to_be_bytes());
        bytes
    }

    /// Returns `None` if the bytes are damaged.
    pub(crate) fn decode(bytes: &[u8]) -> Option<RecoveryPoint> {
        let (crc, mut rest) = bytes.strip_prefix(&[VERSION])?.split_first_chunk()?;
        if u32::from_be_bytes(*crc) != checksum(rest) {
            return None;
        }
        let mut number = || rest.try_get_i64().ok().filter(|number| *number >= 0);
        let (base, end, bytes) = (Offset(number()?), Offset(number()?), number()?.unsigned_abs());
        let prefix = SegmentPrefix { base, end, bytes, index_lengths: [number()?, number()?].map(i64::unsigned_abs) };
        let length = rest.try_get_u32().ok()?;
        let (epochs, producers) = rest.split_at_checked(length as usize)?;
        let mut epochs = Epochs::decode(epochs).ok()?;
        // An epoch without records may have given way to an older one.
        epochs.truncate_end(end);
        Some(RecoveryPoint { prefix, epochs, producers: producer_snapshot::decode(producers).ok()? })
    }

    /// Returns `None` if the file is missing, damaged or unreadable.
    pub(crate) fn load(folder: &Path) -> io::Result<Option<RecoveryPoint>> {
        match disk::read_file(&folder.join(RECOVERY_POINT_FILE)) {
            Err(error) if disk::is_unreadable(&error) => Ok(None),
            read => Ok(read?.and_then(|bytes| RecoveryPoint::decode(&bytes))),
        }
    }

    /// Removes the file, durably.
    pub(crate) fn remove(folder: &Path, files: &OpenFiles) -> io::Result<()> {
        files.outlast(|| disk::remove_file(&folder.join(RECOVERY_POINT_FILE)).and_then(|()| disk::sync_dir(folder)))
    }
}

impl SegmentPrefix {
    /// Opens the segment as far as this prefix, and cuts off its later index rows, which may be torn. Returns `None` if
    /// the files do not hold the prefix.
    pub(crate) fn open(&self, files: &Arc<OpenFiles>, folder: &Arc<Path>) -> io::Result<Option<Arc<Segment>>> {
        for (extension, length) in ["index", "timeindex"].into_iter().zip(self.index_lengths) {
            let path = folder.join(file_name(self.base, extension));
            let found = match disk::len(&path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
                found => found?,
            };
            if found < length {
                return Ok(None);
            }
            if found > length {
                File::open(&path)?.set_len(length)?;
            }
        }
        let segment = Segment::existing(files, folder, self.base, self.bytes);
        let fits =
            segment.log.get()?.len()? >= self.bytes && segment.ends_at(self.end) && segment.load_indexes().is_ok();
        Ok(fits.then_some(segment))
    }
}
