//! The index of aborted transactions: the newest rows, and a list of the files that hold the older ones.

use super::types::AbortedTransaction;
use highwater_ids::Offset;

/// The rows in one file. These facts suffice to make the file again from the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Block {
    /// The lowest first offset of its transactions.
    pub first_offset: Offset,
    pub first_marker: Offset,
    /// Names the file.
    pub last_marker: Offset,
    /// Stands in the file too. A file of the same name from before a truncation has another id.
    pub id: u32,
}

/// All aborted transactions of a log, in the order of their markers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct AbortedIndex {
    pub blocks: Vec<Block>,
    pub recent: Vec<AbortedTransaction>,
}

impl AbortedIndex {
    /// Returns the rows that should move to a file of `block_rows` now. An eighth as many stay in memory, for the
    /// consumers at the end of the log.
    pub(crate) fn full_block(&self, block_rows: usize) -> Option<&[AbortedTransaction]> {
        (self.recent.len() >= block_rows + block_rows.div_ceil(8)).then(|| &self.recent[..block_rows])
    }

    /// Drops the rows of [`AbortedIndex::full_block`], which are in a file now.
    pub(crate) fn replace_full_block(&mut self, block: Block, block_rows: usize) {
        self.recent.drain(..block_rows);
        if self.full_block(block_rows).is_none() {
            self.recent.shrink_to_fit();
        }
        self.blocks.push(block);
    }

    /// Forgets transactions that ended below `offset`. A block goes only as a whole.
    pub(crate) fn forget_below(&mut self, offset: Offset) {
        self.blocks.retain(|block| block.last_marker >= offset);
        self.recent.retain(|row| row.marker_offset >= offset);
        self.blocks.shrink_to_fit();
        self.recent.shrink_to_fit();
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.blocks.capacity() * size_of::<Block>() + self.recent.capacity() * size_of::<AbortedTransaction>()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.blocks.is_empty() && self.recent.is_empty()
    }
}
