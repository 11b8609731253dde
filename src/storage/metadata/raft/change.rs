//! The changes of a node's metadata that the simulator observes.

use super::types::{Entry, LogId, Vote};
use std::collections::BTreeSet;

/// A change of the Raft log that the store has confirmed.
pub enum LogStoreChange {
    VoteSaved(Vote),
    /// The log now ends with this entry.
    Appended(Option<LogId>),
    /// This entry and those before it are gone.
    Purged(LogId),
}

/// A change that is shown beside the image that results.
pub enum ImageChange {
    Applied {
        entry: Box<Entry>,
        /// The fewest voters that are a majority of the voters after this entry.
        majority: usize,
    },
    /// The image is that of a snapshot which ends with this entry.
    Loaded(Option<LogId>),
}

/// Returns the size of a majority in the smallest of these sets of voters.
pub(super) fn majority<T>(voters: &[BTreeSet<T>]) -> usize {
    voters.iter().map(|set| set.len() / 2 + 1).min().unwrap_or(0)
}
