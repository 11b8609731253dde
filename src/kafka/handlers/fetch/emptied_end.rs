//! Lets older clients reach the end of a log whose last batch is empty.
//!
//! A quiet log ends that way once its last tombstone has expired. Kafka never compacts the newest segment, so its
//! clients rarely meet such an end. After a response without a record, kafka-go returns to offset 1, and KafkaJS
//! repeats its fetch without a pause.
//!
//! All clients know another form: a batch that begins before the fetch offset and has lost its last records. They skip
//! the records below that offset, and continue behind the batch.

use bytes::Bytes;
use highwater_ids::Offset;
use highwater_records::batch::BatchHeader;
use highwater_records::builder::BatchBuilder;

/// Clients that send this version of Fetch, or a later one, can read an empty batch.
const WITH_EMPTY_BATCHES: i16 = 12;

/// Returns the batch to send in place of an empty one. It ends at the same offset. Its only record has no key and no
/// value, and lies just below `from`, so no client delivers it. Returns `None` if `batches` can be sent as they are.
pub(crate) fn stand_in(version: i16, from: Offset, batches: &[u8]) -> Option<Bytes> {
    if version >= WITH_EMPTY_BATCHES || from <= Offset::ZERO {
        return None;
    }
    let empty =
        BatchHeader::parse(batches).ok().filter(|header| header.is_empty() && header.size() == batches.len())?;
    let base = Offset(from.0 - 1);
    let mut builder = BatchBuilder::new().base_offset(base).leader_epoch(empty.leader_epoch);
    builder.append(empty.max_timestamp_ms, None, None, &[]);
    builder.extend_to((empty.last_offset() - base).min(i64::from(i32::MAX - 1)));
    builder.build().ok()
}
