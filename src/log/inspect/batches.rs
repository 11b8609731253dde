//! Walks through the batches of one `.log` file and checks each, over damaged places too.
//!
//! The node may be writing to the file meanwhile. So bytes at the end of the file that are no whole batch are looked at
//! again for a moment, before they count as damaged.

use super::error::InspectError;
use crate::segment::batch_check::{FileWindow, Place, check};
use crate::segment::scan::next_good_batch;
use highwater_ids::*;
use highwater_platform::disk::File;
use highwater_platform::threads;
use highwater_records::batch::{BatchHeader, HEADER_BYTES};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Largest batch whose records are read. Memory for a larger one would be taken on the word of its header.
const BATCH_BYTES_MAX: usize = 256 << 20;
/// A write is finished after so many pauses, even if the machine stalls.
const PAUSES_MAX: usize = 10;
const PAUSE: Duration = Duration::from_millis(20);

/// A `.log` file that is open for reading. Its pages do not stay in the page cache if they were not there before.
pub struct SegmentFile {
    path: PathBuf,
    file: File,
    /// The file's length when it was opened.
    length: u64,
}

/// A batch that lies in a file, good or not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredBatch {
    pub header: BatchHeader,
    /// Where it begins in the file.
    pub position: u64,
    /// The reason why the batch is not good.
    pub problem: Option<String>,
}

/// The next thing in a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found {
    Batch(StoredBatch),
    /// Bytes between two batches that are none.
    Unreadable {
        position: u64,
        end: u64,
        reason: String,
    },
    End(Rest),
}

/// The bytes behind the last batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Rest {
    Nothing,
    /// Zeros that the node has reserved for later batches.
    Reserved {
        bytes: u64,
    },
    /// Bytes that are no whole batch, and behind which none was found.
    Unreadable {
        position: u64,
        bytes: u64,
        reason: String,
    },
}

/// The rules for the place of the next batch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Expected {
    pub place: Place,
    /// The batch's leader epoch is not below this one.
    pub epoch: LeaderEpoch,
}

impl SegmentFile {
    pub fn open(path: &Path) -> io::Result<SegmentFile> {
        let file = File::open_to_read(path)?;
        let length = file.len()?;
        Ok(SegmentFile { path: path.to_path_buf(), file, length })
    }

    pub(crate) fn length(&self) -> u64 {
        self.length
    }

    /// Begins a walk from the file's start. The first batch should not lie below `base`.
    pub fn walk(&self, base: Offset) -> BatchWalk<'_> {
        let window = FileWindow::without_caching(&self.file, self.length);
        BatchWalk { file: &self.file, length: self.length, window, position: 0, end: base }
    }

    /// Returns the bytes of a whole batch.
    pub fn read(&self, batch: &StoredBatch) -> Result<Vec<u8>, InspectError> {
        let size = batch.header.size();
        if size > BATCH_BYTES_MAX {
            let reason = format!("the batch at position {} has {size} bytes, too many to show", batch.position);
            return Err(InspectError::Damaged { path: self.path.clone(), reason });
        }
        let read = self.file.read_without_caching_at(size, batch.position);
        read.map_err(|source| InspectError::Io { path: self.path.clone(), source })
    }
}

pub struct BatchWalk<'a> {
    file: &'a File,
    /// The length up to which the file is read.
    length: u64,
    window: FileWindow<'a>,
    position: u64,
    /// Where the last good batch ends.
    end: Offset,
}

impl BatchWalk<'_> {
    /// Where the next batch begins.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Steps over the next batch, wherever its offsets lie.
    pub fn step(&mut self) -> io::Result<Found> {
        self.step_to(None)
    }

    /// Steps over the next batch, and checks that it lies where it is expected.
    pub(crate) fn step_as(&mut self, expected: Expected) -> io::Result<Found> {
        self.step_to(Some(expected))
    }

    fn step_to(&mut self, expected: Option<Expected>) -> io::Result<Found> {
        let position = self.position;
        if position >= self.length {
            return Ok(Found::End(Rest::Nothing));
        }
        let mut checked = self.check(expected)?;
        if let Err(reason) = &checked {
            let length = self.file.len()?;
            if length < self.length {
                // The node has cut off reserved space, or records that its leader does not have.
                self.length = length;
                self.window = FileWindow::without_caching(self.file, length);
                return self.step_to(expected);
            }
            if self.window.only_zeros_from(position)? {
                return Ok(Found::End(Rest::Reserved { bytes: self.length - position }));
            }
            if !self.is_followed()? {
                if let Some(end) = next_good_batch(&mut self.window, position, self.end)? {
                    self.position = end;
                    return Ok(Found::Unreadable { position, end, reason: reason.clone() });
                }
                checked = self.check_again(expected)?;
            }
        }
        let (header, problem) = match (checked, self.header()?) {
            (Ok(header), _) => (header, None),
            (Err(reason), Some(header)) => (header, Some(reason)),
            (Err(reason), None) => {
                self.position = self.length;
                return Ok(Found::End(Rest::Unreadable { position, bytes: self.length - position, reason }));
            }
        };
        self.position += header.size() as u64;
        if problem.is_none() {
            self.end = header.end_offset();
        }
        Ok(Found::Batch(StoredBatch { header, position, problem }))
    }

    fn check(&mut self, expected: Option<Expected>) -> io::Result<Result<BatchHeader, String>> {
        let own_place = || Expected { place: Place::at(Offset::ZERO), epoch: LeaderEpoch::NONE };
        let Expected { mut place, epoch } = expected.unwrap_or_else(own_place);
        if expected.is_none()
            && let Some(header) = self.header()?
        {
            place = Place::at(header.base_offset);
        }
        check(&mut self.window, self.position, place, epoch)
    }

    /// Checks a batch again that may just be written.
    fn check_again(&mut self, expected: Option<Expected>) -> io::Result<Result<BatchHeader, String>> {
        let mut pauses = 0;
        loop {
            threads::sleep(PAUSE);
            pauses += 1;
            self.window = FileWindow::without_caching(self.file, self.length);
            let checked = self.check(expected)?;
            if checked.is_ok() || pauses == PAUSES_MAX {
                return Ok(checked);
            }
        }
    }

    /// Returns the header at the present position, if the batch could be as long as it says.
    fn header(&mut self) -> io::Result<Option<BatchHeader>> {
        let header = BatchHeader::parse(self.window.get(self.position, HEADER_BYTES)?).ok();
        Ok(header.filter(|header| header.size() as u64 <= self.length - self.position))
    }

    /// Whether another batch seems to begin where the present one ends.
    fn is_followed(&mut self) -> io::Result<bool> {
        let Some(header) = self.header()? else { return Ok(false) };
        let after = self.position + header.size() as u64;
        Ok(after < self.length && BatchHeader::parse(self.window.get(after, HEADER_BYTES)?).is_ok())
    }
}
