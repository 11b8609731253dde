//! Keeps a log within the node's memory: counts its parts, forgets its dead producers, and limits its segments.

use super::log::PartitionLog;
use super::producer_snapshot::PRODUCER_BYTES_MAX;
use highwater_ids::Offset;
use highwater_platform::disk;
use std::io;

/// The memory of a replica without its segments, and that of one segment.
const REPLICA_BYTES: usize = 4_096;
const SEGMENT_BYTES: usize = 1_024;
/// While memory is short, a log with this many segments rolls only those that hold an eighth of it.
const MANY_SEGMENTS: usize = 16;
const GROWTH_FRACTION: u64 = 8;
/// Beyond the share, a log with this many segments rolls only large ones.
const FEW_SEGMENTS: usize = 3;
const LARGE_SEGMENT_BYTES: u64 = 1 << 30;
/// While memory is short, index rows above this size and aborted transactions in blocks of these rows go to files.
const SHORT_ROWS_BYTES: usize = 1_024;
const SHORT_ABORTED_ROWS: usize = 128;

impl PartitionLog {
    /// Forgets the producers that have expired, or that were silent for longer than `silence_ms_max`.
    pub fn expire_producers(&mut self, now_ms: i64, silence_ms_max: i64) {
        let before = self.producers.len();
        self.producers.expire(now_ms, self.config.producer_id_expiration_ms.min(silence_ms_max));
        self.note_forgotten_producers(before);
    }

    /// Returns the offset below which a follower need not remember the producers of the batches that it copies.
    ///
    /// It is zero until the batches that replace the older ones are committed. A follower joins the ISR at the high
    /// watermark, and may lead without them.
    pub fn producers_start(&self, high_watermark: Offset) -> Offset {
        if high_watermark >= self.producers_start_as_of { self.producers_start } else { Offset::ZERO }
    }

    /// Forgets dead producers after a follower has copied old batches from the offset `from` on. `leaders_start` is the
    /// leader's [`PartitionLog::producers_start`], or zero.
    pub fn forget_copied_producers(&mut self, from: Offset, leaders_start: Offset) {
        let before = self.producers.len();
        if from < leaders_start {
            self.producers.forget_below(leaders_start);
        }
        self.producers.bound_history();
        self.note_forgotten_producers(before);
    }

    fn note_forgotten_producers(&mut self, before: usize) {
        if self.producers.len() < before {
            self.recovery_point.forgotten_producers += before - self.producers.len();
            self.find_producers_start();
        }
    }

    pub(super) fn find_producers_start(&mut self) {
        self.producers_start = self.producers.first_offset().unwrap_or(self.log_end());
        self.producers_start_as_of = self.log_end();
    }

    /// Frees memory and files that the log no longer needs. Truncations and uploads do not usually reach below
    /// `settled_end`. May wait for the disk.
    pub fn tidy(&mut self, settled_end: Offset) {
        if !self.is_offline()
            && let Err(error) = self.shrink_files(settled_end).and_then(|()| self.shrink_memory())
            && !disk::is_open_failure(&error)
        {
            self.go_offline_unless_transient(&error);
        }
        self.account_memory();
    }

    fn shrink_files(&mut self, settled_end: Offset) -> io::Result<()> {
        let settled = self.segments.count_below(settled_end.min(self.durability.synced_segments_end()));
        self.snapshots.thin_out(&self.segments[..settled]);
        // An idle log would keep the producers of its last roll for ever.
        let is_idle = self.active().size() == 0 && !self.has_unsynced_segments();
        if is_idle
            && std::mem::take(&mut self.recovery_point.forgotten_producers) > 0
            && self.snapshots.bytes_at(self.log_end()) > self.producers.len() as u64 * PRODUCER_BYTES_MAX
        {
            self.snapshots.write(self.log_end(), &self.producers, &self.context.free_space, true)?;
        }
        self.remove_sealed_recovery_point()
    }

    fn shrink_memory(&mut self) -> io::Result<()> {
        if !self.is_memory_short() {
            return Ok(());
        }
        if self.active().unwritten_rows_bytes() > SHORT_ROWS_BYTES {
            self.active().write_indexes()?;
        }
        let rows = self.config.aborted_block_rows.min(SHORT_ABORTED_ROWS);
        self.producers.spill_aborted(rows, &self.folder, &self.context.free_space)
    }

    /// Charges the log's parts as they are now. They grow slowly, so appends leave this to rolls and to `tidy`.
    pub(crate) fn account_memory(&mut self) {
        // The readers' view has a copy of the epochs.
        let epochs = 2 * size_of_val(self.epochs.entries());
        let aborted = self.producers.aborted.as_ref().map_or(0, |index| index.memory_bytes());
        let active = self.active().unwritten_rows_bytes() + self.active().tail.last_block_bytes();
        self.memory.resize(REPLICA_BYTES + self.segments.len() * SEGMENT_BYTES + epochs + aborted + active);
    }

    /// Whether a segment that is due may end now. A rolled segment keeps its file open until it is synced, and takes
    /// memory for as long as it lives.
    pub(super) fn may_roll(&self) -> bool {
        self.context.files.may_hold() && !self.must_grow()
    }

    /// While memory is short, segments grow with their log, so that their number rises only with the logarithm of its
    /// size.
    pub(super) fn must_grow(&self) -> bool {
        let bytes_min = (self.size_bytes() / GROWTH_FRACTION).min(LARGE_SEGMENT_BYTES);
        self.segments.len() >= MANY_SEGMENTS && self.active().size() < bytes_min && self.is_memory_short()
            || self.must_wait_for_removals()
    }

    /// Beyond the share, a log rolls again only once retention has removed older segments. It may then hold twice the
    /// records that retention asks for.
    pub(super) fn must_wait_for_removals(&self) -> bool {
        let pool = self.memory.pool();
        self.segments.len() >= FEW_SEGMENTS
            && self.active().size() < LARGE_SEGMENT_BYTES
            && pool.used() > pool.capacity()
    }

    /// The last quarter of the share is left for new replicas.
    fn is_memory_short(&self) -> bool {
        self.memory.pool().available() < self.memory.pool().limit() / 4
    }
}
