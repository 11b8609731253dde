//! One of the journal's two files. It is filled with zeros once and then overwritten again and again, so a sync has no
//! metadata to write. One filling is a *lap*.
//!
//! ```text
//! header, at 0      "HWJRNL01", lap (8), salt (8), CRC (4)
//! frames, from 4096 salt (8), length (4), CRC of the entries (4), entries
//! ```
//!
//! Each lap has a random salt. So neither a frame of an earlier lap nor a client's record in it passes for a frame of
//! this lap.

use crate::platform::disk::File;
use crate::platform::disk::direct::BlockWriter;
use crate::platform::disk::free_space::FreeSpace;
use crate::platform::random;
use bytes::{Buf, BufMut};
use std::io;
use std::path::{Path, PathBuf};

/// Bounds of a file's size.
pub const FILE_BYTES_MIN: u64 = 1 << 20;
pub const FILE_BYTES_MAX: u64 = 32 << 20;

pub const FILE_NAMES: [&str; 2] = [".journal-0", ".journal-1"];

const MAGIC: &[u8; 8] = b"HWJRNL01";
const HEADER_BYTES: usize = 28;
const FRAMES_AT: usize = 4096;
const FRAME_HEADER_BYTES: usize = 16;
static ZEROS: [u8; 16 << 10] = [0; 16 << 10];

/// Returns the file of a lap. Laps use the two files in turn.
pub fn path_of(folder: &Path, lap: u64) -> PathBuf {
    folder.join(FILE_NAMES[(lap % 2) as usize])
}

pub struct JournalFile {
    writer: BlockWriter,
    salt: u64,
    length: u64,
}

impl JournalFile {
    /// Makes the lap's file empty, durably, and lets it grow to `bytes`. The caller syncs the folder.
    pub fn begin_lap(folder: &Path, lap: u64, bytes: u64, free_space: &FreeSpace) -> io::Result<JournalFile> {
        let file = File::open_or_create(&path_of(folder, lap))?;
        let mut length = file.len()?;
        while length < bytes {
            free_space.ask(ZEROS.len() as u64)?;
            file.write_at(&ZEROS, length)?;
            length += ZEROS.len() as u64;
            // Commits to the other file would wait behind one large sync.
            if length.is_multiple_of(FILE_BYTES_MIN) {
                file.sync_data()?;
            }
        }
        let salt = random::between(1..u64::MAX);
        file.write_at(&header(lap, salt), 0)?;
        file.sync_data()?;
        Ok(JournalFile { writer: BlockWriter::new(file, FRAMES_AT as u64), salt, length })
    }

    /// Bytes of entries that the next frame can have.
    pub fn free_bytes(&self) -> u64 {
        self.length.saturating_sub(self.writer.position() + FRAME_HEADER_BYTES as u64)
    }

    pub fn is_nearly_full(&self) -> bool {
        self.free_bytes() < self.length / 4
    }

    /// Writes one frame and syncs it. After `StorageFull` the file is still good; any other error is final.
    pub fn commit(&mut self, entries: &[u8]) -> io::Result<()> {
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

/// The content of a file that an earlier run left.
#[derive(Default)]
pub struct Lap<'a> {
    pub number: u64,
    /// The entries of each frame.
    pub frames: Vec<&'a [u8]>,
}

/// Reads a file's frames. Returns `None` if bytes have changed that were synced.
pub fn parse(bytes: &[u8]) -> Option<Lap<'_>> {
    let Some(head) = bytes.get(..HEADER_BYTES).filter(|head| head.iter().any(|byte| *byte != 0)) else {
        // A crash came while the file was made.
        return Some(Lap::default());
    };
    let mut fields = &head[MAGIC.len()..];
    let (number, salt) = (fields.get_u64(), fields.get_u64());
    if head != header(number, salt) {
        return None;
    }
    let (mut rest, mut frames) = (bytes.get(FRAMES_AT..).unwrap_or_default(), Vec::new());
    while let Some(entries) = frame(rest, salt) {
        frames.push(entries);
        rest = &rest[FRAME_HEADER_BYTES + entries.len()..];
    }
    // A frame is written only after the one before it was synced. So a crash can tear only the last one.
    let first = salt.to_be_bytes()[0];
    let good_frame_follows = (1..rest.len()).any(|at| rest[at] == first && frame(&rest[at..], salt).is_some());
    (!good_frame_follows).then_some(Lap { number, frames })
}

/// Returns the entries of the frame at the start of `bytes`, if it is whole.
fn frame(mut bytes: &[u8], salt: u64) -> Option<&[u8]> {
    bytes.try_get_u64().ok().filter(|found| *found == salt)?;
    let (length, crc) = (bytes.try_get_u32().ok()?, bytes.try_get_u32().ok()?);
    bytes.get(..length as usize).filter(|entries| !entries.is_empty() && crc32fast::hash(entries) == crc)
}
