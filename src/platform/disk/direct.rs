//! Writes that go past the page cache (O_DIRECT), for a file that is synced after each of them.

use super::file::File;
use std::io;

/// A direct write begins and ends at a multiple of this size, in the file and in memory.
pub const BLOCK_BYTES: usize = 4096;
/// A larger buffer is freed after its write.
const KEPT_BYTES_MAX: usize = 256 << 10;

/// Writes a file from front to back in whole blocks. Each write repeats the unfinished block of the one before, and
/// fills its own last block with zeros. Where the file system refuses direct writes, they go through the page cache.
///
/// A write still needs a sync, because the disk has a cache too.
pub struct BlockWriter {
    file: File,
    is_direct: bool,
    position: u64,
    /// The bytes of the unfinished block before `position`.
    tail: Vec<u8>,
    buffer: Vec<u8>,
}

impl BlockWriter {
    /// Returns a writer that begins at `position`, the start of a block. The file must be synced.
    pub fn new(file: File, position: u64) -> BlockWriter {
        assert!(position.is_multiple_of(BLOCK_BYTES as u64), "a block writer begins at the start of a block");
        // Otherwise each write would have to drop its own pages. This is only advice, so an error does not matter.
        let _ = file.drop_cached_pages();
        let is_direct = file.set_direct(true).is_ok();
        BlockWriter { file, is_direct, position, tail: Vec::new(), buffer: Vec::new() }
    }

    /// Returns where the next write begins.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Writes the parts one after the other. After an error the position is as it was.
    pub fn write(&mut self, parts: &[&[u8]]) -> io::Result<()> {
        let length: usize = parts.iter().map(|part| part.len()).sum();
        let filled = self.tail.len() + length;
        let padded = filled.next_multiple_of(BLOCK_BYTES);
        self.buffer.clear();
        self.buffer.reserve(BLOCK_BYTES + padded);
        let address = self.buffer.as_ptr().addr();
        let start = address.next_multiple_of(BLOCK_BYTES) - address;
        self.buffer.resize(start, 0);
        self.buffer.extend_from_slice(&self.tail);
        parts.iter().for_each(|part| self.buffer.extend_from_slice(part));
        self.buffer.resize(start + padded, 0);

        let (blocks, at) = (&self.buffer[start..], self.position - self.tail.len() as u64);
        match self.file.write_at(blocks, at) {
            // The file system needs larger blocks, or has no direct writes after all.
            Err(error) if self.is_direct && error.kind() == io::ErrorKind::InvalidInput => {
                self.file.set_direct(false)?;
                self.is_direct = false;
                self.file.write_at(blocks, at)?;
            }
            written => written?,
        }
        self.position += length as u64;
        blocks[filled - filled % BLOCK_BYTES..filled].clone_into(&mut self.tail);
        self.buffer.clear();
        self.buffer.shrink_to(KEPT_BYTES_MAX);
        Ok(())
    }

    pub fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::faults::{Fault, arm};
    use crate::disk::read_file;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]
        #[test]
        fn the_file_has_the_writes_that_succeeded_and_then_zeros(
            writes in prop::collection::vec((0..3 * BLOCK_BYTES, prop::bool::weighted(0.2)), 1..12),
        ) {
            let folder = tempfile::tempdir().unwrap();
            let path = folder.path().join("file");
            let mut writer = BlockWriter::new(File::open_or_create(&path).unwrap(), BLOCK_BYTES as u64);
            let mut expected = vec![0; BLOCK_BYTES];
            for (byte, (length, is_refused)) in (1..).zip(writes) {
                let parts: [&[u8]; 2] = [b"head", &vec![byte; length]];
                if is_refused {
                    let _full = arm(folder.path(), Fault::full_after(0));
                    prop_assert!(writer.write(&parts).is_err());
                } else {
                    writer.write(&parts).unwrap();
                    expected.extend(parts.concat());
                }
                prop_assert_eq!(writer.position(), expected.len() as u64);
            }
            writer.write(&[b"end"]).unwrap();
            expected.extend(b"end");
            expected.resize(expected.len().next_multiple_of(BLOCK_BYTES), 0);
            prop_assert!(read_file(&path).unwrap().unwrap() == expected);
        }
    }
}
