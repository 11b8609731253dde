//! Finds bytes that only the page cache has, and writes them again.
//!
//! After a failed write-back the kernel marks the pages as clean, and reports the error to one sync. If the process ends
//! before it has noted that error, the next one can learn of it only by reading the disk.

use super::direct::BLOCK_BYTES;
use super::error::is_unreadable;
use super::file::File;
use std::io;
use std::ops::Range;

const PIECE_BYTES: u64 = 1 << 20;

/// Compares the blocks that hold `bytes` with the disk, and writes the pieces that differ. Returns whether there were
/// any; the file then needs a sync. A file system without direct reads shows no difference.
///
/// The file must be synced, and nobody else may use the descriptor meanwhile.
pub fn write_again(file: &File, bytes: Range<u64>) -> io::Result<bool> {
    if bytes.is_empty() {
        return Ok(false);
    }
    let mut has_written = false;
    for position in (bytes.start - bytes.start % BLOCK_BYTES as u64..bytes.end).step_by(PIECE_BYTES as usize) {
        let length = (bytes.end - position).min(PIECE_BYTES) as usize;
        let cached = match file.read_vec_at(length, position) {
            // The page cache lacks a bad sector, so it hides nothing there.
            Err(error) if is_unreadable(&error) => continue,
            read => read?,
        };
        if is_on_disk(file, &cached, position)? == Some(false) {
            file.write_at(&cached, position)?;
            has_written = true;
        }
    }
    Ok(has_written)
}

/// Returns `None` if the file system cannot tell.
fn is_on_disk(file: &File, cached: &[u8], position: u64) -> io::Result<Option<bool>> {
    let length = cached.len().next_multiple_of(BLOCK_BYTES);
    let mut memory = vec![0; length + BLOCK_BYTES];
    let start = memory.as_ptr().align_offset(BLOCK_BYTES);
    let blocks = &mut memory[start..][..length];
    if file.set_direct(true).is_err() {
        return Ok(None);
    }
    let read = file.read_at(blocks, position);
    file.set_direct(false)?;
    match read {
        Ok(count) => Ok(Some(blocks[..count].starts_with(cached))),
        Err(error) if is_unreadable(&error) => Ok(Some(false)),
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(None),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_synced_file_needs_no_write_and_stays_readable_at_any_position() {
        let folder = tempfile::tempdir().unwrap();
        let file = File::open_or_create(&folder.path().join("file")).unwrap();
        let length = 2 * PIECE_BYTES + 77;
        let bytes = Vec::from_iter((0..length).map(|at| (at % 251) as u8));
        file.write_at(&bytes, 0).unwrap();
        file.sync_data().unwrap();
        for range in [0..length, 5..6, 4097..length - 1, 9..9, length - 1..length + PIECE_BYTES] {
            assert!(!write_again(&file, range.clone()).unwrap(), "{range:?}");
            assert_eq!(file.read_vec_at(3, 1).unwrap(), [1, 2, 3]);
        }
    }
}
