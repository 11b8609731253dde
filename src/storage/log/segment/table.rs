//! A sorted table of fixed-size rows in a file, with its newest rows in memory. Both indexes are such tables.
//!
//! Rows are written to the file when enough have gathered, when a segment is sealed and on a clean close, never for a
//! single append. After a crash, recovery rebuilds them. A missing file is an empty table.
//!
//! Rows only shorten the walks through a segment. So a search leaves out the rows that the disk cannot read.

use crate::disk::folder::open_files::LazyFile;
use highwater_platform::disk::direct::BLOCK_BYTES;
use highwater_platform::disk::{self, File, Reach};
use highwater_platform::threads;
use parking_lot::{RwLock, RwLockReadGuard};
use std::io;
use std::sync::Arc;

/// Rows kept in memory before they are written to the file.
const UNWRITTEN_ROWS_MAX: usize = 512;
/// A binary search that has narrowed down to so many rows reads them at once, instead of probing one by one.
const BLOCK_ROWS: u64 = 256;

pub(crate) trait Row: Copy {
    const BYTES: usize;
    fn encode(&self, into: &mut Vec<u8>);
    /// `bytes` are `BYTES` long.
    fn decode(bytes: &[u8]) -> Self;
}

pub(crate) struct Table<R> {
    file: Arc<LazyFile>,
    rows: RwLock<Rows<R>>,
}

/// Invariant: the table is the first `written` rows of the file followed by `unwritten`, and `last` is its last row.
struct Rows<R> {
    /// `None` until the file has been looked at.
    written: Option<u64>,
    unwritten: Vec<R>,
    last: Option<R>,
    /// The file has rows behind `written` that the disk cannot read.
    has_lost_end: bool,
}

impl<R: Row> Table<R> {
    /// A table whose file does not exist yet, or is to be overwritten.
    pub(crate) fn empty(file: Arc<LazyFile>) -> Self {
        Table {
            file,
            rows: RwLock::new(Rows { written: Some(0), unwritten: Vec::new(), last: None, has_lost_end: false }),
        }
    }

    /// A table whose file, if there is one, is read when it is first needed.
    pub(crate) fn existing(file: Arc<LazyFile>) -> Self {
        Table {
            file,
            rows: RwLock::new(Rows { written: None, unwritten: Vec::new(), last: None, has_lost_end: false }),
        }
    }

    pub(crate) fn last(&self) -> io::Result<Option<R>> {
        {
            let rows = self.rows.read();
            if rows.written.is_some() {
                return Ok(rows.last);
            }
        }
        // The disk may hang. The log's owner takes this lock under the partition's, for which data threads wait.
        let mut found = Rows { written: None, unwritten: Vec::new(), last: None, has_lost_end: false };
        let loaded = self.load(&mut found);
        let mut rows = self.rows.write();
        // Otherwise a writer has looked at the file meanwhile, and may have changed it.
        if rows.written.is_none() {
            loaded?;
            *rows = found;
        }
        Ok(rows.last)
    }

    /// The size of the whole table in bytes. A file that was not looked at yet does not count.
    pub(crate) fn bytes(&self) -> u64 {
        let rows = self.rows.read();
        (rows.written.unwrap_or(0) + rows.unwritten.len() as u64) * R::BYTES as u64
    }

    /// Whether [`Table::last`] has returned an earlier row, because the disk cannot read the last one.
    pub(crate) fn has_lost_end(&self) -> bool {
        self.rows.read().has_lost_end
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.rows.read().unwritten.capacity() * size_of::<R>()
    }

    /// Keeps the file open, if there is one; see [`LazyFile::keep_open`].
    pub(crate) fn keep_open(&self) -> io::Result<()> {
        self.last()?;
        let is_written = self.rows.read().written.is_some_and(|written| written > 0);
        if is_written { self.file.keep_open() } else { Ok(()) }
    }

    /// Adds a row that sorts after all others. Memory only.
    pub(crate) fn push(&self, row: R) -> io::Result<()> {
        let mut rows = self.rows.write();
        self.load(&mut rows)?;
        rows.unwritten.push(row);
        rows.last = Some(row);
        Ok(())
    }

    /// Writes the rows in memory to the file if there are many.
    pub(crate) fn spill_if_many(&self) -> io::Result<()> {
        if self.rows.read().unwritten.len() < UNWRITTEN_ROWS_MAX {
            return Ok(());
        }
        self.spill().map(|_| ())
    }

    /// Writes all rows to the file, without a sync. Returns the file if there is one.
    pub(crate) fn spill(&self) -> io::Result<Option<Arc<File>>> {
        let mut rows = self.rows.write();
        self.load(&mut rows)?;
        let written = rows.written.unwrap_or(0);
        if written == 0 && rows.unwritten.is_empty() {
            return Ok(None);
        }
        if !rows.unwritten.is_empty() {
            self.file.ask((rows.unwritten.len() * R::BYTES) as u64)?;
        }
        let file = self.file.get_or_create()?;
        if !rows.unwritten.is_empty() {
            let mut bytes = Vec::with_capacity(rows.unwritten.len() * R::BYTES);
            rows.unwritten.iter().for_each(|row| row.encode(&mut bytes));
            if written == 0 {
                // A crash may have left an older table by this name.
                file.clear()?;
            } else if rows.has_lost_end {
                // A write to a part of a bad block would fail.
                file.set_len(written * R::BYTES as u64)?;
            }
            file.write_at(&bytes, written * R::BYTES as u64)?;
            rows.written = Some(written + rows.unwritten.len() as u64);
            // Free the memory, or an idle partition would keep that of its busy days.
            rows.unwritten = Vec::new();
        }
        Ok(Some(file))
    }

    /// Returns the last row for which `before` holds; it must hold for a prefix of the rows.
    pub(crate) fn last_where(&self, reach: Reach, before: impl Fn(&R) -> bool) -> io::Result<Option<R>> {
        let written = {
            let rows = self.loaded(reach)?;
            match rows.unwritten.partition_point(&before) {
                0 => rows.written.unwrap_or(0),
                count => return Ok(Some(rows.unwritten[count - 1])),
            }
        };
        // Search outside the lock: written rows change only by truncation, and readers notice that by its generation.
        if written == 0 {
            return Ok(None);
        }
        let file = self.file.get_within(reach)?;
        let (count, row) = Self::count_in_file(&file, reach, written, &before)?;
        Ok(if count == 0 { None } else { row })
    }

    /// Returns the rows, after the file has been looked at. Within [`Reach::PageCache`] it does not wait for the lock
    /// either, because another thread may hold it while the disk answers.
    fn loaded(&self, reach: Reach) -> io::Result<RwLockReadGuard<'_, Rows<R>>> {
        match reach {
            Reach::Disk => {
                self.last()?;
                Ok(self.rows.read())
            }
            Reach::PageCache => {
                let rows = self.rows.try_read().filter(|rows| rows.written.is_some());
                rows.ok_or_else(|| io::ErrorKind::WouldBlock.into())
            }
        }
    }

    /// Keeps the prefix of rows for which `keep` holds.
    pub(crate) fn truncate(&self, keep: impl Fn(&R) -> bool) -> io::Result<()> {
        let mut rows = self.rows.write();
        self.load(&mut rows)?;
        let kept = rows.unwritten.partition_point(&keep);
        rows.unwritten.truncate(kept);
        if let Some(last) = rows.unwritten.last().copied() {
            rows.last = Some(last);
            return Ok(());
        }
        let written = rows.written.unwrap_or(0);
        if written > 0 {
            let file = self.file.get()?;
            let (count, last) = Self::count_in_file(&file, Reach::Disk, written, &keep)?;
            file.set_len(count * R::BYTES as u64)?;
            rows.written = Some(count);
            rows.last = last;
        } else {
            rows.last = None;
        }
        Ok(())
    }

    /// Returns how many of the file's first `written` rows satisfy `before`, and the last of them.
    fn count_in_file(
        file: &File,
        reach: Reach,
        written: u64,
        before: impl Fn(&R) -> bool,
    ) -> io::Result<(u64, Option<R>)> {
        let rows_at = |index: u64, count: u64| {
            readable(file.read_within(reach, count as usize * R::BYTES, index * R::BYTES as u64))
        };
        let (mut low, mut high, mut at_low) = (0, written, None);
        while high - low > BLOCK_ROWS {
            let mut middle = low + (high - low) / 2;
            let mut probed = rows_at(middle, 1)?;
            let behind_block = middle + (BLOCK_BYTES / R::BYTES) as u64 + 2;
            if probed.is_none() && behind_block < high {
                (middle, probed) = (behind_block, rows_at(behind_block, 1)?);
            }
            match probed.filter(|bytes| bytes.len() == R::BYTES).map(|bytes| R::decode(&bytes)).filter(&before) {
                Some(row) => (low, at_low) = (middle, Some(row)),
                None => high = middle,
            }
        }
        let Some(bytes) = rows_at(low, high - low)? else { return Ok((low + u64::from(at_low.is_some()), at_low)) };
        let mut count = low;
        let mut last = None;
        for row in bytes.chunks_exact(R::BYTES).map(R::decode) {
            if !before(&row) {
                break;
            }
            count += 1;
            last = Some(row);
        }
        Ok((count, last))
    }

    fn load(&self, rows: &mut Rows<R>) -> io::Result<()> {
        if rows.written.is_some() {
            return Ok(());
        }
        // This runs once for each table, but the first append after a restart comes here, too.
        threads::blocking(|| {
            // A row torn by a crash does not count.
            let mut written = match disk::len(&self.file.path()) {
                Ok(length) => length / R::BYTES as u64,
                Err(e) if e.kind() == io::ErrorKind::NotFound => 0,
                Err(e) => return Err(e),
            };
            while written > 0 {
                let position = (written - 1) * R::BYTES as u64;
                if let Some(bytes) = readable(self.file.get()?.read_vec_at(R::BYTES, position))? {
                    rows.last = (bytes.len() == R::BYTES).then(|| R::decode(&bytes));
                    break;
                }
                logging::warn!(
                    path = %self.file.path().display(),
                    "the disk cannot read the end of this index, so the segment is read without it; test the disk"
                );
                (written, rows.has_lost_end) = ((position - position % BLOCK_BYTES as u64) / R::BYTES as u64, true);
            }
            rows.written = Some(written);
            Ok(())
        })
    }
}

/// Returns `None` for a bad sector.
fn readable<T>(read: io::Result<T>) -> io::Result<Option<T>> {
    match read {
        Err(error) if disk::is_unreadable(&error) => Ok(None),
        read => read.map(Some),
    }
}
