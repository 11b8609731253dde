//! One of the journal's two files. It is filled with zeros once and then overwritten again and again, so a sync has no
//! metadata to write. One filling is a *lap*.
//!
//! ```text
//! header, at 0      "HWJRNL01", lap (8), salt (8), CRC (4)
//! frames, from 4096 salt (8), length (4), CRC of the entries (4), entries
//! last block        the header again; an old file lacks it
//! ```
//!
//! Each lap has a random salt. So neither a frame of an earlier lap nor a client's record in it passes for a frame of
//! this lap.

use bytes::{Buf, BufMut};
use highwater_platform::disk::File;
use highwater_platform::disk::direct::{BLOCK_BYTES, BlockWriter};
use highwater_platform::disk::free_space::FreeSpace;
use highwater_platform::random;
use std::io;
use std::path::{Path, PathBuf};

/// Bounds of a file's size.
const FILE_BYTES_MIN: u64 = 1 << 20;
pub(crate) const FILE_BYTES_MAX: u64 = 32 << 20;

pub(crate) const FILE_NAMES: [&str; 2] = [".journal-0", ".journal-1"];
/// Ends the name of a file that a start has kept, because it was damaged or stale.
pub(crate) const KEPT_SUFFIX: &str = ".kept";

const MAGIC: &[u8; 8] = b"HWJRNL01";
pub(crate) const HEADER_BYTES: usize = 28;
pub(crate) const FRAMES_AT: usize = 4096;
pub(crate) const FRAME_HEADER_BYTES: usize = 16;
static ZEROS: [u8; 16 << 10] = [0; 16 << 10];

/// Returns the file of a lap. Laps use the two files in turn.
pub(crate) fn path_of(folder: &Path, lap: u64) -> PathBuf {
    folder.join(FILE_NAMES[(lap % 2) as usize])
}

pub(crate) struct JournalFile {
    writer: BlockWriter,
    salt: u64,
    /// The position of the second header.
    frames_end: u64,
}

/// Returns the size of a new file.
pub(crate) fn file_bytes_min() -> u64 {
    highwater_platform::simulated::limit("journal bytes", FILE_BYTES_MIN)
}

impl JournalFile {
    /// Makes the lap's file empty, durably, and lets it grow to `bytes`. The caller syncs the folder.
    pub(crate) fn begin_lap(folder: &Path, lap: u64, bytes: u64, free_space: &FreeSpace) -> io::Result<JournalFile> {
        let file = File::open_or_create(&path_of(folder, lap))?;
        let mut length = file.len()?;
        while length < bytes {
            free_space.ask(ZEROS.len() as u64)?;
            file.write_at(&ZEROS, length)?;
            length += ZEROS.len() as u64;
            // Commits to the other file would wait behind one large sync.
            if length.is_multiple_of(file_bytes_min()) {
                file.sync_data()?;
            }
        }
        let salt = random::between(1..u64::MAX);
        let frames_end = length - BLOCK_BYTES as u64;
        [0, frames_end].into_iter().try_for_each(|position| file.write_at(&header(lap, salt), position))?;
        file.sync_data()?;
        Ok(JournalFile { writer: BlockWriter::new(file, FRAMES_AT as u64), salt, frames_end })
    }

    /// Bytes of entries that the next frame can have.
    pub(crate) fn free_bytes(&self) -> u64 {
        self.frames_end.saturating_sub(self.writer.position() + FRAME_HEADER_BYTES as u64)
    }

    /// Whether the next lap should begin. A small file leaves more room, because the other one may have to grow first.
    pub(crate) fn is_nearly_full(&self) -> bool {
        self.free_bytes() < (self.frames_end / 4).max(file_bytes_min() / 2)
    }

    /// Writes one frame and syncs it. After `StorageFull` the file is still good; any other error is final.
    pub(crate) fn commit(&mut self, entries: &[u8]) -> io::Result<()> {
        let length = u32::try_from(entries.len()).ok().filter(|length| u64::from(*length) <= self.free_bytes());
        let mut head = [0; FRAME_HEADER_BYTES];
        let mut rest = &mut head[..];
        rest.put_u64(self.salt);
        rest.put_u32(length.ok_or(io::ErrorKind::StorageFull)?);
        rest.put_u32(crc32fast::hash(entries));
        self.writer.write(&[&head, entries])?;
        self.writer.sync_data().map_err(io::Error::other)
    }
}

fn header(lap: u64, salt: u64) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    bytes.put_u64(lap);
    bytes.put_u64(salt);
    bytes.put_u32(crc32fast::hash(&bytes));
    bytes
}

/// Returns the lap and the salt, if `bytes` begin with a good header.
pub(crate) fn parse_header(bytes: &[u8]) -> Option<(u64, u64)> {
    let found = bytes.get(..HEADER_BYTES)?;
    let mut fields = &found[MAGIC.len()..];
    let (lap, salt) = (fields.get_u64(), fields.get_u64());
    (found == header(lap, salt)).then_some((lap, salt))
}
