//! Keeps the next batches of a share partition in memory, so that many small fetches share one read of the log.

use super::error::ShareError;
use super::runs::Runs;
use super::types::Rules;
use super::window::Window;
use bytes::Bytes;
use highwater_budget::{LeasedBytes, Share, pool};
use highwater_ids::*;
use highwater_log::partition::reader::Remaining;
use highwater_records::batch::{self, BatchHeader};
use highwater_records::compression::Compression;
use highwater_replica::error::PartitionError;
use highwater_replica::partition::Partition;
use highwater_replica::request::ReadRequest;
use highwater_transfer::lookup::intact_batches;
use std::collections::VecDeque;

/// The bytes of a read of new records.
const READ_BYTES: usize = 1 << 20;
/// The bytes of a read for a redelivery, and of every read while memory is short.
const SMALL_READ_BYTES: usize = 128 << 10;
/// The bytes of a read for a record that has waited. Its neighbours are seldom due at the same time.
pub(crate) const SCATTERED_READ_BYTES: usize = 32 << 10;
/// The most bytes, and the most windows, that an ordered group keeps for its unfinished records.
const SPARE_BYTES_MAX: usize = 8 << 20;
const SPARE_WINDOWS_MAX: usize = 64;

/// The waits that the thread of a read allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Waits {
    None,
    /// The thread may wait for the disk or the bucket.
    Disk,
    /// It may also wait for the memory of decompressed records.
    Decoding,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct WantedRead {
    pub request: ReadRequest,
    pub is_redelivery: bool,
    /// The read is for new records of an ordered group, and needs a thread that may block.
    pub needs_keys: bool,
}

pub(crate) enum Found {
    Window(Window),
    /// The read needs a thread that may block.
    OnDisk,
    /// The read needs a thread that may decompress.
    Compressed,
    /// A download has begun. The partition's watchers hear of its end.
    InBucket,
    Nothing,
}

impl WantedRead {
    pub(crate) fn run(&self, source: &Partition, waits: Waits) -> Result<Found, ShareError> {
        let may_block = waits != Waits::None;
        if self.needs_keys && !may_block {
            return Ok(Found::OnDisk);
        }
        let read = if may_block {
            source.read(&self.request)
        } else {
            source.fetch(&self.request, None).map(|(outcome, _)| outcome)
        };
        // Only clients check CRCs otherwise, but a damaged key would put its record out of order.
        let checked = read.map(|outcome| outcome.chunk).and_then(|mut chunk| {
            if self.needs_keys {
                let intact = intact_batches(source, &chunk, self.request.offset)?;
                chunk.bytes.truncate(intact.last().map_or(0, |last| last.position + last.size));
            }
            Ok(chunk)
        });
        let chunk = match checked {
            Ok(chunk) => chunk,
            // The log start has moved, and the next attempt follows it.
            Err(PartitionError::OutOfRange { .. } | PartitionError::OffsetNotAvailable) => return Ok(Found::Nothing),
            Err(error @ (PartitionError::Storage(_) | PartitionError::Damaged { .. })) => {
                return Err(ShareError::Unreadable(error.to_string()));
            }
            Err(_) => return Err(ShareError::NotLeader),
        };
        if waits == Waits::Disk && batch::batches(&chunk.bytes).flatten().any(|it| self.decompresses(&it.header)) {
            return Ok(Found::Compressed);
        }
        let window = Window::new(self.request.offset, &chunk, may_block)
            .and_then(|window| if self.needs_keys { window.map(Window::with_keys).transpose() } else { Ok(window) })
            .map_err(|error| ShareError::Unreadable(format!("a batch in the log cannot be read: {error}")))?;
        Ok(match window {
            Some(window) => Found::Window(window),
            None if chunk.rest == Remaining::InBucket => Found::InBucket,
            None if !may_block && (chunk.rest == Remaining::OnDisk || !chunk.bytes.is_empty()) => Found::OnDisk,
            None => Found::Nothing,
        })
    }

    fn decompresses(&self, header: &BatchHeader) -> bool {
        header.compression() != Ok(Compression::None) && (self.needs_keys || !header.has_all_records())
    }
}

/// One window for new records and one for redeliveries, so that a failing record does not push out the new ones.
#[derive(Default)]
pub(crate) struct ReadAhead {
    windows: [Option<Window>; 2],
    /// Former windows of an ordered group, the newest first. Most blocked records are delivered soon after their
    /// neighbours, but one by one, so each would otherwise cost a read of its batch.
    spares: VecDeque<Window>,
}

impl ReadAhead {
    pub(crate) fn window_at(&self, offset: Offset, needs_keys: bool) -> Option<&Window> {
        let mut all = self.windows.iter().flatten().chain(&self.spares);
        all.find(|window| window.offsets.contains(&offset) && (window.has_keys() || !needs_keys))
    }

    pub(crate) fn plan(&self, offset: Offset, is_redelivery: bool, epoch: LeaderEpoch, rules: &Rules) -> WantedRead {
        let max_bytes = match is_redelivery {
            true if rules.defers() => SCATTERED_READ_BYTES,
            false if pool(Share::QueueCache).available() > 8 * READ_BYTES => READ_BYTES,
            _ => SMALL_READ_BYTES,
        };
        let request = ReadRequest { read_committed: rules.read_committed, ..ReadRequest::at(offset, max_bytes, epoch) };
        WantedRead { request, is_redelivery, needs_keys: rules.is_ordered && !is_redelivery }
    }

    /// The window counts until the last response with a part of it is sent.
    pub(crate) fn keep(&mut self, read: &WantedRead, mut window: Window, rules: &Rules) {
        let memory = pool(Share::QueueCache).charge(window.size());
        window.bytes = Bytes::from_owner(LeasedBytes(window.bytes, memory));
        if read.is_redelivery {
            window.widen();
        }
        let former = self.windows[usize::from(read.is_redelivery)].replace(window);
        self.spare(former, rules);
    }

    /// Gives up the windows that end at or below `next`, the first offset that a fetch may want (KAFKA-19389).
    pub(crate) fn trim(&mut self, next: Offset, runs: &Runs, rules: &Rules) {
        for lane in 0..self.windows.len() {
            let passed = self.windows[lane].take_if(|window| window.offsets.end <= next || is_memory_short());
            self.spare(passed, rules);
        }
        self.spares.retain(|window| runs.overlapping(window.offsets.clone()).next().is_some());
    }

    /// Drops spare windows until they fit their limits, and leave the pool to those that are needed.
    pub(crate) fn limit_spares(&mut self) {
        if self.spares.len() > SPARE_WINDOWS_MAX {
            // A window of new records serves far more deliveries than one that was read for a single record.
            let oldest_small = self.spares.iter().rposition(|window| !window.has_keys());
            self.spares.remove(oldest_small.unwrap_or(SPARE_WINDOWS_MAX));
        }
        let is_full = |spares: &VecDeque<Window>| spares.iter().map(Window::size).sum::<usize>() > SPARE_BYTES_MAX;
        while !self.spares.is_empty() && (is_full(&self.spares) || !may_lend_windows() || is_memory_short()) {
            self.spares.pop_back();
        }
    }

    pub(crate) fn clear(&mut self) {
        *self = ReadAhead::default();
    }

    fn spare(&mut self, window: Option<Window>, rules: &Rules) {
        if let Some(window) = window.filter(|_| rules.is_ordered) {
            self.spares.push_front(window);
            self.limit_spares();
        }
    }
}

/// Whether a fetch must leave no window behind.
pub(crate) fn is_memory_short() -> bool {
    pool(Share::QueueCache).available() == 0 || pool(Share::QueueCache).waiting() > 0
}

/// Whether a response may keep a window alive. Its client may never take it.
pub(crate) fn may_lend_windows() -> bool {
    pool(Share::QueueCache).used() < pool(Share::QueueCache).limit() / 4
}
