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
use std::collections::BTreeMap;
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
    journaled: JournaledBatches,
}

/// The batches of a segment that the journal has, by their positions in the segment.
type JournaledBatches = BTreeMap<u64, (BatchHeader, Vec<u8>)>;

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
        Self::open_with(path, BTreeMap::new())
    }

    pub(super) fn open_with(path: &Path, journaled: JournaledBatches) -> io::Result<SegmentFile> {
        let (length, file) = match File::open_to_read(path) {
            // Nothing is read from a file without a length, so its directory can stand in for it.
            Err(error) if error.kind() == io::ErrorKind::NotFound && journaled.contains_key(&0) => {
                (0, File::open_to_read(&path.with_file_name("."))?)
            }
            opened => opened.and_then(|file| Ok((file.len()?, file)))?,
        };
        Ok(SegmentFile { path: path.to_path_buf(), file, length, journaled })
    }

    pub(crate) fn length(&self) -> u64 {
        self.length
    }

    /// Begins a walk from the file's start. The first batch should not lie below `base`.
    pub fn walk(&self, base: Offset) -> BatchWalk<'_> {
        let window = FileWindow::without_caching(&self.file, self.length);
        BatchWalk { file: &self.file, journaled: &self.journaled, length: self.length, window, position: 0, end: base }
    }

    /// Returns the bytes of a whole batch.
    pub fn read(&self, batch: &StoredBatch) -> Result<Vec<u8>, InspectError> {
        if let Some((_, bytes)) = self.journaled.get(&batch.position).filter(|(header, _)| *header == batch.header) {
            return Ok(bytes.clone());
        }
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
    journaled: &'a JournaledBatches,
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

    /// Steps over the next batch, wherever its offsets lie. The journal counts where the file has no good batch.
    pub fn step(&mut self) -> io::Result<Found> {
        let position = self.position;
        let next = self.journaled.range(position..).find(|(_, (header, _))| header.base_offset >= self.end);
        let Some((&at, &(header, _))) = next else { return self.step_to(None) };
        if at == position && (position >= self.length || !matches!(self.check(None), Ok(Ok(_)))) {
            (self.position, self.end) = (position + header.size() as u64, header.end_offset());
            return Ok(Found::Batch(StoredBatch { header, position, problem: None }));
        }
        let reason = match self.step_to(None)? {
            Found::Unreadable { end, reason, .. } if end > at => reason,
            Found::End(_) => "neither the segment nor the journal has a batch here".to_string(),
            found => return Ok(found),
        };
        self.position = at;
        Ok(Found::Unreadable { position, end: at, reason })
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
