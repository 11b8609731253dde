//! The producer state as the owner of a log's transactions, and of the files that list the aborted ones.

use super::aborted_file;
use super::reader::AbortedReader;
use super::types::TransactionMarker;
use crate::disk::folder::remover::Remover;
use crate::partition::producers::Producers;
use crate::partition::view::Published;
use crate::segment::parse_file_name;
use highwater_ids::*;
use highwater_platform::disk;
use highwater_platform::disk::free_space::FreeSpace;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// Invariant: each block of the index has its file before its rows leave memory, and the file goes with the block.
impl Producers {
    pub(crate) fn aborted_reader(&self, folder: &Arc<Path>, published: &Arc<Published>) -> AbortedReader {
        let view = Arc::downgrade(&published.view());
        AbortedReader { index: self.aborted.clone(), folder: folder.clone(), published: published.clone(), view }
    }

    pub(crate) fn end_of_earlier_copy(&self, marker: &TransactionMarker) -> Option<Offset> {
        let producer = self.find(marker.producer).filter(|known| known.epoch == marker.producer_epoch)?;
        let is_known = marker.coordinator_epoch == producer.coordinator_epoch
            && marker.decision.is_some_and(|decision| decision < producer.decisions_end);
        if is_known { Some(producer.decided_end) } else { producer.open_transaction.filter(|_| marker.has_new_epoch) }
    }

    pub(crate) fn forget_aborted_below(&mut self, offset: Offset, folder: &Arc<Path>, remover: &Remover) {
        let before = self.aborted_blocks();
        if let Some(index) = &mut self.aborted {
            Arc::make_mut(index).forget_below(offset);
        }
        self.aborted.take_if(|index| index.is_empty());
        if self.aborted_blocks() < before {
            // If a new file has taken one of these names by then, a reader makes it again.
            let folder = folder.clone();
            remover.run(move || remove_aborted_files(&folder, |last_marker| last_marker < offset));
        }
    }

    /// Takes the state of a log that was cut or emptied.
    pub(crate) fn replace(&mut self, after_cut: Producers, folder: &Path) {
        let before = std::mem::replace(self, after_cut).aborted_blocks();
        if self.aborted_blocks() != before {
            let blocks = self.aborted.as_ref().map_or(&[][..], |index| &index.blocks);
            remove_aborted_files(folder, |offset| blocks.binary_search_by_key(&offset, |it| it.last_marker).is_err());
        }
    }

    /// Moves old rows of the index from memory to files. After an error they stay, and a later call tries again.
    pub(crate) fn spill_aborted(&mut self, block_rows: usize, folder: &Path, space: &FreeSpace) -> io::Result<()> {
        while let Some(index) = &mut self.aborted
            && let Some(rows) = index.full_block(block_rows)
        {
            space.ask((rows.len() * aborted_file::ROW_BYTES) as u64)?;
            let block = aborted_file::block_of(rows);
            aborted_file::store(folder, &block, rows)?;
            Arc::make_mut(index).replace_full_block(block, block_rows);
        }
        Ok(())
    }

    fn aborted_blocks(&self) -> usize {
        self.aborted.as_ref().map_or(0, |index| index.blocks.len())
    }
}

/// Removes the files of aborted transactions for whose last marker `is_stale` holds.
fn remove_aborted_files(folder: &Path, is_stale: impl Fn(Offset) -> bool) {
    let goes = |entry: &disk::Entry| matches!(parse_file_name(&entry.name), Some((offset, aborted_file::EXTENSION)) if is_stale(offset));
    let removed = disk::list(folder).and_then(|entries| {
        entries.into_iter().filter(goes).try_for_each(|entry| disk::remove_file(&folder.join(entry.name)))
    });
    if let Some(error) = removed.err().filter(|error| error.kind() != io::ErrorKind::NotFound) {
        logging::warn!(
            folder = %folder.display(), %error,
            "cannot remove an old file of aborted transactions; it only wastes space"
        );
    }
}
