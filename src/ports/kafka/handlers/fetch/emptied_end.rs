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
use highwater_records::retain::without_records;

/// Clients that send this version of Fetch, or a later one, can read an empty batch.
const WITH_EMPTY_BATCHES: i16 = 12;

/// Returns the batch to send in place of an empty one. It ends at the same offset. Its only record has no key and no
/// value, and lies just below `from`, so no client delivers it. Returns `None` if `batches` can be sent as they are.
///
/// Newer clients get the empty batch, but never its padding, which they would parse as records.
pub(crate) fn stand_in(version: i16, from: Offset, batches: &[u8]) -> Option<Bytes> {
    let empty =
        BatchHeader::parse(batches).ok().filter(|header| header.is_empty() && header.size() == batches.len())?;
    if version >= WITH_EMPTY_BATCHES || from <= Offset::ZERO {
        return empty.is_padded().then(|| without_records(&empty));
    }
    let base = Offset(from.0 - 1);
    let mut builder = BatchBuilder::new().base_offset(base).leader_epoch(empty.leader_epoch);
    builder.append(empty.max_timestamp_ms, None, None, &[]);
    builder.extend_to((empty.last_offset() - base).min(i64::from(i32::MAX - 1)));
    builder.build().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_ids::LeaderEpoch;
    use highwater_records::builder::padded_batch;

    #[test]
    fn no_client_gets_padding() {
        for (version, from) in [(11, Offset(0)), (11, Offset(5)), (12, Offset(5))] {
            let padded = padded_batch(from, 0, LeaderEpoch(1), 70).unwrap();
            let sent = BatchHeader::parse(&stand_in(version, from, &padded).unwrap()).unwrap();
            assert_eq!((sent.is_padded(), sent.last_offset()), (false, from));
        }
    }
}
