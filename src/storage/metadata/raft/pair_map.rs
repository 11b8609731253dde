//! The keys and values of the Raft log's store in memory. All reads are served from here.

use super::key_value::{Pair, Pairs};
use super::log_error::LogStoreError;
use parking_lot::RwLock;
use sled::IVec;
use std::collections::BTreeMap;
use std::ops::Range;

/// Bound: the log, which `trimming` keeps short and `quorum/log_upkeep` charges. Values are shared with sled's cache.
#[derive(Default)]
pub(super) struct PairMap(RwLock<BTreeMap<IVec, IVec>>);

impl PairMap {
    pub(super) fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.0.read().get(key).map(|value| value.to_vec())
    }

    pub(super) fn range(&self, keys: Range<&[u8]>) -> Pairs<'_> {
        Box::new(Cursor { map: self, left: keys.start.into()..keys.end.into() })
    }

    /// Makes all changes at once. `None` removes its key.
    pub(super) fn apply(&self, changes: impl IntoIterator<Item = (IVec, Option<IVec>)>) {
        let mut map = self.0.write();
        for (key, value) in changes {
            match value {
                Some(value) => map.insert(key, value),
                None => map.remove(&key),
            };
        }
    }
}

/// Takes the lock for each step, so that no reader holds up the writer.
struct Cursor<'a> {
    map: &'a PairMap,
    left: Range<IVec>,
}

impl Iterator for Cursor<'_> {
    type Item = Result<Pair, LogStoreError>;

    fn next(&mut self) -> Option<Self::Item> {
        let map = self.map.0.read();
        let (key, value) = map.range(self.left.start.clone()..).next().filter(|(key, _)| **key < self.left.end)?;
        // This is the lowest key above the one found.
        self.left.start = [&key[..], &[0]].concat().into();
        Some(Ok((key.to_vec(), value.to_vec())))
    }
}

impl DoubleEndedIterator for Cursor<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        let map = self.map.0.read();
        let (key, value) =
            map.range(..self.left.end.clone()).next_back().filter(|(key, _)| **key >= self.left.start)?;
        self.left.end = key.clone();
        Some(Ok((key.to_vec(), value.to_vec())))
    }
}
