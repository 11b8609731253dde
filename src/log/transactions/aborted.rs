//! The index of aborted transactions: the newest rows, and a list of the files that hold the older ones.

use super::types::AbortedTransaction;
use crate::ids::Offset;

/// Rows in one file. Tests use few, so that their small logs have files too.
pub const BLOCK_ROWS: usize = if cfg!(test) { 3 } else { 2_048 };
/// Rows that stay in memory when a file is written, for the consumers at the end of the log.
const RECENT_ROWS_MIN: usize = if cfg!(test) { 1 } else { 256 };

/// The rows in one file. These facts suffice to make the file again from the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Block {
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
pub struct AbortedIndex {
    pub blocks: Vec<Block>,
    pub recent: Vec<AbortedTransaction>,
}

impl AbortedIndex {
    /// Returns the rows that should move to a file now.
    pub fn full_block(&self) -> Option<&[AbortedTransaction]> {
        (self.recent.len() >= BLOCK_ROWS + RECENT_ROWS_MIN).then(|| &self.recent[..BLOCK_ROWS])
    }

    /// Drops the rows of [`AbortedIndex::full_block`], which are in a file now.
    pub fn replace_full_block(&mut self, block: Block) {
        self.recent.drain(..BLOCK_ROWS);
        if self.full_block().is_none() {
            self.recent.shrink_to_fit();
        }
        self.blocks.push(block);
    }

    /// Forgets transactions that ended below `offset`. A block goes only as a whole.
    pub fn forget_below(&mut self, offset: Offset) {
        self.blocks.retain(|block| block.last_marker >= offset);
        self.recent.retain(|row| row.marker_offset >= offset);
    }

    pub fn is_empty(&self) -> bool {
        self.blocks.is_empty() && self.recent.is_empty()
    }
}
