//! Makes batches anew where a topic asks for it: with another codec (`compression.type`), or with the broker's time
//! (`message.timestamp.type=LogAppendTime`). It also corrects a client's header that is wrong about the newest
//! timestamp. The records' offsets and timestamps and the producer's fields stay.

use super::batch::{
    self, APPEND_TIME_BIT, ATTRIBUTES_AT, COMPRESSION_BITS, CRC_AT, DELETE_HORIZON_BIT, MAX_TIMESTAMP_AT,
};
use super::builder::assemble;
use super::codec;
use super::compression::Compression;
use super::error::RecordError;
use super::record::Records;
use super::validate::ValidBatches;
use bytes::{Bytes, BytesMut};

/// Returns one whole batch with its records compressed by `codec`. Every record is read on the way, so a damaged one is
/// refused.
fn recompress(
    batch: &[u8],
    codec: Compression,
    level: Option<i32>,
    decompressed_max: usize,
) -> Result<Bytes, RecordError> {
    let records = Records::open(batch, decompressed_max)?;
    for record in records.iter() {
        record?;
    }
    let mut header = *records.header();
    header.attributes = header.attributes & !COMPRESSION_BITS | i16::from(codec.bits());
    match codec {
        Compression::None => assemble(header, records.body()),
        codec => assemble(header, &codec::compress_at(codec, level, records.body())?),
    }
}

fn stamp(batch: &mut [u8], attributes: i16, timestamp_ms: i64) {
    batch[ATTRIBUTES_AT..ATTRIBUTES_AT + 2].copy_from_slice(&attributes.to_be_bytes());
    batch[MAX_TIMESTAMP_AT..MAX_TIMESTAMP_AT + 8].copy_from_slice(&timestamp_ms.to_be_bytes());
    let crc = batch::compute_crc(batch);
    batch[CRC_AT..ATTRIBUTES_AT].copy_from_slice(&crc.to_be_bytes());
}

impl ValidBatches {
    /// Returns all batches compressed by `codec`, at `level` or at its usual one. Those that are already are copied as
    /// they stand.
    pub fn recompressed(
        &self,
        codec: Compression,
        level: Option<i32>,
        decompressed_max: usize,
    ) -> Result<ValidBatches, RecordError> {
        if self.headers().all(|header| header.compression() == Ok(codec)) {
            return Ok(self.clone());
        }
        let mut bytes = BytesMut::with_capacity(self.bytes.len());
        for at in &self.batches {
            let batch = at.of(&self.bytes);
            if at.header.compression()? == codec {
                bytes.extend_from_slice(batch);
            } else {
                bytes.extend_from_slice(&recompress(batch, codec, level, decompressed_max)?);
            }
        }
        Self::from_trusted_bytes(bytes.freeze())
    }

    /// Returns all batches with `timestamp_ms` as their append time. This takes one copy of the bytes.
    pub fn with_append_time(&self, timestamp_ms: i64) -> Result<ValidBatches, RecordError> {
        let mut bytes = BytesMut::from(&self.bytes[..]);
        for at in &self.batches {
            let attributes = at.header.attributes | APPEND_TIME_BIT;
            stamp(&mut bytes[at.position..at.position + at.size], attributes, timestamp_ms);
        }
        Self::from_trusted_bytes(bytes.freeze())
    }

    /// Returns all batches with `timestamp_ms` as the newest timestamp of their records, and corrects the headers that
    /// say otherwise. Some clients send a wrong one: KafkaJS, and sarama up to 1.45.
    pub fn with_max_timestamp(self, timestamp_ms: i64) -> Result<ValidBatches, RecordError> {
        if self.headers().all(|header| header.max_timestamp_ms == timestamp_ms) {
            return Ok(self);
        }
        let mut bytes = BytesMut::from(&self.bytes[..]);
        for at in &self.batches {
            stamp(&mut bytes[at.position..at.position + at.size], at.header.attributes, timestamp_ms);
        }
        Self::from_trusted_bytes(bytes.freeze())
    }

    /// Clears the flags for the append time and the delete horizon. A program that copies fetched batches sends them.
    pub(super) fn without_broker_flags(self) -> Result<ValidBatches, RecordError> {
        const FLAGS: i16 = APPEND_TIME_BIT | DELETE_HORIZON_BIT;
        if self.headers().all(|header| header.attributes & FLAGS == 0) {
            return Ok(self);
        }
        let mut bytes = BytesMut::from(&self.bytes[..]);
        for at in &self.batches {
            let batch = &mut bytes[at.position..at.position + at.size];
            stamp(batch, at.header.attributes & !FLAGS, at.header.max_timestamp_ms);
        }
        Self::from_trusted_bytes(bytes.freeze())
    }

    /// Lists the batches in bytes that were just made from valid batches. Their CRCs need no second check.
    fn from_trusted_bytes(bytes: Bytes) -> Result<ValidBatches, RecordError> {
        let batches = batch::batches(&bytes).collect::<Result<Vec<_>, _>>()?;
        Ok(ValidBatches { bytes, batches })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::BatchHeader;
    use crate::builder::BatchBuilder;
    use highwater_ids::*;

    fn some_batches(codec: Compression) -> ValidBatches {
        let mut builder =
            BatchBuilder::new().compression(codec).producer(ProducerId(7), ProducerEpoch(1), 5).transactional();
        for i in 0..50 {
            builder.append(1000 + i, Some(b"key"), Some(b"value value value"), &[("h", None), ("h", Some(b"x"))]);
        }
        let one = builder.build().unwrap();
        ValidBatches::from_client(Bytes::from([&one[..], &one].concat())).unwrap()
    }

    fn read(valid: &ValidBatches) -> Vec<String> {
        let mut seen = Vec::new();
        for (_, batch) in valid.each() {
            let records = Records::open(&batch, 100_000).unwrap();
            for record in records.iter() {
                let record = record.unwrap();
                let headers: Vec<_> = record.headers().collect();
                seen.push(format!(
                    "{} {} {:?} {:?} {headers:?}",
                    record.offset, record.timestamp_ms, record.key, record.value
                ));
            }
        }
        seen
    }

    #[test]
    fn from_any_codec_to_any_other_the_records_stay() {
        for from in Compression::ALL {
            let before = some_batches(from);
            for to in Compression::ALL {
                let after = before.recompressed(to, None, 100_000).unwrap();
                let checked = ValidBatches::from_client(after.bytes.clone()).unwrap();
                assert_eq!(checked.batches, after.batches);
                assert_eq!(read(&after), read(&before), "{from} to {to}");
                for (old, new) in before.headers().zip(after.headers()) {
                    assert_eq!(new.compression(), Ok(to));
                    let same = BatchHeader {
                        batch_length: old.batch_length,
                        crc: old.crc,
                        attributes: old.attributes,
                        ..*new
                    };
                    assert_eq!(same, *old);
                    assert!(new.is_transactional());
                }
            }
        }
    }

    #[test]
    fn a_bound_too_small_is_refused() {
        let before = some_batches(Compression::Zstd);
        assert_eq!(before.recompressed(Compression::None, None, 100).unwrap_err(), RecordError::TooLarge(100));
    }

    #[test]
    fn the_append_time_is_in_every_record_and_the_crc_holds() {
        for codec in [Compression::None, Compression::Lz4] {
            let stamped = some_batches(codec).with_append_time(5_000).unwrap();
            // This checks the CRCs.
            ValidBatches::from_broker(stamped.bytes.clone()).unwrap();
            assert_eq!(stamped.max_timestamp_ms(), 5_000);
            for (_, batch) in stamped.each() {
                let records = Records::open(&batch, 100_000).unwrap();
                assert!(records.iter().all(|record| record.unwrap().timestamp_ms == 5_000), "{codec}");
            }
        }
    }
}
