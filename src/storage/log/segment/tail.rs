//! The newest appends of a segment, while only memory has them (decision 22).
//!
//! ```text
//! append ─→ tail ─┬─ a large flush ─→ the segment's file ─→ fdatasync
//!                 └─ a small flush ─→ the journal ┄┄ later, with many others ┄→ the segment's file
//! ```
//!
//! Readers find the bytes in the file or here (`content`), so they need not know when the file is written.
//!
//! Code that changes a segment's file must first call `Segment::empty_tail`, and code that reads it uses
//! `Segment::content`.

use bytes::Bytes;
use highwater_budget::{Share, pool};
use highwater_ids::Offset;
use highwater_platform::disk::direct::{BlockWriter, buffer_bytes};
use highwater_platform::disk::{self, File};
use highwater_platform::simulated;
use highwater_platform::threads::{self, lanes};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The memory of all tails of one log directory, for each lane. Further appends go through the page cache.
const BYTES_MAX: u64 = 24 << 20;
/// The memory that an append takes beside its bytes.
const OVERHEAD_BYTES: u64 = 128;
/// Smaller writes go through the page cache, because a direct one waits for the disk.
const DIRECT_BYTES_MIN: u64 = 64 << 10;

/// Counts the memory of the tails of one log directory.
#[derive(Default)]
pub(crate) struct TailBudget {
    used: AtomicU64,
}

/// The share of one append in the budget. Dropping it frees the share.
pub(crate) struct Lease {
    budget: Arc<TailBudget>,
    bytes: u64,
    _of_node: highwater_budget::Lease,
}

impl TailBudget {
    /// Returns `None` if the budget has no room for an append of this size.
    pub(crate) fn lease(self: &Arc<Self>, bytes: u64) -> Option<Lease> {
        let bytes = bytes + OVERHEAD_BYTES;
        let _of_node = pool(Share::LogCache).try_lease(bytes as usize)?;
        let lease = Lease { budget: self.clone(), bytes, _of_node };
        let used = self.used.fetch_add(lease.bytes, Ordering::Relaxed) + lease.bytes;
        (used <= simulated::limit("tail bytes", BYTES_MAX * u64::from(lanes::count()))).then_some(lease)
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.budget.used.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// Whole batches that the file lacks.
pub(crate) struct UnwrittenAppend {
    pub position: u64,
    pub base_offset: Offset,
    pub bytes: Bytes,
    /// Whether the bytes may go past the page cache.
    pub is_direct: bool,
    pub _lease: Lease,
}

/// Invariants:
/// - The appends follow one another without a gap. The file has all bytes before the first one.
/// - An append leaves only after it was written. So no write is under way while the tail is empty.
#[derive(Default)]
pub(crate) struct Tail {
    /// Locked for a whole write. Holds the unfinished block of the last write, if that was a direct one.
    writing: Mutex<Vec<u8>>,
    /// Never locked while the disk is used.
    held: Mutex<Held>,
}

#[derive(Default)]
struct Held {
    appends: VecDeque<UnwrittenAppend>,
    /// The last write failed.
    is_stuck: bool,
}

/// The disk had no room for a tail, or the process no descriptor. Nothing is lost or in doubt, because memory keeps the
/// bytes for another try.
///
/// This happens on a file system that copies on write, or that cannot reserve blocks.
#[derive(Debug, thiserror::Error)]
#[error("the newest records cannot be written to their segment now: {0}")]
struct Postponed(io::Error);

/// Whether an error says only that a tail must be written later.
pub(crate) fn is_postponed(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|inner| inner.is::<Postponed>())
}

/// Marks the error of a write whose bytes stay in memory.
pub(crate) fn postpone_if_transient(error: io::Error) -> io::Error {
    if disk::is_transient(&error) { io::Error::new(io::ErrorKind::StorageFull, Postponed(error)) } else { error }
}

impl Tail {
    pub(crate) fn push(&self, append: UnwrittenAppend) {
        let appends = &mut self.held.lock().appends;
        assert!(appends.back().is_none_or(|last| last.end() == append.position), "a tail has no gap");
        appends.push_back(append);
    }

    /// Whether the last write failed. The tail should not grow then, so that producers hear of a full disk.
    pub(crate) fn is_stuck(&self) -> bool {
        self.held.lock().is_stuck
    }

    /// Returns the position and the offset of the first batch that the file lacks.
    pub(crate) fn start(&self) -> Option<(u64, Offset)> {
        self.held.lock().appends.front().map(|first| (first.position, first.base_offset))
    }

    /// Returns the bytes of `range` that are here, and where they begin. The file has the bytes before them.
    pub(crate) fn read(&self, range: Range<u64>) -> (u64, Vec<Bytes>) {
        let appends = &self.held.lock().appends;
        let start = appends.front().map_or(range.end, |first| first.position.clamp(range.start, range.end));
        let first = appends.partition_point(|append| append.end() <= start);
        let parts = appends.range(first..).take_while(|append| append.position < range.end).map(|append| {
            let within = |position: u64| (position.clamp(append.position, append.end()) - append.position) as usize;
            append.bytes.slice(within(start)..within(range.end))
        });
        (start, parts.collect())
    }

    /// Writes all appends to `file`, without a sync. With the file's `path` the write may be direct, and then waits for
    /// the disk.
    pub(crate) fn write(&self, file: &File, path: Option<impl FnOnce() -> PathBuf>) -> io::Result<()> {
        if self.start().is_none() {
            return Ok(());
        }
        let mut last_block = self.writing.try_lock().unwrap_or_else(|| threads::blocking(|| self.writing.lock()));
        let (position, is_direct, parts) = {
            let appends = &self.held.lock().appends;
            let Some((first, last)) = appends.front().zip(appends.back()) else { return Ok(()) };
            let is_large = last.end() - first.position >= simulated::limit("direct bytes", DIRECT_BYTES_MIN);
            (first.position, last.is_direct && is_large, Vec::from_iter(appends.iter().map(|it| it.bytes.clone())))
        };
        let known_block = std::mem::take(&mut *last_block);
        let lease_buffer = || pool(Share::LogCache).try_lease(buffer_bytes(parts.iter().map(Bytes::len).sum()));
        let buffer = is_direct.then(lease_buffer).flatten();
        let direct = path
            .filter(|_| buffer.is_some())
            .and_then(|path| BlockWriter::beside(file, &path(), position, known_block));
        let written = match direct {
            Some(mut writer) => {
                simulated::reached("direct write of a segment");
                let written = writer.write(&Vec::from_iter(parts.iter().map(|part| &part[..])));
                written.map(|()| *last_block = writer.into_last_block())
            }
            None => file.write_vectored_at(&mut Vec::from_iter(parts.iter().map(|part| IoSlice::new(part))), position),
        };
        let mut held = self.held.lock();
        held.is_stuck = written.is_err();
        written.map_err(postpone_if_transient)?;
        // The rest gets memory of its own size, so that an idle partition keeps none.
        held.appends = held.appends.split_off(parts.len());
        Ok(())
    }

    /// Runs `work` while the tail is not being written. A direct write repeats the bytes before it in its first block.
    pub(crate) fn beside_writes<T>(&self, work: impl FnOnce() -> T) -> T {
        let _writing = self.writing.lock();
        work()
    }

    pub(crate) fn last_block_bytes(&self) -> usize {
        self.writing.try_lock().map_or(0, |block| block.capacity())
    }

    /// Must be called before bytes of the file are changed in another way. The tail must be empty.
    pub(crate) fn forget_last_block(&self) {
        *self.writing.lock() = Vec::new();
    }
}

impl UnwrittenAppend {
    fn end(&self) -> u64 {
        self.position + self.bytes.len() as u64
    }
}
