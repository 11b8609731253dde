//! Reads the records of a stored batch one after the other, and holds only the current one in memory. So a reader needs
//! no limit of its own on how far a batch expands.
//!
//! ```text
//! batch ─▶ decoder ─▶ advance: the next record's offset and size ─┬▶ record: leases its memory, and parses it
//!                                                                 └▶ advance again: its bytes are passed over
//! ```

use super::batch::BatchHeader;
use super::compression::Compression;
use super::decoder::Scratch;
use super::error::RecordError;
use super::leased::StreamLease;
use super::record::Record;
use super::scan::{START_BYTES_MAX, Start};
use super::source::{Decompressed, Source};
use highwater_budget::Piece;
use highwater_ids::Offset;

pub use super::leased::Memory;

/// Lets `work` read the records of one whole batch.
pub fn read<T, E: From<RecordError>>(
    batch: &[u8],
    memory: Memory,
    work: impl FnOnce(&mut RecordStream<'_>) -> Result<T, E>,
) -> Result<T, E> {
    let header = BatchHeader::parse(batch)?;
    let mut body = header.body_of(batch)?;
    match header.compression()? {
        codec if codec == Compression::None || body.is_empty() => work(&mut RecordStream::new(header, &mut body, None)),
        codec => {
            let lease = (memory != Memory::Uncounted).then(|| StreamLease::new(batch, memory));
            Scratch::with(|scratch| {
                let (decoder, window) = scratch.decode(codec, body, usize::MAX)?;
                work(&mut RecordStream::new(header, &mut Decompressed { decoder, window }, lease))
            })
        }
    }
}

/// The facts about a record that are known before it is in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordPlace {
    pub offset: Offset,
    pub timestamp_ms: i64,
    /// The size of the whole record, decompressed.
    pub bytes: usize,
}

/// Invariant: `source` begins with the `current` record, or else with the next one.
pub struct RecordStream<'a> {
    header: BatchHeader,
    source: &'a mut dyn Source,
    current: Option<RecordPlace>,
    /// The number of records that `advance` has reached.
    reached: i32,
    lease: Option<StreamLease>,
}

impl<'a> RecordStream<'a> {
    fn new(header: BatchHeader, source: &'a mut dyn Source, lease: Option<StreamLease>) -> RecordStream<'a> {
        RecordStream { header, source, current: None, reached: 0, lease }
    }

    /// Moves to the next record. After an error the rest of the batch cannot be read.
    pub fn advance(&mut self) -> Result<Option<RecordPlace>, RecordError> {
        let passed = self.current.take();
        if !self.source.skip(passed.map_or(0, |passed| passed.bytes))? {
            return Err(malformed(&self.header, self.reached));
        }
        if self.reached >= self.header.record_count {
            return match self.source.peek(1)?.is_empty() {
                true => Ok(None),
                false => Err(RecordError::Malformed("bytes are left over after the last record".to_string())),
            };
        }
        self.reached += 1;
        let place = Start::parse(self.source.peek(START_BYTES_MAX)?).and_then(|start| {
            let (offset, timestamp_ms) = start.offset_and_time(&self.header)?;
            Some(RecordPlace { offset, timestamp_ms, bytes: start.size })
        });
        // Offsets rise, even where compaction removed records.
        self.current = place.filter(|place| passed.is_none_or(|passed| passed.offset < place.offset));
        self.current.map(Some).ok_or_else(|| malformed(&self.header, self.reached))
    }

    /// Moves to the first record at or after `offset`. That may be the current one.
    pub fn seek(&mut self, offset: Offset) -> Result<Option<RecordPlace>, RecordError> {
        while self.current.is_none_or(|current| current.offset < offset) && self.advance()?.is_some() {}
        Ok(self.current)
    }

    /// Returns the current record. After [`RecordError::TooLargeForNode`] the later records can still be read.
    ///
    /// Only a node with less than half the memory of the leader that accepted the record can get that error.
    pub fn record(&mut self) -> Result<Record<'_>, RecordError> {
        let place = self.current.expect("the stream stands at a record");
        if let Some(lease) = &mut self.lease {
            let RecordPlace { offset, bytes, .. } = place;
            // This is twice as much as the node takes from a producer.
            if bytes > Piece::OpenedRecord.bytes_max() {
                let node_bytes = Piece::OpenedRecord.node_bytes_for(bytes);
                return Err(RecordError::TooLargeForNode { offset, bytes, node_bytes });
            }
            lease.grow(bytes);
        }
        let bytes = self.source.peek(place.bytes)?;
        Record::parse(&self.header, bytes).ok_or_else(|| malformed(&self.header, self.reached))
    }
}

fn malformed(header: &BatchHeader, reached: i32) -> RecordError {
    RecordError::Malformed(format!("record {} of {} is malformed", reached - 1, header.record_count))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::builder::BatchBuilder;
    use crate::record::Records;
    use proptest::prelude::*;

    type Seen = (Offset, i64, Vec<u8>);

    fn seen(record: Record<'_>) -> Seen {
        (record.offset, record.timestamp_ms, record.content().to_vec())
    }

    fn streamed(batch: &[u8]) -> Result<Vec<Seen>, RecordError> {
        read(batch, Memory::Uncounted, |records| {
            let mut all = Vec::new();
            while let Some(place) = records.advance()? {
                let record = records.record()?;
                assert_eq!((place.offset, place.timestamp_ms), (record.offset, record.timestamp_ms));
                all.push(seen(record));
            }
            Ok(all)
        })
    }

    fn batch_of(codec: Compression, sizes: &[usize]) -> Vec<u8> {
        let mut builder = BatchBuilder::new().base_offset(Offset(10)).compression(codec);
        for (time, size) in (0..).zip(sizes) {
            builder.append(time, Some(b"key"), Some(&vec![7; *size]), &[("h", Some(b"v"))]);
        }
        builder.build().unwrap().to_vec()
    }

    #[test]
    fn the_lease_follows_the_records_that_are_read_and_not_the_batch() {
        let batch = batch_of(Compression::Zstd, &[200_000, 20_000_000, 300_000]);
        let leased = |records: &RecordStream<'_>| records.lease.as_ref().unwrap().lease.bytes();
        read(&batch, Memory::Awaited, |records| {
            assert_eq!(records.seek(Offset(12))?.map(|place| place.offset), Some(Offset(12)));
            assert_eq!(records.record()?.value.map(<[u8]>::len), Some(300_000));
            assert!((600_000..4_000_000).contains(&leased(records)), "{}", leased(records));
            assert_eq!([records.seek(Offset(13))?, records.advance()?], [None, None]);
            Ok::<_, RecordError>(())
        })
        .unwrap();
    }

    proptest! {
        #[test]
        fn a_stream_gives_the_records_of_the_whole_batch_or_fails_as_that_does(
            sizes in prop::collection::vec(prop_oneof![9 => 0..40usize, 1 => 60_000..70_000usize], 1..6),
            flips in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..3),
            codec in 0u8..5,
        ) {
            let mut batch = batch_of(Compression::from_bits(codec).unwrap(), &sizes);
            for (at, value) in flips {
                let at = at.index(batch.len());
                batch[at] = value;
            }
            let whole = Records::open(&batch, usize::MAX)
                .and_then(|records| records.iter().map(|record| record.map(seen)).collect::<Result<Vec<_>, _>>());
            prop_assert_eq!(streamed(&batch).ok(), whole.ok());
        }
    }
}
