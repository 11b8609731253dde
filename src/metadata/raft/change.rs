//! The changes of a node's metadata that the simulator observes, each beside the image that results.

use super::types::{Entry, LogId};
use std::collections::BTreeSet;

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
