//! Writes new segments under temporary names. They take part in the log only after the swap.

use super::swap::{EXTENSIONS, temporary_name};
use crate::config::LogConfig;
use crate::disk::folder::context::Context;
use crate::segment::Segment;
use highwater_ids::Offset;
use highwater_platform::disk::File;
use highwater_platform::random;
use highwater_records::batch::BatchHeader;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// Bytes that are gathered for one write.
const WRITE_BYTES: usize = 1 << 20;
/// Bytes that are written between two syncs. One large sync at the end would hold up the syncs of others.
const UNSYNCED_BYTES_MAX: u64 = 16 << 20;

/// The place and the size of the new segments of one swap.
#[derive(Clone)]
pub(crate) struct Destination {
    pub context: Arc<Context>,
    pub folder: Arc<Path>,
    pub swap_id: u32,
    pub index_interval_bytes: u32,
}

impl Destination {
    pub(crate) fn new(context: &Arc<Context>, folder: &Arc<Path>, config: &LogConfig) -> Destination {
        let swap_id = u32::try_from(random::between(0..1 << 32)).unwrap_or(0);
        let index_interval_bytes = config.index_interval_bytes;
        Destination { context: context.clone(), folder: folder.clone(), swap_id, index_interval_bytes }
    }
}

/// A new segment, durable but for its names. Its temporary files are removed when this is dropped.
pub(crate) struct NewSegment {
    pub base: Offset,
    bytes: u64,
    files: TemporaryFiles,
}

impl NewSegment {
    /// Keeps the files. Returns the segment's base offset and its size.
    pub(crate) fn keep(mut self) -> (Offset, u64) {
        self.files.are_kept = true;
        (self.base, self.bytes)
    }
}

struct TemporaryFiles {
    destination: Destination,
    base: Offset,
    are_kept: bool,
}

impl Drop for TemporaryFiles {
    fn drop(&mut self) {
        if self.are_kept {
            return;
        }
        let Destination { context, folder, swap_id, .. } = &self.destination;
        for extension in EXTENSIONS {
            // If this fails, the next opening of the log removes the file.
            let _ = context.remover.remove_later(&folder.join(temporary_name(*swap_id, self.base, extension)));
        }
    }
}

/// Writes one new segment.
pub(crate) struct SegmentWriter {
    files: TemporaryFiles,
    segment: Arc<Segment>,
    log: Arc<File>,
    /// Batches that are not written yet.
    buffer: Vec<u8>,
    written: u64,
    unsynced: u64,
    since_index: u64,
    /// Where the last batch ends.
    end: Offset,
}

impl SegmentWriter {
    pub(crate) fn begin(destination: &Destination, base: Offset) -> io::Result<SegmentWriter> {
        let files = TemporaryFiles { destination: destination.clone(), base, are_kept: false };
        let Destination { context, folder, swap_id, .. } = destination;
        let name = |extension: &str| temporary_name(*swap_id, base, extension);
        let segment = Segment::empty_with_names(&context.files, folder, base, name);
        let log = segment.log.get_or_create()?;
        Ok(SegmentWriter {
            files,
            segment,
            log,
            buffer: Vec::new(),
            written: 0,
            unsynced: 0,
            since_index: 0,
            end: base,
        })
    }

    pub(crate) fn size(&self) -> u64 {
        self.written + self.buffer.len() as u64
    }

    pub(crate) fn end(&self) -> Offset {
        self.end
    }

    /// Adds one whole batch behind the others.
    pub(crate) fn add(&mut self, batch: &[u8]) -> io::Result<()> {
        let header = BatchHeader::parse(batch).map_err(io::Error::other)?;
        let Destination { context, index_interval_bytes, .. } = &self.files.destination;
        context.free_space.ask_most_of_reserve(batch.len() as u64)?;
        self.segment.note(&header, self.size(), &mut self.since_index, *index_interval_bytes)?;
        self.segment.spill_if_many()?;
        self.end = header.end_offset();
        self.buffer.extend_from_slice(batch);
        if self.buffer.len() >= WRITE_BYTES { self.write() } else { Ok(()) }
    }

    fn write(&mut self) -> io::Result<()> {
        self.log.write_at(&self.buffer, self.written)?;
        self.written += self.buffer.len() as u64;
        self.unsynced += self.buffer.len() as u64;
        self.buffer.clear();
        if self.unsynced >= UNSYNCED_BYTES_MAX {
            self.log.sync_data()?;
            self.unsynced = 0;
        }
        Ok(())
    }

    /// Writes the rest and makes the files durable. `modified_ms` is when the records were written, for retention.
    pub(crate) fn finish(mut self, modified_ms: i64) -> io::Result<NewSegment> {
        self.write()?;
        self.log.sync_data()?;
        for index in self.segment.write_indexes()? {
            index.sync_data()?;
        }
        let Destination { folder, swap_id, .. } = &self.files.destination;
        for extension in EXTENSIONS {
            // An index without rows has no file yet, but the swap needs one.
            File::open_or_create(&folder.join(temporary_name(*swap_id, self.files.base, extension)))?;
        }
        // Without this time the records only expire later.
        let _ = self.log.set_modified_ms(modified_ms);
        Ok(NewSegment { base: self.files.base, bytes: self.written, files: self.files })
    }
}
