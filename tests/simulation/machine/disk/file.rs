//! The bytes of one file: those that readers see, those on the disk, and the changes between them.

use crate::machine::queue;
use std::ops::Range;

pub(super) const PAGE_BYTES: usize = 4096;
const SECTOR_BYTES: usize = 512;
const ZEROS: &[u8] = &[0; PAGE_BYTES];

/// Which unsynced changes survive a power cut or a failed sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Survival {
    None,
    Some,
    All,
}

impl Survival {
    /// Returns how many of the first `count` changes survive.
    pub(super) fn of(self, count: usize) -> usize {
        match self {
            Survival::None => 0,
            Survival::Some => queue::between(0..count as u64 + 1) as usize,
            Survival::All => count,
        }
    }
}

/// The file has zeros from the end of `bytes` to `length`, so that preallocation takes no memory.
#[derive(Clone, Default)]
struct Content {
    bytes: Vec<u8>,
    length: usize,
}

#[derive(Clone)]
enum Change {
    Write(usize, Vec<u8>),
    SetLength(usize),
}

#[derive(Clone, Default)]
pub(super) struct File {
    visible: Content,
    durable: Content,
    unsynced: Vec<Change>,
    /// The bytes of the last write that was synced.
    last_synced: Range<usize>,
    /// Bytes below this position are not in the page cache.
    pub cold_bytes: usize,
    pub allocated_bytes: u64,
    pub modified_ms: i64,
    /// Whether a name leads to the file. Only then does it take space.
    pub is_named: bool,
}

impl File {
    pub(super) fn length(&self) -> usize {
        self.visible.length
    }

    pub(super) fn read(&self, buffer: &mut [u8], position: usize) -> usize {
        let count = buffer.len().min(self.length().saturating_sub(position));
        self.visible.copy(position, &mut buffer[..count]);
        count
    }

    /// Reads past the page cache. As on Linux, the unsynced changes are seen too.
    pub(super) fn read_direct(&self, buffer: &mut [u8], position: usize) -> usize {
        let mut length = self.durable.length;
        self.durable.copy(position, buffer);
        for change in &self.unsynced {
            change.lengthen(&mut length);
            change.apply_to_part(position, buffer);
        }
        buffer.len().min(length.saturating_sub(position))
    }

    pub(super) fn write(&mut self, position: usize, bytes: Vec<u8>) {
        self.change(Change::Write(position, bytes));
    }

    pub(super) fn set_length(&mut self, length: usize) {
        self.change(Change::SetLength(length));
    }

    fn change(&mut self, change: Change) {
        self.visible.apply(&change);
        self.unsynced.push(change);
    }

    pub(super) fn sync(&mut self) {
        if let Some(Change::Write(position, bytes)) = self.unsynced.last() {
            self.last_synced = *position..position + bytes.len();
        }
        self.unsynced.drain(..).for_each(|change| self.durable.apply(&change));
    }

    /// Writes back only some of the changes, and forgets the others. The page cache still shows them, as on Linux.
    pub(super) fn write_back(&mut self, survival: Survival) {
        let changes = std::mem::take(&mut self.unsynced);
        let lengths = changes.iter().scan(self.durable.length, |length, change| Some(*change.lengthen(length)));
        let lengths: Vec<usize> = [self.durable.length].into_iter().chain(lengths).collect();
        // The length is that of some moment, and so is each page. Some pages are torn between their sectors.
        let length = lengths[survival.of(changes.len())];
        let written_end = changes.iter().map(Change::end).fold(self.durable.bytes.len(), usize::max).min(length);
        let mut bytes = vec![0; written_end];
        self.durable.copy(0, &mut bytes);
        for (page, bytes) in bytes.chunks_mut(PAGE_BYTES).enumerate().filter(|_| !changes.is_empty()) {
            let piece_bytes = if queue::one_in(4) { SECTOR_BYTES } else { PAGE_BYTES };
            for (piece, bytes) in bytes.chunks_mut(piece_bytes).enumerate() {
                let start = page * PAGE_BYTES + piece * piece_bytes;
                changes[..survival.of(changes.len())].iter().for_each(|change| change.apply_to_part(start, bytes));
            }
        }
        self.durable = Content { bytes, length };
    }

    /// Empties the page cache of clean pages, so that readers see the bytes of the disk.
    pub(super) fn drop_pages(&mut self) {
        self.visible = self.durable.clone();
        self.unsynced.iter().for_each(|change| self.visible.apply(change));
        self.cold_bytes = if self.unsynced.is_empty() { self.length() } else { 0 };
    }

    /// Flips a bit on the disk and in the page cache.
    pub(super) fn flip(&mut self, position: usize, bit: u8) {
        self.sync();
        for content in [&mut self.visible, &mut self.durable] {
            content.bytes.iter_mut().skip(position).take(1).for_each(|byte| *byte ^= 1 << bit);
        }
    }

    pub(super) fn last_synced(&self) -> &[u8] {
        self.durable.bytes.get(self.last_synced.clone()).unwrap_or_default()
    }

    /// Returns the bytes that readers see, or those of the disk, without the zeros that were never written.
    pub(super) fn written(&self, is_durable: bool) -> &[u8] {
        if is_durable { &self.durable.bytes } else { &self.visible.bytes }
    }
}

impl Content {
    fn apply(&mut self, change: &Change) {
        self.bytes.truncate(*change.lengthen(&mut self.length));
        let Change::Write(position, bytes) = change else { return };
        let is_beyond = *position >= self.bytes.len();
        // A new journal is filled with zeros, and most of them are never replaced.
        if is_beyond && bytes.len() > PAGE_BYTES && bytes.chunks(PAGE_BYTES).all(|page| ZEROS.starts_with(page)) {
            return;
        }
        while self.bytes.len() < *position {
            self.bytes.extend_from_slice(&ZEROS[..PAGE_BYTES.min(position - self.bytes.len())]);
        }
        let (replacing, adding) = bytes.split_at(bytes.len().min(self.bytes.len() - position));
        self.bytes[*position..][..replacing.len()].copy_from_slice(replacing);
        self.bytes.extend_from_slice(adding);
    }

    fn copy(&self, position: usize, into: &mut [u8]) {
        let written = self.bytes.get(position..).unwrap_or_default();
        let (head, tail) = into.split_at_mut(written.len().min(into.len()));
        head.copy_from_slice(&written[..head.len()]);
        tail.fill(0);
    }
}

impl Change {
    fn end(&self) -> usize {
        match self {
            Change::Write(position, bytes) => position + bytes.len(),
            Change::SetLength(_) => 0,
        }
    }

    fn lengthen<'a>(&self, length: &'a mut usize) -> &'a usize {
        *length = if let Change::SetLength(set) = self { *set } else { self.end().max(*length) };
        length
    }

    /// Applies the change to the part of a file that begins at `start`.
    fn apply_to_part(&self, start: usize, part: &mut [u8]) {
        let overlap = |bytes: Range<usize>| bytes.start.max(start)..bytes.end.min(start + part.len());
        match self {
            Change::SetLength(length) => part.iter_mut().skip(length.saturating_sub(start)).for_each(|byte| *byte = 0),
            Change::Write(position, bytes) => {
                let both = overlap(*position..self.end());
                if !both.is_empty() {
                    part[both.start - start..both.end - start]
                        .copy_from_slice(&bytes[both.start - position..both.end - position]);
                }
            }
        }
    }
}
