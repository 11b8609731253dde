//! The storage that the Raft log needs: an ordered map that takes durable batches.

use super::log_error::LogStoreError;
use std::ops::Range;

/// A key and its value.
pub(super) type Pair = (Vec<u8>, Vec<u8>);
pub(super) type Pairs<'a> = Box<dyn DoubleEndedIterator<Item = Result<Pair, LogStoreError>> + 'a>;

/// Any number of threads read. Only `log_writer` calls the other methods.
pub(super) trait KeyValueStore: Send + Sync {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, LogStoreError>;

    /// Returns the pairs with these keys, in the order of the keys' bytes.
    fn range(&self, keys: Range<&[u8]>) -> Pairs<'_>;

    /// Makes all changes durable, or after a crash none. After an error the store must not be written again.
    fn write(&self, batch: WriteBatch) -> Result<(), LogStoreError>;

    /// Keeps disk space ready for the next writes. Called now and then between writes.
    fn keep_space(&self);

    /// Frees the space of removed keys, if there is much of it. After an error the store must not be written again.
    fn shrink(&self) -> Result<(), LogStoreError> {
        Ok(())
    }
}

#[derive(Default)]
pub(super) struct WriteBatch {
    /// Keys with their new values; `None` removes the key.
    pub changes: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// The size of the entries that the batch writes or removes.
    pub bytes: usize,
}

impl WriteBatch {
    pub(crate) fn insert(&mut self, key: &[u8], value: Vec<u8>) {
        self.changes.push((key.to_vec(), Some(value)));
    }

    pub(crate) fn remove(&mut self, key: Vec<u8>) {
        self.changes.push((key, None));
    }
}
