//! Looks up aborted transactions without the log's lock.

use super::aborted::{AbortedIndex, Block};
use super::aborted_file;
use super::types::AbortedTransaction;
use crate::error::ReadError;
use crate::partition::producer_snapshot::rebuild_producers;
use crate::partition::producers::Producers;
use crate::partition::reader::{Chunk, Remaining};
use crate::partition::view::{Published, View};
use highwater_ids::*;
use highwater_platform::disk::Reach;
use highwater_records::batch::{self, BatchHeader};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, Weak};

/// The aborted transactions of a log at one moment. It is complete below the last stable offset of that moment.
#[derive(Clone)]
pub struct AbortedReader {
    pub(super) index: Option<Arc<AbortedIndex>>,
    pub(super) folder: Arc<Path>,
    pub(super) published: Arc<Published>,
    /// The segments of that moment.
    pub(super) view: Weak<View>,
}

impl AbortedReader {
    /// Adds the aborted transactions to a chunk that was read after this reader was made. If they are in a file and
    /// `reach` forbids the disk, the chunk's records are dropped, and it says [`Remaining::OnDisk`].
    ///
    /// Only transactions with a batch in the chunk are listed. Compaction may have removed all of another one. A
    /// consumer would wait for its marker in vain, and skip the producer's later transactions.
    pub fn add_to(&self, chunk: Chunk, reach: Reach) -> Result<Chunk, ReadError> {
        if self.index.is_none() {
            return Ok(chunk);
        }
        let batches: BTreeSet<(ProducerId, Offset)> = batch::batches(&chunk.bytes)
            .map_while(Result::ok)
            .filter(|batch| batch.header.is_transactional() && batch.header.record_count > 0)
            .map(|batch| (batch.header.producer_id, batch.header.base_offset))
            .collect();
        let offsets = batches.iter().map(|(_, offset)| *offset);
        let Some((first, last)) = offsets.clone().min().zip(offsets.max()) else { return Ok(chunk) };
        let range = first..Offset(last.0.saturating_add(1));
        let needs_files = self.blocks(range.clone()).next().is_some();
        if reach == Reach::PageCache && needs_files {
            return Ok(Chunk { rest: Remaining::OnDisk, ..Chunk::default() });
        }
        let mut aborted = self.overlapping(range)?;
        if needs_files && self.view.as_ptr() != Arc::as_ptr(&self.published.view()) {
            // Retention or compaction may have removed the chunk's records, and their rows with them. The consumer gets
            // an empty answer at once, and asks again.
            return Ok(Chunk { rest: Remaining::AboveLimit, ..Chunk::default() });
        }
        aborted.retain(|row| {
            let next = batches.range((row.producer, row.first_offset)..).next();
            next.is_some_and(|next| *next <= (row.producer, row.marker_offset))
        });
        Ok(Chunk { aborted, ..chunk })
    }

    /// Returns a test for batches of aborted transactions. The test remembers the last transactions that it found, and
    /// may wait for the disk.
    pub fn matcher(&self) -> impl Fn(&BatchHeader) -> Result<bool, ReadError> + '_ {
        let known = RefCell::new(Vec::<AbortedTransaction>::new());
        move |header| {
            let covers = |row: &AbortedTransaction| {
                row.producer == header.producer_id
                    && (row.first_offset..row.marker_offset).contains(&header.base_offset)
            };
            if !header.is_transactional() {
                return Ok(false);
            }
            let mut known = known.borrow_mut();
            if !known.iter().any(covers) {
                *known = self.overlapping(header.base_offset..header.end_offset())?;
            }
            Ok(known.iter().any(covers))
        }
    }

    /// Returns the transactions that reach into `range`, in the order of their markers. May wait for the disk.
    pub fn overlapping(&self, range: Range<Offset>) -> Result<Vec<AbortedTransaction>, ReadError> {
        let mut found = Vec::new();
        let mut take = |rows: &[AbortedTransaction]| {
            let before = rows.partition_point(|row| row.marker_offset < range.start);
            found.extend(rows[before..].iter().filter(|row| row.first_offset < range.end).copied());
        };
        for block in self.blocks(range.clone()) {
            match aborted_file::load(&self.folder, block)? {
                Some(rows) => take(&rows),
                None => take(&self.rebuild(block)?),
            }
        }
        if let Some(index) = &self.index {
            take(&index.recent);
        }
        Ok(found)
    }

    fn blocks(&self, range: Range<Offset>) -> impl Iterator<Item = &Block> {
        let blocks = self.index.as_ref().map_or(&[][..], |index| &index.blocks);
        let before = blocks.partition_point(|block| block.last_marker < range.start);
        blocks[before..].iter().filter(move |block| block.first_offset < range.end)
    }

    /// Reads the rows of a block from the log's batches, and writes its file again.
    fn rebuild(&self, block: &Block) -> Result<Vec<AbortedTransaction>, ReadError> {
        let mut rows = self.published.read_consistently(|view, _| {
            let (mut producers, none) = (Producers::default(), Producers::default());
            let (from, to) = (block.first_offset, block.last_marker + 1);
            rebuild_producers(&mut producers, &view.segments, None, from, to, 0, |it, id| it.age_as_in(&none, id))?;
            Ok(producers.aborted.map(|index| index.recent.clone()).unwrap_or_default())
        })?;
        rows.retain(|row| row.marker_offset >= block.first_marker);
        let stored = aborted_file::store(&self.folder, block, &rows);
        logging::warn!(
            folder = %self.folder.display(), block = %block.last_marker, ?stored,
            "a file of aborted transactions was missing or damaged, and is made again from the log"
        );
        Ok(rows)
    }
}
