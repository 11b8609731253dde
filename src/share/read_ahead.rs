//! Keeps the next batches of a share partition in memory, so that many small fetches share one read of the log.

use super::error::ShareError;
use super::lookup::intact_batches;
use super::types::Rules;
use super::window::Window;
use bytes::Bytes;
use highwater_budget::{LeasedBytes, Share, pool};
use highwater_ids::*;
use highwater_log::partition::reader::Remaining;
use highwater_replica::error::PartitionError;
use highwater_replica::partition::Partition;
use highwater_replica::request::ReadRequest;

/// The bytes of a read of new records.
const READ_BYTES: usize = 1 << 20;
/// The bytes of a read for a redelivery, and of every read while memory is short.
const SMALL_READ_BYTES: usize = 128 << 10;
/// The bytes of a read for a record that has waited. Its neighbours are seldom due at the same time.
pub(crate) const SCATTERED_READ_BYTES: usize = 32 << 10;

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
    /// A download has begun. The partition's watchers hear of its end.
    InBucket,
    Nothing,
}

impl WantedRead {
    /// Reads the log. If it `may_block`, it waits for the disk or the bucket, and decompresses compacted batches.
    pub(crate) fn run(&self, source: &Partition, may_block: bool) -> Result<Found, ShareError> {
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
}

/// One window for new records and one for redeliveries, so that a failing record does not push out the new ones.
#[derive(Default)]
pub(crate) struct ReadAhead {
    windows: [Option<Window>; 2],
}

impl ReadAhead {
    pub(crate) fn window_at(&self, offset: Offset, needs_keys: bool) -> Option<&Window> {
        self.windows
            .iter()
            .flatten()
            .find(|window| window.offsets.contains(&offset) && (window.has_keys() || !needs_keys))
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
    pub(crate) fn keep(&mut self, read: &WantedRead, mut window: Window) {
        let memory = pool(Share::QueueCache).charge(window.size());
        window.bytes = Bytes::from_owner(LeasedBytes(window.bytes, memory));
        self.windows[usize::from(read.is_redelivery)] = Some(window);
    }

    /// Drops the windows that end at or below `next`, the first offset that a fetch may want (KAFKA-19389).
    pub(crate) fn trim(&mut self, next: Offset) {
        for window in &mut self.windows {
            window.take_if(|window| window.offsets.end <= next || is_memory_short());
        }
    }

    pub(crate) fn clear(&mut self) {
        self.trim(Offset(i64::MAX));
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
