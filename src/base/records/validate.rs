//! Checks of batches that come from a client, a leader or a disk, by their headers and CRCs. [`super::inspect`] checks
//! the records inside.

use super::batch::{self, BatchAt, BatchHeader, HEADER_BYTES};
use super::compression::Compression;
use super::error::RecordError;
use super::record::RECORD_BYTES_MIN;
use bytes::Bytes;
use highwater_ids::Offset;

/// Bytes that are whole batches with good headers and CRCs. The checks below make them.
#[derive(Clone, Debug)]
pub struct ValidBatches {
    pub bytes: Bytes,
    pub batches: Vec<BatchAt>,
}

impl ValidBatches {
    /// Checks batches of a client: magic 2, exact lengths, CRC, no control batches, count > 0 and matching deltas.
    ///
    /// The base offset is ignored, because the leader sets it. So are the flags that only a broker sets.
    pub fn from_client(bytes: Bytes) -> Result<Self, RecordError> {
        let valid = Self::walk(bytes, PartialBatch::Refused)?;
        valid.headers().try_for_each(check_client_header)?;
        valid.without_broker_flags()
    }

    /// Checks batches of a leader (a Fetch answer). Lengths, magic and CRC must be right, too, but control batches are
    /// allowed, and a partial batch at the end is dropped.
    ///
    /// Compaction leaves gaps in offsets, and even batches with no records. So counts may be below the deltas, but
    /// offsets must rise from batch to batch.
    pub fn from_leader(bytes: Bytes) -> Result<Self, RecordError> {
        let valid = Self::walk(bytes, PartialBatch::Dropped)?;
        let mut end = Offset::ZERO;
        for header in valid.headers() {
            if header.base_offset < end || header.last_offset_delta < 0 {
                return Err(RecordError::Malformed(format!(
                    "the batch at offset {} (last delta {}) follows offset {end}",
                    header.base_offset, header.last_offset_delta
                )));
            }
            if header.record_count < 0 || i64::from(header.record_count) > i64::from(header.last_offset_delta) + 1 {
                return Err(bad_count(header));
            }
            end = header.end_offset();
        }
        Ok(valid)
    }

    /// Checks batches that the broker itself wrote (groups, transactions).
    pub fn from_broker(bytes: Bytes) -> Result<Self, RecordError> {
        let valid = Self::walk(bytes, PartialBatch::Refused)?;
        valid.headers().try_for_each(check_count)?;
        Ok(valid)
    }

    pub fn headers(&self) -> impl Iterator<Item = &BatchHeader> {
        self.batches.iter().map(|batch| &batch.header)
    }

    /// Each batch with its own bytes, which share this allocation.
    pub fn each(&self) -> impl Iterator<Item = (&BatchAt, Bytes)> {
        self.batches.iter().map(|batch| (batch, self.bytes.slice(batch.position..batch.position + batch.size)))
    }

    /// The largest batch in bytes, which `max.message.bytes` bounds.
    pub fn largest_batch(&self) -> usize {
        self.batches.iter().map(|batch| batch.size).max().unwrap_or(0)
    }

    /// The newest timestamp that the headers state.
    #[cfg(test)]
    pub(crate) fn max_timestamp_ms(&self) -> i64 {
        self.headers().map(|header| header.max_timestamp_ms).max().unwrap_or(-1)
    }

    /// Checks lengths, magic, compression and CRCs, which must be right in every batch, wherever it comes from.
    ///
    /// Allocates at most one entry per 61 bytes.
    fn walk(mut bytes: Bytes, cut: PartialBatch) -> Result<Self, RecordError> {
        let mut found = Vec::new();
        let mut end = 0;
        for next in batch::batches(&bytes) {
            let at = match next {
                Ok(at) => at,
                Err(error) if cut == PartialBatch::Dropped && is_cut_off(&error) => break,
                Err(error) => return Err(error),
            };
            at.header.compression()?;
            let computed = batch::compute_crc(at.of(&bytes));
            if computed != at.header.crc {
                return Err(RecordError::BadCrc { stored: at.header.crc, computed });
            }
            end = at.position + at.size;
            found.push(at);
        }
        if found.is_empty() {
            return Err(RecordError::Empty);
        }
        bytes.truncate(end);
        Ok(Self { bytes, batches: found })
    }
}

/// How to treat a batch at the end that is not there in full.
#[derive(Clone, Copy, PartialEq)]
enum PartialBatch {
    Refused,
    Dropped,
}

/// Whether the batch was merely cut short, rather than wrong.
fn is_cut_off(error: &RecordError) -> bool {
    match error {
        RecordError::TooShort(_) => true,
        RecordError::BadLength { length, available } => {
            usize::try_from(*length).is_ok_and(|n| n > 48 && n + 12 > *available)
        }
        _ => false,
    }
}

fn check_count(header: &BatchHeader) -> Result<(), RecordError> {
    if header.record_count <= 0 || header.last_offset_delta != header.record_count - 1 {
        return Err(bad_count(header));
    }
    Ok(())
}

fn bad_count(header: &BatchHeader) -> RecordError {
    RecordError::BadCount { count: header.record_count, last_offset_delta: header.last_offset_delta }
}

fn check_client_header(header: &BatchHeader) -> Result<(), RecordError> {
    let malformed = |text: &str| Err(RecordError::Malformed(text.to_string()));
    check_count(header)?;
    let room = header.size() - HEADER_BYTES;
    if header.compression()? == Compression::None && header.record_count as usize > room / RECORD_BYTES_MIN {
        return Err(bad_count(header));
    }
    if header.is_control() {
        return Err(RecordError::ControlBatch);
    }
    if header.has_producer() && (header.base_sequence < 0 || header.producer_epoch.0 < 0) {
        return malformed("a batch with a producer id needs a sequence number and an epoch");
    }
    if header.is_transactional() && !header.has_producer() {
        return malformed("a transactional batch needs a producer id");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::batch::{APPEND_TIME_BIT, CONTROL_BIT, TRANSACTIONAL_BIT};
    use super::*;
    use crate::builder::BatchBuilder;
    use crate::inspect::{RecordRules, inspect};
    use highwater_ids::*;
    use proptest::prelude::*;

    const RULES: RecordRules = RecordRules { keys_required: true, oldest_ms: 0, newest_ms: 1_000 };

    fn a_batch() -> Bytes {
        let mut builder = BatchBuilder::new();
        builder.append(10, Some(b"k"), Some(b"v"), &[]);
        builder.append(12, None, Some(b"w"), &[]);
        builder.build().unwrap()
    }

    /// The batch with its header changed and its CRC made good again.
    fn changed(bytes: &Bytes, change: impl FnOnce(&mut BatchHeader)) -> Bytes {
        let mut header = BatchHeader::parse(bytes).unwrap();
        change(&mut header);
        let mut bytes = [&header.encode()[..], &bytes[61..]].concat();
        header.crc = batch::compute_crc(&bytes);
        bytes[..61].copy_from_slice(&header.encode());
        Bytes::from(bytes)
    }

    #[test]
    fn several_good_batches_pass() {
        let bytes = Bytes::from([a_batch(), a_batch()].concat());
        let valid = ValidBatches::from_client(bytes.clone()).unwrap();
        assert_eq!((valid.batches.len(), valid.max_timestamp_ms()), (2, 12));
        assert_eq!(valid.each().nth(1).unwrap().1, a_batch());
        assert_eq!(valid.largest_batch(), a_batch().len());
    }

    #[test]
    fn a_clients_batch_loses_the_flags_that_only_a_broker_sets() {
        for flag in [APPEND_TIME_BIT, batch::DELETE_HORIZON_BIT] {
            let copied = changed(&a_batch(), |h| h.attributes |= flag);
            assert_eq!(ValidBatches::from_client(copied).unwrap().bytes, a_batch());
        }
    }

    #[test]
    fn batches_that_a_client_may_not_send() {
        type Change = fn(&mut BatchHeader);
        let refused: [(&str, Change); 7] = [
            ("control", |h| h.attributes |= CONTROL_BIT),
            ("count", |h| h.record_count = 0),
            ("count", |h| h.record_count = -3),
            ("count", |h| h.last_offset_delta = 7),
            ("sequence", |h| h.producer_id = ProducerId(4)),
            ("producer id", |h| h.attributes |= TRANSACTIONAL_BIT),
            ("unknown", |h| h.attributes |= 7),
        ];
        for (word, change) in refused {
            let error = ValidBatches::from_client(changed(&a_batch(), change)).unwrap_err().to_string();
            assert!(error.contains(word), "{word}: {error}");
        }
        for length in [-1, 0, 48, i32::MAX] {
            let bytes = changed(&a_batch(), |h| h.batch_length = length);
            assert!(matches!(ValidBatches::from_client(bytes), Err(RecordError::BadLength { .. })), "{length}");
        }
        assert_eq!(ValidBatches::from_client(Bytes::new()).unwrap_err(), RecordError::Empty);
        let trailing = Bytes::from([&a_batch()[..], &[0, 1, 2]].concat());
        assert_eq!(ValidBatches::from_client(trailing).unwrap_err(), RecordError::TooShort(3));
    }

    #[test]
    fn one_flipped_bit_after_the_crc_is_seen() {
        let good = a_batch();
        for at in 21..good.len() {
            let mut bytes = good.to_vec();
            bytes[at] ^= 1;
            assert!(ValidBatches::from_client(Bytes::from(bytes)).is_err(), "byte {at}");
        }
    }

    #[test]
    fn a_leaders_answer_may_end_inside_a_batch() {
        let second = changed(&a_batch(), |h| h.base_offset = Offset(2));
        let bytes = [a_batch(), second.clone()].concat();
        for cut in a_batch().len()..bytes.len() {
            let valid = ValidBatches::from_leader(Bytes::copy_from_slice(&bytes[..cut])).unwrap();
            assert_eq!((valid.batches.len(), valid.bytes.len()), (1, a_batch().len()), "cut at {cut}");
        }
        assert_eq!(ValidBatches::from_leader(Bytes::from(bytes)).unwrap().batches.len(), 2);
        let backwards = Bytes::from([second, a_batch()].concat());
        assert!(ValidBatches::from_leader(backwards).is_err(), "offsets must rise");
    }

    #[test]
    fn a_leaders_batch_may_have_lost_records_to_compaction() {
        let compacted = changed(&a_batch(), |h| h.last_offset_delta = 40);
        assert!(ValidBatches::from_leader(compacted.clone()).is_ok());
        assert!(ValidBatches::from_client(compacted).is_err());
    }

    #[test]
    fn a_leaders_records_are_not_looked_into() {
        // An older leader took records that were never compressed, a wrong count, and any newest timestamp.
        type Change = fn(&mut BatchHeader);
        let changes: [Change; 3] =
            [|h| h.attributes |= 1, |h| h.record_count = 1, |h| (h.max_timestamp_ms, h.base_timestamp_ms) = (-1, 7)];
        for change in changes {
            let bytes = changed(&a_batch(), change);
            assert!(
                inspect(&bytes, &RULES, 1_000).is_err() || BatchHeader::parse(&bytes).unwrap().max_timestamp_ms < 0
            );
            assert_eq!(ValidBatches::from_leader(bytes.clone()).unwrap().bytes, bytes);
        }
    }

    proptest! {
        #[test]
        fn no_change_to_a_batch_makes_a_check_panic(
            flips in proptest::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..6),
            cut in any::<prop::sample::Index>(),
            mend: bool,
        ) {
            let mut bytes = a_batch().to_vec();
            for (at, value) in flips {
                let at = at.index(bytes.len());
                bytes[at] = value;
            }
            bytes.truncate(cut.index(bytes.len()) + 1);
            if mend && bytes.len() > 61 {
                let crc = batch::compute_crc(&bytes);
                bytes[17..21].copy_from_slice(&crc.to_be_bytes());
            }
            let bytes = Bytes::from(bytes);
            let checked = [ValidBatches::from_client(bytes.clone()), ValidBatches::from_leader(bytes)];
            for valid in checked.into_iter().flatten() {
                let _ = inspect(&valid.bytes, &RULES, 1000);
            }
        }
    }
}
