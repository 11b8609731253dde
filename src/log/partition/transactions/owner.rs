//! The producer state as the owner of a log's transactions, and of the files that list the aborted ones.

use super::aborted_file;
use super::reader::AbortedReader;
use super::types::TransactionMarker;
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

    pub(crate) fn forget_aborted_below(&mut self, offset: Offset, folder: &Path) {
        let before = self.aborted_blocks();
        if let Some(index) = &mut self.aborted {
            Arc::make_mut(index).forget_below(offset);
        }
        self.aborted.take_if(|index| index.is_empty());
        self.remove_aborted_files(before, folder);
    }

    /// Takes the state of a log that was cut or emptied.
    pub(crate) fn replace(&mut self, after_cut: Producers, folder: &Path) {
        let before = std::mem::replace(self, after_cut).aborted_blocks();
        self.remove_aborted_files(before, folder);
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

    /// Removes all files that the index does not list, if the number of its blocks is no longer `before`.
    fn remove_aborted_files(&self, before: usize, folder: &Path) {
        if self.aborted_blocks() == before {
            return;
        }
        let blocks = self.aborted.as_ref().map_or(&[][..], |index| &index.blocks);
        let is_unlisted = |entry: &disk::Entry| {
            matches!(parse_file_name(&entry.name), Some((offset, aborted_file::EXTENSION))
                if blocks.binary_search_by_key(&offset, |block| block.last_marker).is_err())
        };
        let removed = disk::list(folder).and_then(|entries| {
            entries.into_iter().filter(is_unlisted).try_for_each(|entry| disk::remove_file(&folder.join(entry.name)))
        });
        if let Err(error) = removed {
            logging::warn!(
                folder = %folder.display(), %error,
                "cannot remove an old file of aborted transactions; it only wastes space"
            );
        }
    }
}
