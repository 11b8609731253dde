//! The segments that have entries in the journal. They must be written and synced before those entries go.
//!
//! Each is synced by itself. A sync of the whole file system would wait for other programs' writes, and does nothing
//! on FUSE.

use super::entry::SegmentName;
use crate::segment::{Segment, tail};
use bytes::Bytes;
use highwater_budget::Lease;
use highwater_ids::{Offset, TopicPartition};
use highwater_platform::disk::{self, File};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

/// The most segments with entries. Those beyond the bound on open files have only the entry that begins their log.
const SEGMENTS_MAX: usize = 65_536;

#[derive(Default)]
pub(crate) struct JournaledSegments {
    segments: BTreeMap<SegmentName, Noted>,
    /// The segments with an entry whose bytes may still be in their tail. It may name forgotten ones.
    with_tails: Vec<SegmentName>,
    /// How many of `segments` keep a file open, and the bound on that.
    open_count: usize,
    open_max: usize,
}

struct Noted {
    journaled: JournaledSegment,
    /// The number of the segment's newest entry.
    last_entry: u64,
    is_in_with_tails: bool,
}

#[derive(Clone)]
pub(crate) struct JournaledSegment {
    segment: Arc<Segment>,
    /// A descriptor of the journal's own. The kernel reports a failed write-back once to each descriptor, so a sync
    /// through the log's descriptor would hide the error from the log. `None` while `first` is the only entry.
    file: Option<Arc<File>>,
    /// The bytes of the entry that begins the log, until they and the file's name are durable. They are written again
    /// before their sync, so no descriptor need stay open for them. The lock is held until then: the log may change its
    /// first bytes only after a release, which waits for it.
    first: Arc<Mutex<Option<(Lease, Bytes)>>>,
}

impl JournaledSegments {
    pub(crate) fn new(open_max: usize) -> JournaledSegments {
        JournaledSegments { open_max, ..JournaledSegments::default() }
    }

    /// Notes a segment's newest entry, with its bytes if it begins the log. Returns false, and notes nothing, if the
    /// segment cannot be kept open.
    pub(crate) fn note(
        &mut self,
        name: SegmentName,
        segment: &Arc<Segment>,
        entry: u64,
        first: Option<(Lease, Bytes)>,
    ) -> bool {
        let known = self.segments.get(&name);
        if known.map_or(self.segments.len() >= SEGMENTS_MAX, |_| first.is_some()) {
            return false;
        }
        let mut opened = None;
        if first.is_none() && known.is_none_or(|known| known.journaled.file.is_none()) {
            let may_open = self.open_count < self.open_max;
            let Some(Ok(file)) = may_open.then(|| File::open(&segment.log.path())) else { return false };
            (opened, self.open_count) = (Some(Arc::new(file)), self.open_count + 1);
        }
        let noted = self.segments.entry(name).or_insert_with(|| {
            let journaled = JournaledSegment { segment: segment.clone(), file: None, first: Arc::new(first.into()) };
            Noted { journaled, last_entry: entry, is_in_with_tails: false }
        });
        (noted.last_entry, noted.journaled.file) = (entry, opened.or(noted.journaled.file.take()));
        self.note_tail(name);
        true
    }

    /// Lists a segment for the next [`JournaledSegments::take_with_tails`].
    pub(crate) fn note_tail(&mut self, name: SegmentName) {
        if let Some(noted) = self.segments.get_mut(&name).filter(|noted| !noted.is_in_with_tails) {
            noted.is_in_with_tails = true;
            self.with_tails.push(name);
        }
    }

    pub(crate) fn has_tails(&self) -> bool {
        !self.with_tails.is_empty()
    }

    pub(crate) fn take_with_tails(&mut self) -> Vec<(SegmentName, JournaledSegment)> {
        let take = |name| {
            let noted = self.segments.get_mut(&name)?;
            noted.is_in_with_tails = false;
            Some((name, noted.journaled.clone()))
        };
        std::mem::take(&mut self.with_tails).into_iter().filter_map(take).collect()
    }

    pub(crate) fn len(&self) -> usize {
        self.segments.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.segments.is_empty()
    }

    pub(crate) fn all(&self) -> Vec<JournaledSegment> {
        self.segments.values().map(|noted| noted.journaled.clone()).collect()
    }

    pub(crate) fn of(&self, log: TopicPartition) -> Vec<(SegmentName, JournaledSegment)> {
        let from_log = self.segments.range(SegmentName { log, base: Offset::ZERO }..);
        from_log.take_while(|(name, _)| name.log == log).map(|(name, noted)| (*name, noted.journaled.clone())).collect()
    }

    pub(crate) fn forget(&mut self, name: &SegmentName) {
        self.open_count -= usize::from(self.segments.remove(name).is_some_and(|noted| noted.journaled.file.is_some()));
    }

    /// Forgets the segments that have no entry after this one.
    pub(crate) fn forget_through(&mut self, entry: u64) {
        self.segments.retain(|_, noted| noted.last_entry > entry);
        self.open_count = self.segments.values().filter(|noted| noted.journaled.file.is_some()).count();
    }
}

/// Every error of these methods is final, unless it is [`tail::is_postponed`].
impl JournaledSegment {
    /// Writes the segment's tail, without a sync.
    pub(crate) fn write_tail(&self) -> io::Result<()> {
        if let Some(file) = &self.file {
            return self.segment.write_tail(file);
        }
        // Without the lock, the log could be released and cut, and its name could lead to another file.
        let first = self.first.lock();
        if first.is_none() || self.segment.tail.start().is_none() {
            return Ok(());
        }
        self.open()?.map_or(Ok(()), |file| self.segment.write_tail(&file))
    }

    /// Makes the bytes of all entries durable in the segment, and its name too.
    pub(crate) fn sync(&self) -> io::Result<()> {
        self.write_tail()?;
        let mut first = self.first.lock();
        if let Some(file) = self.write_again(&first)? {
            file.sync_data()?;
            disk::sync_dir(self.segment.log.folder()).map_err(postpone_failed_opening)?;
        }
        *first = None;
        drop(first);
        self.file.as_ref().map_or(Ok(()), |file| file.sync_data())
    }

    /// Writes the entry that begins the log, for a sync of the whole file system. Returns whether there is one.
    pub(crate) fn write_first(&self) -> io::Result<bool> {
        self.write_tail()?;
        Ok(self.write_again(&self.first.lock())?.is_some())
    }

    /// Notes that the file system was synced after [`JournaledSegment::write_first`].
    pub(crate) fn note_first_synced(&self) {
        *self.first.lock() = None;
    }

    fn write_again(&self, first: &Option<(Lease, Bytes)>) -> io::Result<Option<File>> {
        let Some((_, bytes)) = first else { return Ok(None) };
        let Some(file) = self.open()? else { return Ok(None) };
        self.segment.tail.beside_writes(|| file.write_at(bytes, 0)).map_err(tail::postpone_if_transient)?;
        Ok(Some(file))
    }

    /// Returns `None` if retention has removed the segment.
    fn open(&self) -> io::Result<Option<File>> {
        match File::open(&self.segment.log.path()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            opened => opened.map(Some).map_err(postpone_failed_opening),
        }
    }
}

fn postpone_failed_opening(error: io::Error) -> io::Error {
    if disk::is_open_failure(&error) { tail::postpone_if_transient(error) } else { error }
}
