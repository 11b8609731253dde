//! Writes that go past the page cache (O_DIRECT).

use super::file::File;
use crate::threads::lanes;
use memmap2::MmapMut;
use parking_lot::Mutex;
use std::io;
use std::path::Path;

/// A direct write begins and ends at a multiple of this size, in the file and in memory.
pub const BLOCK_BYTES: usize = 4096;
/// The most bytes of one system call, and the size of a huge page.
const BUFFER_BYTES: usize = 2 << 20;
/// The most buffers in huge pages, for each lane. Further writes take ordinary memory of their own size.
const HUGE_BUFFERS_MAX: usize = 4;

static HUGE_BUFFERS: Mutex<HugeBuffers> = Mutex::new(HugeBuffers { idle: Vec::new(), count: 0 });

struct HugeBuffers {
    idle: Vec<MmapMut>,
    count: usize,
}

/// Returns the most memory that a write of this many bytes takes while it runs.
pub fn buffer_bytes(bytes: usize) -> usize {
    (bytes + BLOCK_BYTES).next_multiple_of(BLOCK_BYTES).min(BUFFER_BYTES)
}

/// Writes a file from front to back in whole blocks. Each write repeats the unfinished block of the one before, and
/// fills its own last block with zeros. Where the file system refuses direct writes, they go through the page cache.
///
/// A write still needs a sync, because the disk has a cache too.
///
/// A torn write leaves the old bytes of the repeated block as they were.
pub struct BlockWriter {
    file: File,
    is_direct: bool,
    position: u64,
    /// The bytes of the unfinished block before `position`.
    last_block: Vec<u8>,
}

impl BlockWriter {
    /// Returns a writer that begins at `position`, the start of a block. The file must be synced.
    pub fn new(file: File, position: u64) -> BlockWriter {
        assert!(position.is_multiple_of(BLOCK_BYTES as u64), "a block writer begins at the start of a block");
        // Otherwise each write would have to drop its own pages. This is only advice, so an error does not matter.
        let _ = file.drop_cached_pages();
        let is_direct = file.set_direct(true).is_ok();
        BlockWriter { file, is_direct, position, last_block: Vec::new() }
    }

    /// Returns a writer that continues `file` at `position`. It opens `path` again, because readers cannot use a direct
    /// descriptor. `last_block` holds the bytes of the unfinished block; it is read if it has another length.
    ///
    /// Returns `None` if `path` names another file by now, or if direct writes are not possible.
    pub fn beside(file: &File, path: &Path, position: u64, mut last_block: Vec<u8>) -> Option<BlockWriter> {
        let direct = File::open(path).ok().filter(|opened| opened.is_same_as(file))?;
        direct.set_direct(true).ok()?;
        let length = (position % BLOCK_BYTES as u64) as usize;
        if last_block.len() != length {
            last_block = file.read_vec_at(length, position - length as u64).ok().filter(|read| read.len() == length)?;
        }
        Some(BlockWriter { file: direct, is_direct: true, position, last_block })
    }

    /// Returns where the next write begins.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Closes the file, and returns the bytes of the unfinished block.
    pub fn into_last_block(self) -> Vec<u8> {
        self.last_block
    }

    /// Writes the parts one after the other. After an error the position is as it was.
    pub fn write(&mut self, parts: &[&[u8]]) -> io::Result<()> {
        let Some(mut memory) = take_huge_buffer() else {
            let length = buffer_bytes(parts.iter().map(|part| part.len()).sum());
            let mut memory = vec![0; length + BLOCK_BYTES];
            let start = memory.as_ptr().align_offset(BLOCK_BYTES);
            return self.write_through(&mut memory[start..][..length], parts);
        };
        let start = memory.as_ptr().align_offset(BUFFER_BYTES);
        let written = self.write_through(&mut memory[start..][..BUFFER_BYTES], parts);
        HUGE_BUFFERS.lock().idle.push(memory);
        written
    }

    fn write_through(&mut self, buffer: &mut [u8], parts: &[&[u8]]) -> io::Result<()> {
        let mut filled = self.last_block.len();
        let mut at = self.position - filled as u64;
        buffer[..filled].copy_from_slice(&self.last_block);
        for mut rest in parts.iter().copied() {
            while !rest.is_empty() {
                if filled == buffer.len() {
                    self.write_blocks(buffer, at)?;
                    (at, filled) = (at + filled as u64, 0);
                }
                let (now, later) = rest.split_at(rest.len().min(buffer.len() - filled));
                buffer[filled..][..now.len()].copy_from_slice(now);
                (filled, rest) = (filled + now.len(), later);
            }
        }
        let padded = filled.next_multiple_of(BLOCK_BYTES);
        buffer[filled..padded].fill(0);
        self.write_blocks(&buffer[..padded], at)?;
        self.position = at + filled as u64;
        buffer[filled - filled % BLOCK_BYTES..filled].clone_into(&mut self.last_block);
        Ok(())
    }

    fn write_blocks(&mut self, blocks: &[u8], position: u64) -> io::Result<()> {
        match self.file.write_at(blocks, position) {
            // The file system needs larger blocks, or has no direct writes after all.
            Err(error) if self.is_direct && error.kind() == io::ErrorKind::InvalidInput => {
                self.file.set_direct(false)?;
                self.is_direct = false;
                self.file.write_at(blocks, position)
            }
            written => written,
        }
    }

    pub fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }
}

/// Returns memory in which a buffer can begin at a huge page. A virtual disk takes a write from one huge page about
/// twice as fast as one from many small pages. The part that is never touched takes no memory.
fn take_huge_buffer() -> Option<MmapMut> {
    let mut buffers = HUGE_BUFFERS.lock();
    if !buffers.idle.is_empty() || buffers.count >= HUGE_BUFFERS_MAX * usize::from(lanes::count()) {
        return buffers.idle.pop();
    }
    let memory = MmapMut::map_anon(2 * BUFFER_BYTES).ok()?;
    buffers.count += 1;
    // This is only advice, so an error does not matter.
    #[cfg(target_os = "linux")]
    let _ = memory.advise(memmap2::Advice::HugePage);
    Some(memory)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::faults::{Fault, arm};
    use crate::disk::read_file;
    use proptest::prelude::*;

    #[test]
    fn a_write_may_be_larger_than_the_buffer() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("file");
        let mut writer = BlockWriter::new(File::open_or_create(&path).unwrap(), 0);
        let large = Vec::from_iter((0..2 * BUFFER_BYTES).map(|at| (at % 251) as u8));
        writer.write(&[b"first"]).unwrap();
        writer.write(&[&large[5..], &large]).unwrap();
        writer.write(&[b"end"]).unwrap();
        let expected = [b"first", &large[5..], &large, b"end", &[0; BLOCK_BYTES - 3]].concat();
        assert!(read_file(&path).unwrap().unwrap() == expected);
    }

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
