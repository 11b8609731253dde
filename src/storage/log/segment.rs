//! One segment: a `.log` of whole batches, named by its base offset, and its two indexes.
//!
//! There are three ways through its batches. `walk` steps from header to header, `batch_check` also checks one batch's
//! CRC, and `scan` checks a whole file up to the first bad batch.
//!
//! A segment is shared between the log that owns it and its readers. Only the owner changes it; readers see bytes below
//! `size`, which is stored after the bytes were written. The newest bytes may be in the `tail` instead of the file, and
//! `content` reads both.

use self::content::Content;
use self::offset_index::OffsetIndex;
use self::tail::Tail;
use self::time_index::{TimeIndex, TimeIndexRow};
use self::walk::{LocatedBatch, Walk};
use super::disk::folder::open_files::{LazyFile, OpenFiles};
use super::disk::folder::remover::Remover;
use super::error::ReadError;
use highwater_ids::*;
use highwater_platform::disk::{self, Reach};
use highwater_platform::threads;
use highwater_records::batch::BatchHeader;
use parking_lot::Mutex;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

pub(crate) mod batch_check;
pub(crate) mod content;
pub(crate) mod flipped_bit;
pub(crate) mod offset_index;
pub(crate) mod rebuild;
pub(crate) mod reindex;
pub(crate) mod salvage;
pub(crate) mod scan;
pub(crate) mod table;
pub(crate) mod tail;
pub(crate) mod time_index;
mod torn_write;
pub(crate) mod walk;

/// Largest size of a segment. Positions in the index have four bytes, and Kafka reads them as signed.
pub(crate) const SEGMENT_BYTES_MAX: u64 = i32::MAX as u64;

/// One segment, open or not.
pub(crate) struct Segment {
    /// Differs from the ids of all other segments of this process. Compaction replaces a segment by one with the same
    /// base offset.
    pub id: u64,
    pub base: Offset,
    /// Bytes of whole batches. The file may be longer: preallocation, or the remains of a failed write.
    size: AtomicU64,
    /// The file, which lacks the bytes of `tail`.
    pub log: Arc<LazyFile>,
    pub tail: Tail,
    offsets: OffsetIndex,
    times: TimeIndex,
    newest: Mutex<Newest>,
}

static NEXT_ID: AtomicU64 = AtomicU64::new(0);

/// The largest timestamp of a segment, and the last offset of the first batch that has it.
#[derive(Clone, Copy)]
enum Newest {
    /// Not looked up since the segment was opened. The last row of the time index has it.
    Unread,
    Known(Option<(i64, Offset)>),
}

impl Segment {
    /// Makes a segment without bytes, and perhaps without a file.
    pub(crate) fn empty(files: &Arc<OpenFiles>, folder: &Arc<Path>, base: Offset) -> Arc<Segment> {
        Self::empty_with_names(files, folder, base, |extension| file_name(base, extension))
    }

    /// Makes a segment without bytes, whose files have the names that `name` gives them by their extension.
    pub(crate) fn empty_with_names(
        files: &Arc<OpenFiles>,
        folder: &Arc<Path>,
        base: Offset,
        name: impl Fn(&str) -> String,
    ) -> Arc<Segment> {
        Arc::new(Segment {
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            base,
            size: AtomicU64::new(0),
            log: LazyFile::new(files, folder, name("log")),
            tail: Tail::default(),
            offsets: OffsetIndex::empty(LazyFile::new(files, folder, name("index"))),
            times: TimeIndex::empty(LazyFile::new(files, folder, name("timeindex"))),
            newest: Mutex::new(Newest::Known(None)),
        })
    }

    /// Opens a segment whose indexes on disk are good.
    pub(crate) fn existing(files: &Arc<OpenFiles>, folder: &Arc<Path>, base: Offset, size: u64) -> Arc<Segment> {
        Arc::new(Segment {
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            base,
            size: AtomicU64::new(size),
            log: LazyFile::new(files, folder, file_name(base, "log")),
            tail: Tail::default(),
            offsets: OffsetIndex::existing(LazyFile::new(files, folder, file_name(base, "index"))),
            times: TimeIndex::existing(LazyFile::new(files, folder, file_name(base, "timeindex"))),
            newest: Mutex::new(Newest::Unread),
        })
    }

    pub(crate) fn size(&self) -> u64 {
        self.size.load(Ordering::Acquire)
    }

    /// Returns how many bytes of whole batches the file has.
    pub(crate) fn written_size(&self) -> u64 {
        let size = self.size();
        self.tail.start().map_or(size, |(position, _)| position.min(size))
    }

    /// Opens the segment for reads that may wait for the disk.
    pub(crate) fn content(&self) -> io::Result<Content<'_>> {
        self.content_within(Reach::Disk)
    }

    pub(crate) fn content_within(&self, reach: Reach) -> io::Result<Content<'_>> {
        Ok(Content::new(self.log.get_within(reach)?, &self.tail, reach))
    }

    /// Writes the tail to `file`, which is this segment's. It may wait for the disk, but it does not sync.
    pub(crate) fn write_tail(&self, file: &disk::File) -> io::Result<()> {
        self.tail.write(file, Some(|| self.log.path()))
    }

    /// Writes the tail to the page cache, so that the owner can go on to change the file itself.
    pub(crate) fn empty_tail(&self) -> io::Result<()> {
        if self.tail.start().is_some() {
            self.tail.write(&*self.log.get()?, None::<fn() -> PathBuf>)?;
        }
        self.tail.forget_last_block();
        Ok(())
    }

    /// Shows the bytes below `size` to readers.
    pub(crate) fn publish_size(&self, size: u64) {
        self.size.store(size, Ordering::Release);
    }

    /// Whether the index can hold the offset `last`, which it stores relative to the segment's base.
    pub(crate) fn can_index(&self, last: Offset) -> bool {
        last - self.base <= i64::from(i32::MAX)
    }

    fn relative(&self, offset: Offset) -> u32 {
        u32::try_from((offset - self.base).max(0)).unwrap_or(u32::MAX)
    }

    fn absolute(&self, relative: u32) -> Offset {
        self.base + i64::from(relative)
    }

    /// Notes a batch for the indexes, in memory only. `since_index` counts the bytes since the last row. A new row is
    /// made when it exceeds `interval`.
    pub(crate) fn note(
        &self,
        header: &BatchHeader,
        position: u64,
        since_index: &mut u64,
        interval: u32,
    ) -> io::Result<()> {
        let last = header.last_offset();
        let newest = {
            let mut newest = self.newest.lock();
            let mut known = self.known(&mut newest)?;
            note_newest(&mut known, header);
            *newest = Newest::Known(known);
            known
        };
        if *since_index > u64::from(interval) {
            self.offsets.add(self.relative(last), u32::try_from(position).unwrap_or(u32::MAX))?;
            if let Some((timestamp_ms, offset)) = newest {
                self.times.push_if_later(TimeIndexRow { timestamp_ms, relative: self.relative(offset) })?;
            }
            *since_index = 0;
        }
        *since_index += header.size() as u64;
        Ok(())
    }

    /// Returns the position and the end offset of the last batch that the index knows at or before `position`.
    pub(crate) fn indexed_batch_up_to(&self, position: u64) -> io::Result<Option<(u64, Offset)>> {
        Ok(self.offsets.last_up_to(position)?.map(|row| (u64::from(row.position), self.absolute(row.relative) + 1)))
    }

    /// The size of the larger index in bytes.
    pub(crate) fn index_bytes(&self) -> u64 {
        self.offsets.bytes().max(self.times.bytes())
    }

    /// Returns the sizes of the offset index and of the time index, once they are loaded.
    pub(crate) fn index_lengths(&self) -> [u64; 2] {
        [self.offsets.bytes(), self.times.bytes()]
    }

    /// Reads the ends of the indexes, so that [`Segment::note`] needs no file.
    pub(crate) fn load_indexes(&self) -> io::Result<()> {
        self.offsets.last().and(self.times.last()).and(self.newest()).map(drop)
    }

    /// Returns the memory of the index rows that no file has yet.
    pub(crate) fn unwritten_rows_bytes(&self) -> usize {
        self.offsets.memory_bytes() + self.times.memory_bytes()
    }

    /// Whether the batches end at `end`. This looks only at the last few of them.
    pub(crate) fn ends_at(&self, end: Offset) -> bool {
        if self.size() == 0 {
            return self.base == end;
        }
        matches!(self.locate(Offset(end.0 - 1)), Ok(Some(last)) if last.end() == self.size() && last.header.end_offset() == end)
    }

    pub(crate) fn spill_if_many(&self) -> io::Result<()> {
        self.offsets.spill_if_many()?;
        self.times.spill_if_many()
    }

    /// Writes both indexes to their files, without a sync. The time index ends with the segment's largest timestamp.
    pub(crate) fn write_indexes(&self) -> io::Result<Vec<Arc<disk::File>>> {
        if let Some((timestamp_ms, offset)) = self.newest()? {
            self.times.push_if_later(TimeIndexRow { timestamp_ms, relative: self.relative(offset) })?;
        }
        Ok([self.offsets.spill()?, self.times.spill()?].into_iter().flatten().collect())
    }

    /// The largest timestamp and the last offset of the batch that has it; `None` if no batch has one.
    pub(crate) fn newest(&self) -> io::Result<Option<(i64, Offset)>> {
        self.known(&mut self.newest.lock())
    }

    fn known(&self, newest: &mut Newest) -> io::Result<Option<(i64, Offset)>> {
        Ok(match *newest {
            Newest::Known(known) => known,
            Newest::Unread => {
                let known = threads::blocking(|| self.read_newest())?;
                *newest = Newest::Known(known);
                known
            }
        })
    }

    /// Reads the largest timestamp from the time index. The index has no checksum, and retention deletes by this time.
    /// So the batches count if they contradict the index.
    fn read_newest(&self) -> io::Result<Option<(i64, Offset)>> {
        let row = self.times.last()?;
        let indexed = row.map(|row| (row.timestamp_ms, self.absolute(row.relative)));
        let is_confirmed =
            if self.times.has_lost_end() { Ok(false) } else { row.map_or(Ok(true), |row| self.is_confirmed(row)) };
        let found = match is_confirmed {
            Ok(true) => Ok(indexed),
            Ok(false) | Err(ReadError::Damaged(_)) => self.newest_of_good_batches(indexed),
            Err(error) => Err(error),
        };
        match found {
            Ok(found) if found != indexed => {
                logging::warn!(
                    path = %self.log.path().display(),
                    "the time index of this segment is damaged, so its times are read from its batches; check the disk"
                );
                Ok(found)
            }
            Err(ReadError::Disk(error)) if !disk::is_unreadable(&error) => Err(error),
            _ => Ok(indexed),
        }
    }

    /// Whether the batch that a row of the time index names has that row's timestamp.
    fn is_confirmed(&self, row: TimeIndexRow) -> Result<bool, ReadError> {
        let offset = self.absolute(row.relative);
        let found = self.locate(offset)?.map(|step| (step.header.max_timestamp_ms, step.header.last_offset()));
        Ok(found == Some((row.timestamp_ms, offset)))
    }

    /// Returns the timestamp and the offset of a row, unless the row is damaged.
    fn confirmed(&self, row: Option<TimeIndexRow>) -> Result<Option<(i64, Offset)>, ReadError> {
        let Some(row) = row else { return Ok(None) };
        Ok(self.is_confirmed(row)?.then(|| (row.timestamp_ms, self.absolute(row.relative))))
    }

    /// Returns the largest timestamp of the batches with a good CRC. If one is damaged, it may have had the time that
    /// the index names, so the later of both counts.
    fn newest_of_good_batches(&self, indexed: Option<(i64, Offset)>) -> Result<Option<(i64, Offset)>, ReadError> {
        let content = self.content()?;
        let (mut walk, mut newest, mut floor) = (Walk::for_pass(&content, 0, self.size()), None, None);
        loop {
            match walk.step() {
                Ok(Some(step)) if walk.checked_bytes(&step).is_ok() => note_newest(&mut newest, &step.header),
                Ok(Some(_)) => floor = indexed,
                Ok(None) => return Ok(newest.max(floor)),
                Err(ReadError::Damaged(_)) => return Ok(newest.max(indexed)),
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns where the batch that holds `offset` begins, or a position a little before it. No batch is read: the
    /// index knows one batch in every few KiB.
    pub(crate) fn position_before(&self, offset: Offset) -> io::Result<u64> {
        Ok(u64::from(self.offsets.lookup(Reach::Disk, self.relative(offset))?).min(self.size()))
    }

    /// The first batch that ends at or after `offset`; `None` if all end before it.
    pub(crate) fn locate(&self, offset: Offset) -> Result<Option<LocatedBatch>, ReadError> {
        self.locate_within(Reach::Disk, offset)
    }

    /// As [`locate`](Segment::locate), but index and headers are read only within `reach`.
    pub(crate) fn locate_within(&self, reach: Reach, offset: Offset) -> Result<Option<LocatedBatch>, ReadError> {
        let size = self.size();
        if size == 0 {
            return Ok(None);
        }
        let hint = u64::from(self.offsets.lookup(reach, self.relative(offset))?);
        if hint > 0
            && hint < size
            && let Some(found) = self.walk_to(reach, (hint, size), offset, true)?
        {
            return Ok(found);
        }
        Ok(self.walk_to(reach, (0, size), offset, false)?.flatten())
    }

    /// Walks from `from` to the first batch that ends at or after `offset`. The outer `None` says that `from` came from
    /// an index that is wrong; the caller then walks from the segment's start.
    fn walk_to(
        &self,
        reach: Reach,
        (from, size): (u64, u64),
        offset: Offset,
        hinted: bool,
    ) -> Result<Option<Option<LocatedBatch>>, ReadError> {
        let content = self.content_within(reach)?;
        let mut walk = Walk::for_search(&content, from, size);
        let mut first = true;
        loop {
            match walk.step() {
                Ok(Some(step)) => {
                    if first && hinted && (step.header.base_offset > offset || step.header.base_offset < self.base) {
                        return Ok(None);
                    }
                    first = false;
                    if step.header.last_offset() >= offset {
                        return Ok(Some(Some(step)));
                    }
                }
                Ok(None) => return Ok(Some(None)),
                Err(ReadError::Damaged(_)) if hinted => return Ok(None),
                Err(e) => return Err(e),
            }
        }
    }

    /// Returns a position from which a walk meets the first batch whose largest timestamp is ≥ `timestamp_ms`.
    pub(crate) fn position_for_time(&self, timestamp_ms: i64, from: Offset) -> Result<u64, ReadError> {
        let indexed = self.confirmed(self.times.at_or_before(timestamp_ms)?)?;
        let start = indexed.map_or(from, |(_, offset)| offset.max(from));
        Ok(self.locate(start)?.map_or(self.size(), |step| step.position))
    }

    /// Returns the largest timestamp that the time index knows of batches below `upper`, and the last offset of the
    /// batch that has it. The caller must still look at the batches at and after that offset.
    pub(crate) fn newest_indexed_below(&self, upper: Offset) -> Result<Option<(i64, Offset)>, ReadError> {
        self.confirmed(self.times.below_offset(self.relative(upper))?)
    }

    /// Returns the largest timestamp below `position`, and the last offset of the batch that has it. `position` is
    /// where the first batch of offset `end` or later begins. It reads the time index's last row and the batches after
    /// it, and changes nothing.
    pub(crate) fn newest_below(&self, position: u64, end: Offset) -> Result<Option<(i64, Offset)>, ReadError> {
        let mut newest = self.newest_indexed_below(end)?;
        let from = match newest {
            Some((_, offset)) if position > 0 => self.locate(offset)?.map_or(position, |step| step.position),
            _ => 0,
        };
        if from < position {
            let content = self.content()?;
            let mut walk = Walk::for_pass(&content, from, position);
            while let Some(step) = walk.step()? {
                note_newest(&mut newest, &step.header);
            }
        }
        Ok(newest)
    }

    /// Cuts the segment at `position`. `end` is the offset of the first batch cut off, and `newest` the answer of
    /// [`Segment::newest_below`] for this position. When this returns, the bytes are durably gone from the file.
    pub(crate) fn truncate(
        &self,
        position: u64,
        end: Offset,
        newest: Option<(i64, Offset)>,
        files: &OpenFiles,
    ) -> io::Result<()> {
        self.publish_size(position);
        if disk::exists(&self.log.path()) {
            let file = files.outlast(|| self.log.get())?;
            file.set_len(position)?;
            file.sync_data()?;
        }
        files.outlast(|| self.offsets.cut(u32::try_from(position).unwrap_or(u32::MAX)))?;
        files.outlast(|| self.times.cut(self.relative(end)))?;
        *self.newest.lock() = Newest::Known(newest);
        Ok(())
    }

    /// Keeps the segment's files open, so that it can be read on when they have been replaced or removed.
    pub(crate) fn keep_open(&self) -> io::Result<()> {
        self.log.keep_open()?;
        self.offsets.keep_open()?;
        self.times.keep_open()
    }

    /// Removes the segment's files: renames them now, and deletes them later on the remover's thread.
    pub(crate) fn remove(&self, folder: &Path, remover: &Remover) -> io::Result<()> {
        for path in self.paths(folder) {
            remover.remove_later(&path)?;
        }
        Ok(())
    }

    fn paths(&self, folder: &Path) -> Vec<PathBuf> {
        ["log", "index", "timeindex", "txnindex"].iter().map(|e| folder.join(file_name(self.base, e))).collect()
    }
}

/// Raises `newest` to the largest timestamp of a batch, with that batch's last offset.
fn note_newest(newest: &mut Option<(i64, Offset)>, header: &BatchHeader) {
    // The time of a batch without records is that of a record that is gone.
    let has_time = header.max_timestamp_ms >= 0 && header.record_count > 0;
    if has_time && newest.is_none_or(|(ms, _)| header.max_timestamp_ms > ms) {
        *newest = Some((header.max_timestamp_ms, header.last_offset()));
    }
}

/// "00000000000000000123.log": twenty digits, so that names sort as offsets do.
pub(crate) fn file_name(base: Offset, extension: &str) -> String {
    format!("{:020}.{extension}", base.0)
}

/// The offset and extension of a name made by [`file_name`].
pub(crate) fn parse_file_name(name: &str) -> Option<(Offset, &str)> {
    let (digits, extension) = name.split_once('.')?;
    if digits.len() != 20 || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    Some((Offset(digits.parse().ok()?), extension))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn names_sort_as_offsets() {
        assert_eq!(file_name(Offset(42), "log"), "00000000000000000042.log");
        assert_eq!(parse_file_name("00000000000000000042.log"), Some((Offset(42), "log")));
        for wrong in ["42.log", "0000000000000000004x.log", "00000000000000000042", "99999999999999999999.log", ""] {
            assert_eq!(parse_file_name(wrong), None, "{wrong}");
        }
    }

    proptest! {
        #[test]
        fn names_round_trip(offset in 0..i64::MAX) {
            let name = file_name(Offset(offset), "timeindex");
            prop_assert_eq!(parse_file_name(&name), Some((Offset(offset), "timeindex")));
        }
    }
}
