//! Reads a partition of `__transaction_state` for a new coordinator.

use super::machine::Transaction;
use super::records;
use super::table::Table;
use highwater_ids::Offset;
use highwater_records::batch::batches;
use highwater_records::record::Records;
use highwater_replica::replay::Replayed;
use std::collections::HashMap;
use std::sync::Arc;

/// A coordinator writes no batch near this size.
const DECOMPRESSED_BYTES_MAX: usize = 16 << 20;

/// The newest record of each id so far. Most records are replaced, so the table's indexes are built only at the end.
#[derive(Default)]
pub(crate) struct LoadedRecords {
    newest: HashMap<Arc<str>, (Offset, Transaction)>,
    end: Offset,
    /// The end of the last damaged records that were skipped.
    skipped_end: Offset,
}

impl LoadedRecords {
    pub(crate) fn into_table(self) -> Table {
        let mut table = Table::of(self.newest, self.end);
        table.note_loss(self.skipped_end);
        table
    }

    fn apply(&mut self, offset: Offset, id: &str, transaction: Option<Transaction>) {
        self.end = offset + 1;
        let Some(transaction) = transaction else {
            self.newest.remove(id);
            return;
        };
        if let Some(known) = self.newest.get_mut(id) {
            *known = (offset, transaction);
        } else {
            self.newest.insert(id.into(), (offset, transaction));
        }
    }

    /// Applies a batch. Returns `None` at the first record that cannot be read.
    fn apply_batch(&mut self, from: Offset, batch: &[u8]) -> Option<()> {
        for record in Records::open(batch, DECOMPRESSED_BYTES_MAX).ok()?.iter() {
            let record = record.ok()?;
            let transaction = match record.value {
                Some(value) => Some(records::decode_value(value)?),
                None => None,
            };
            if record.offset >= from {
                self.apply(record.offset, records::decode_key(record.key?)?, transaction);
            }
        }
        Some(())
    }
}

impl Replayed for LoadedRecords {
    fn take(&mut self, from: Offset, chunk: &[u8]) -> Option<Offset> {
        let mut next = None;
        for batch in batches(chunk) {
            let batch = batch.ok()?;
            next = Some(batch.header.end_offset());
            // Do not fail here: the same error would end every attempt to load the partition, on every node.
            if !batch.header.is_control() && self.apply_batch(from, batch.of(chunk)).is_none() {
                logging::error!(offset = %batch.header.base_offset, "skipping an unreadable batch of __transaction_state");
            }
        }
        next
    }

    fn skip_to(&mut self, end: Offset) {
        self.skipped_end = end;
    }
}
