//! Removing the start of a log: on request, or because segments are too old or too many (retention.ms,
//! retention.bytes). Retention also rolls the active segment in time.

use super::checkpoint::PendingLogStart;
use super::log::PartitionLog;
use super::segment_list::bytes_of;
use crate::config::LogConfig;
use crate::segment::Segment;
use highwater_ids::*;
use highwater_platform::{clock, disk, threads};
use std::io;
use std::sync::Arc;

/// An active segment with only deleted records is removed from this size on. Streams and schedules empty their logs
/// all the time, and a roll costs several files and syncs.
const EMPTIED_BYTES_MIN: u64 = 1 << 20;

/// The facts about a sealed segment by which retention decides.
#[derive(Clone, Copy, Debug)]
struct SegmentSummary {
    /// Where the next segment begins.
    end: Offset,
    bytes: u64,
    /// The time from which the segment's age counts.
    newest_ms: i64,
}

/// Returns the time from which a segment's age counts: its largest timestamp, or its last write if it has none. With
/// `from_write` it is the earlier of the two.
fn newest_ms(segment: &Segment, from_write: bool) -> io::Result<i64> {
    match segment.newest()? {
        Some((newest_ms, _)) if !from_write => Ok(newest_ms),
        newest => {
            // The file does not show the time of an append that is still in the tail.
            let has_tail = segment.tail.start().is_some();
            let written_ms = if has_tail { clock::wall_ms() } else { disk::modified_ms(&segment.log.path())? };
            Ok(written_ms.min(newest.map_or(i64::MAX, |(newest_ms, _)| newest_ms)))
        }
    }
}

/// Whether the oldest segment of a log of `total_bytes` is removed. A segment that must stay keeps all after it.
fn is_removable(
    oldest: SegmentSummary,
    total_bytes: u64,
    config: &LogConfig,
    log_start: Offset,
    high_watermark: Offset,
    now_ms: i64,
) -> bool {
    let too_old = config.retention_ms >= 0 && now_ms.saturating_sub(oldest.newest_ms) > config.retention_ms;
    let too_much =
        u64::try_from(config.retention_bytes).is_ok_and(|max| total_bytes.saturating_sub(oldest.bytes) >= max);
    oldest.end <= high_watermark && (oldest.end <= log_start || (config.delete && (too_old || too_much)))
}

impl PartitionLog {
    /// Rolls the active segment if its time has come, and removes whole segments by retention. Records at or above
    /// `high_watermark` stay. Also forgets expired producers. Returns the bytes freed.
    pub fn apply_retention(&mut self, now_ms: i64, high_watermark: Offset) -> io::Result<u64> {
        if self.is_offline() {
            return Ok(0);
        }
        self.expire_producers(now_ms, i64::MAX);
        self.producers.keep_within(self.config.producers_max, &self.folder);
        self.forget_replicated_markers(high_watermark);
        // A recovery or a truncation leaves the rows in memory. The next append reports a failed disk.
        let _ = self.spill_aborted();
        self.retain(now_ms, high_watermark).inspect_err(|error| self.go_offline_unless_transient(error))
    }

    fn retain(&mut self, now_ms: i64, high_watermark: Offset) -> io::Result<u64> {
        if self.must_roll_emptied() || self.must_roll_by_time(now_ms)? {
            match self.roll() {
                // On a full disk the sealed segments can still go.
                Err(error) if !disk::is_transient(&error) => return Err(error),
                _ => {}
            }
        }
        match self.count_due(now_ms, high_watermark)? {
            0 => Ok(0),
            count => self.drop_oldest(count),
        }
    }

    /// Returns where the log will start after retention, if retention removes anything now.
    pub fn log_start_after_retention(
        &self,
        now_ms: i64,
        high_watermark: Offset,
    ) -> io::Result<Option<PendingLogStart>> {
        let count = self.count_due(now_ms, high_watermark)?;
        Ok((count > 0).then(|| self.pending_log_start(self.log_start().max(self.segments[count].base))))
    }

    /// Returns how many of the oldest segments retention removes now.
    fn count_due(&self, now_ms: i64, high_watermark: Offset) -> io::Result<usize> {
        // The search ends at the first segment that stays, because the time of each may take a system call.
        let (mut bytes, start) = (self.segments.bytes(), self.log_start());
        for (count, pair) in self.segments.windows(2).enumerate() {
            let newest_ms = newest_ms(&pair[0], self.config.ages_from_write)?;
            let oldest = SegmentSummary { end: pair[1].base, bytes: pair[0].size(), newest_ms };
            if !is_removable(oldest, bytes, &self.config, start, high_watermark, now_ms) {
                return Ok(count);
            }
            bytes -= oldest.bytes;
        }
        Ok(self.segments.len() - 1)
    }

    /// Whether the active segment has only deleted records, and is worth a roll to remove it.
    fn must_roll_emptied(&self) -> bool {
        self.log_start() == self.log_end() && self.active().size() >= EMPTIED_BYTES_MIN && self.context.files.may_hold()
    }

    /// Whether the active segment must be rolled. It must if it is older than segment.ms, by the clock or by its
    /// records' own time, or if all its records are older than retention.ms. Without that roll, records of a quiet
    /// partition would never expire.
    fn must_roll_by_time(&mut self, now_ms: i64) -> io::Result<bool> {
        if self.active().size() == 0 || !self.context.files.may_hold() {
            return Ok(false);
        }
        self.writer.age.read_first_batch(self.segments.active())?;
        let active = self.active();
        let expired = self.config.delete
            && self.config.retention_ms >= 0
            && active.newest()?.is_some()
            && now_ms.saturating_sub(newest_ms(active, self.config.ages_from_write)?) > self.config.retention_ms;
        let age = &self.writer.age;
        let spans_too_long = active.newest()?.is_some_and(|(newest_ms, _)| age.is_old_for(&self.config, newest_ms));
        let is_old = spans_too_long || age.is_old(&self.config, now_ms);
        // Compaction must reach records in time, and joins small segments itself once they are old enough.
        let must_grow = match self.config.compact {
            true => {
                let age_ms = age.first_ms().map_or(0, |first_ms| now_ms.saturating_sub(first_ms));
                age_ms < self.config.min_compaction_lag_ms && self.must_wait_for_removals()
            }
            false => self.must_grow(),
        };
        if must_grow && (is_old || active.size() > self.config.segment_bytes) {
            self.memory.pool().refuse();
        }
        Ok(expired || is_old && !must_grow)
    }

    /// Returns the new log start, to be written down before [`advance_log_start`](PartitionLog::advance_log_start).
    /// That call then need not wait for the disk.
    pub fn pending_log_start(&self, offset: Offset) -> PendingLogStart {
        PendingLogStart::new(self.checkpoint.clone(), self.generation(), offset)
    }

    /// Raises the log start, for DeleteRecords or because a follower saw that the leader's has risen. Records below it
    /// are not visible any more, and whole segments below it are removed. An offset past the log's end is refused: that
    /// follower must call `restart_at`.
    pub fn advance_log_start(&mut self, offset: Offset) -> io::Result<()> {
        self.check_writable()?;
        if offset <= self.log_start() {
            return Ok(());
        }
        if offset > self.log_end() {
            let reason = format!("log start {offset} is past the log's end {}", self.log_end());
            return Err(io::Error::new(io::ErrorKind::InvalidInput, reason));
        }
        self.segments.raise_start(offset);
        let below = self.segments.count_below(offset);
        threads::blocking(|| self.drop_oldest(below)).map_err(|error| self.offline_after(error))?;
        Ok(())
    }

    /// Removes the `count` oldest segments, never the active one, and returns the bytes freed. The log then starts at
    /// the first segment left, or later.
    fn drop_oldest(&mut self, count: usize) -> io::Result<u64> {
        let removed = self.segments.remove_oldest(count);
        let freed = bytes_of(&removed);
        self.publish_view();
        if count > 0 {
            self.published.restart_reads();
        }
        self.epochs.truncate_start(self.log_start());
        self.forget_aborted_below(self.log_start());
        match self.checkpoint.note_log_start(self.log_start()) {
            // A full disk, or too many open files, must not keep records from being deleted.
            Err(error) if !disk::is_transient(&error) => return Err(error),
            _ => {}
        }
        self.discard(removed);
        if self.damage().is_some_and(|damage| !damage.is_cut()) {
            self.drop_damage_outside();
        }
        Ok(freed)
    }

    /// Removes the segments below the log start that an earlier run has left.
    pub(crate) fn discard_deleted_segments(&mut self) {
        let removed = self.segments.remove_oldest(self.segments.count_below(self.log_start()));
        self.publish_view();
        self.discard(removed);
    }

    /// Hands former first segments to the remover. Unsynced ones are still flushed, because a recovery that found one
    /// of them torn would cut off all later records.
    fn discard(&mut self, removed: Vec<Arc<Segment>>) {
        let snapshots = self.snapshots.take_below(self.segments[0].base);
        if !removed.is_empty() || !snapshots.is_empty() {
            self.discarded.add(removed.iter().map(|segment| segment.base).chain(snapshots), &self.context.remover);
            // Closing a removed file for the last time waits until the disk has freed its blocks.
            self.context.remover.close_later(Box::new(removed));
        }
    }

    /// Returns the end of the last sealed segment that ends at or below `upper`, or else the first segment's base.
    pub fn sealed_end(&self, upper: Offset) -> Offset {
        self.segments[self.segments.count_below(upper)].base
    }

    /// Returns the end of the oldest segments whose records are older than `age_ms`, or behind which the log has `bytes`.
    /// A negative limit is none. The result lies between the log start and `upper`.
    pub fn expired_end(&self, age_ms: i64, bytes: i64, now_ms: i64, upper: Offset) -> io::Result<Offset> {
        self.end_beyond((age_ms, bytes), false, now_ms, upper)
    }

    /// As [`expired_end`](PartitionLog::expired_end), but a segment is at least as old as its last write. So a record
    /// from the future delays no upload.
    pub fn lagging_end(&self, age_ms: i64, bytes: i64, now_ms: i64, upper: Offset) -> io::Result<Offset> {
        self.end_beyond((age_ms, bytes), true, now_ms, upper)
    }

    fn end_beyond(
        &self,
        (age_ms, bytes): (i64, i64),
        from_write: bool,
        now_ms: i64,
        upper: Offset,
    ) -> io::Result<Offset> {
        let (mut expired_end, mut bytes_behind) = (self.log_start(), self.size_bytes());
        for (index, segment) in self.segments.iter().enumerate().filter(|(_, segment)| segment.size() > 0) {
            let next = self.segments.get(index + 1);
            let end = next.map_or(self.log_end(), |next| next.base);
            let newest_ms = newest_ms(segment, from_write)?;
            bytes_behind -= segment.size();
            let is_old = age_ms >= 0 && now_ms.saturating_sub(newest_ms) > age_ms;
            let is_far = next.is_some() && u64::try_from(bytes).is_ok_and(|bytes| bytes_behind >= bytes);
            if end > expired_end && (end > upper || !(is_old || is_far)) {
                break;
            }
            expired_end = expired_end.max(end);
        }
        Ok(expired_end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::config;

    fn ages(segments: &[(i64, u64, i64)]) -> Vec<SegmentSummary> {
        segments
            .iter()
            .map(|(end, bytes, newest_ms)| SegmentSummary { end: Offset(*end), bytes: *bytes, newest_ms: *newest_ms })
            .collect()
    }

    fn removable(config: &LogConfig, log_start: i64, high_watermark: i64) -> usize {
        let sealed = ages(&[(10, 100, 1_000), (20, 100, 5_000), (30, 100, 2_000), (40, 100, 9_000)]);
        // The active segment has 50 bytes.
        count_removable(&sealed, 450, config, Offset(log_start), Offset(high_watermark), 10_000)
    }

    fn count_removable(
        sealed: &[SegmentSummary],
        mut bytes: u64,
        config: &LogConfig,
        start: Offset,
        high: Offset,
        now_ms: i64,
    ) -> usize {
        let goes = |oldest: &&SegmentSummary| {
            let goes = is_removable(**oldest, bytes, config, start, high, now_ms);
            bytes = bytes.saturating_sub(oldest.bytes);
            goes
        };
        sealed.iter().take_while(goes).count()
    }

    #[test]
    fn retention_by_time_removes_segments_in_order() {
        let config = LogConfig { retention_ms: 7_000, retention_bytes: -1, ..config() };
        assert_eq!(removable(&config, 0, 100), 1, "the second segment is too new, and keeps the third");
        assert_eq!(removable(&LogConfig { retention_ms: 4_000, ..config.clone() }, 0, 100), 3);
        assert_eq!(removable(&LogConfig { retention_ms: -1, ..config.clone() }, 0, 100), 0);
        assert_eq!(
            removable(&LogConfig { retention_ms: 0, ..config.clone() }, 0, 25),
            2,
            "not past the high watermark"
        );
        assert_eq!(removable(&LogConfig { delete: false, compact: true, ..config }, 0, 100), 0);
    }

    #[test]
    fn retention_by_size_keeps_at_least_retention_bytes() {
        let config = LogConfig { retention_ms: -1, ..config() };
        let with = |retention_bytes| removable(&LogConfig { retention_bytes, ..config.clone() }, 0, 100);
        assert_eq!(with(-1), 0);
        assert_eq!(with(450), 0);
        assert_eq!(with(351), 0);
        assert_eq!(with(350), 1);
        assert_eq!(with(0), 4);
    }

    #[test]
    fn deleted_records_go_under_any_policy() {
        let config = LogConfig { retention_ms: -1, retention_bytes: -1, delete: false, compact: true, ..config() };
        assert_eq!(removable(&config, 25, 100), 2);
        assert_eq!(removable(&config, 25, 15), 1);
    }
}
