//! The calls about transactions that need the log's lock.

use super::aborted_file;
use super::reader::AbortedReader;
use super::types::{ProducerState, TransactionMarker};
use crate::partition::log::PartitionLog;
use crate::segment::parse_file_name;
use highwater_ids::*;
use highwater_platform::disk;
use std::io;
use std::sync::Arc;

impl PartitionLog {
    /// Returns the offset up to which a read_committed consumer may read.
    pub fn last_stable(&self, high_watermark: Offset) -> Offset {
        self.producers.unstable.last_stable(high_watermark).max(self.log_start())
    }

    /// Frees the memory of transactions whose markers the high watermark has passed.
    pub fn forget_replicated_markers(&mut self, high_watermark: Offset) {
        self.producers.unstable.forget_replicated(high_watermark);
    }

    pub fn aborted(&self) -> AbortedReader {
        AbortedReader {
            index: self.producers.aborted.clone(),
            folder: self.folder.clone(),
            published: self.published.clone(),
            view: Arc::downgrade(&self.published.view()),
        }
    }

    pub fn producer_state(&self, id: ProducerId) -> Option<ProducerState> {
        self.producers.find(id).map(|producer| producer.describe(id))
    }

    pub fn producer_states(&self) -> Vec<ProducerState> {
        self.producers.iter().map(|(id, producer)| producer.describe(id)).collect()
    }

    /// Returns the producers with an open transaction, the oldest transaction first.
    pub fn open_transactions(&self) -> impl Iterator<Item = ProducerState> {
        self.producers.unstable.open.iter().filter_map(|(_, id)| self.producer_state(*id))
    }

    /// Returns an offset below which the log holds an earlier copy of `marker`, if it knows of one. A late copy must not
    /// end the producer's next transaction (KIP-1228).
    pub fn end_of_earlier_copy(&self, marker: &TransactionMarker) -> Option<Offset> {
        let producer = self.producers.find(marker.producer).filter(|known| known.epoch == marker.producer_epoch)?;
        let is_known = marker.coordinator_epoch == producer.coordinator_epoch
            && marker.decision.is_some_and(|decision| decision < producer.decisions_end);
        if is_known { Some(producer.decided_end) } else { producer.open_transaction.filter(|_| marker.has_new_epoch) }
    }

    /// Remembers the facts that the batch of a marker lacks. The leader calls this right after it has appended one.
    pub fn note_marker(&mut self, marker: &TransactionMarker) {
        self.producers.note_marker(marker, self.log_end());
    }

    pub fn has_marker_since(&self, producer: ProducerId, offset: Offset) -> bool {
        self.producers.markers_end(producer) > offset
    }

    /// Forgets the aborted transactions that ended below `offset`. The log must hold none of their records any more.
    pub fn forget_aborted_below(&mut self, offset: Offset) {
        let before = self.aborted_blocks();
        if let Some(index) = &mut self.producers.aborted {
            Arc::make_mut(index).forget_below(offset);
        }
        self.producers.aborted.take_if(|index| index.is_empty());
        self.remove_aborted_files(before);
    }

    /// Moves old rows of the index from memory to files. After an error they stay, and a later call tries again.
    pub(in crate::partition) fn spill_aborted(&mut self) -> io::Result<()> {
        let block_rows = self.config.aborted_block_rows;
        while let Some(index) = &mut self.producers.aborted
            && let Some(rows) = index.full_block(block_rows)
        {
            self.context.free_space.ask((rows.len() * aborted_file::ROW_BYTES) as u64)?;
            let block = aborted_file::block_of(rows);
            aborted_file::store(&self.folder, &block, rows)?;
            Arc::make_mut(index).replace_full_block(block, block_rows);
        }
        Ok(())
    }

    pub(in crate::partition) fn aborted_blocks(&self) -> usize {
        self.producers.aborted.as_ref().map_or(0, |index| index.blocks.len())
    }

    /// Removes all files that the index does not list, if the number of its blocks is no longer `before`.
    pub(in crate::partition) fn remove_aborted_files(&self, before: usize) {
        if self.aborted_blocks() == before {
            return;
        }
        let blocks = self.producers.aborted.as_ref().map_or(&[][..], |index| &index.blocks);
        let is_unlisted = |entry: &disk::Entry| {
            matches!(parse_file_name(&entry.name), Some((offset, aborted_file::EXTENSION))
                if blocks.binary_search_by_key(&offset, |block| block.last_marker).is_err())
        };
        let removed = disk::list(&self.folder).and_then(|entries| {
            entries
                .into_iter()
                .filter(is_unlisted)
                .try_for_each(|entry| disk::remove_file(&self.folder.join(entry.name)))
        });
        if let Err(error) = removed {
            logging::warn!(
                folder = %self.folder.display(), %error,
                "cannot remove an old file of aborted transactions; it only wastes space"
            );
        }
    }
}
