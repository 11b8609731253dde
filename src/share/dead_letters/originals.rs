//! Reads the keys and values of dead records. It waits for the disk or the bucket, and decompresses, so it needs a
//! thread that may block.

use super::letter::Payload;
use bytes::Bytes;
use highwater_ids::{LeaderEpoch, Offset};
use highwater_log::partition::reader::Remaining;
use highwater_records::batch;
use highwater_records::record::Records;
use highwater_replica::error::PartitionError;
use highwater_replica::partition::Partition;
use highwater_replica::request::ReadRequest;

/// The bytes that one read asks for. A larger batch is still read whole.
const CHUNK_BYTES: usize = 64 << 10;
/// The records of a batch that decompresses to more are not copied.
const BATCH_BYTES_MAX: usize = 64 << 20;

/// Returns the payloads of the first of the ascending `offsets`: at least one, and about `bytes_max` at most.
///
/// A record that is deleted, compacted away or damaged beyond repair has an empty payload. Errors pass by themselves.
pub(crate) fn read(
    partition: &Partition,
    offsets: &[Offset],
    bytes_max: usize,
) -> Result<Vec<Payload>, PartitionError> {
    let mut found = FoundPayloads { offsets, payloads: Vec::new(), bytes: 0, bytes_max };
    while let Some(offset) = found.wanted() {
        let request = ReadRequest {
            offset,
            max_bytes: CHUNK_BYTES,
            at_least_one: true,
            current_leader_epoch: LeaderEpoch::NONE,
            read_committed: false,
            any_replica: false,
            follower: None,
        };
        match partition.read(&request) {
            Err(PartitionError::OutOfRange { start, .. }) if start > offset => found.skip_to(start),
            // An unclean election has cut the log.
            Err(PartitionError::OutOfRange { .. } | PartitionError::Damaged { alone: true, .. }) => {
                found.skip_to(Offset(offset.0 + 1));
            }
            Err(error) => return Err(error),
            Ok(outcome) if outcome.chunk.bytes.is_empty() && outcome.chunk.rest == Remaining::Nothing => {
                found.skip_to(outcome.high_watermark);
            }
            Ok(outcome) => found.take_batches(&outcome.chunk.bytes),
        }
        if found.wanted() == Some(offset) {
            // The high watermark of a new leader may still be below the record.
            return Err(PartitionError::OffsetNotAvailable);
        }
    }
    Ok(found.payloads)
}

struct FoundPayloads<'a> {
    offsets: &'a [Offset],
    /// One payload for each of the first offsets.
    payloads: Vec<Payload>,
    bytes: usize,
    bytes_max: usize,
}

impl FoundPayloads<'_> {
    /// Returns the next offset to look for.
    fn wanted(&self) -> Option<Offset> {
        self.offsets.get(self.payloads.len()).copied().filter(|_| self.bytes <= self.bytes_max)
    }

    /// Notes that the log has no record for the wanted offsets below `end`.
    fn skip_to(&mut self, end: Offset) {
        while self.wanted().is_some_and(|offset| offset < end) {
            self.payloads.push(Payload::default());
        }
    }

    fn take_batches(&mut self, chunk: &[u8]) {
        for at in batch::batches(chunk).map_while(Result::ok) {
            let (bytes, end) = (at.of(chunk), at.header.end_offset());
            if self.wanted().is_none_or(|offset| offset >= end) {
                continue;
            }
            // A copy would give damaged bytes a valid CRC.
            if !at.header.is_control()
                && at.header.crc == batch::compute_crc(bytes)
                && let Ok(records) = Records::open(bytes, BATCH_BYTES_MAX)
            {
                self.take_records(&records);
            }
            self.skip_to(end);
        }
    }

    fn take_records(&mut self, records: &Records<'_>) {
        for record in records.iter().map_while(Result::ok) {
            self.skip_to(record.offset);
            if self.wanted() == Some(record.offset) {
                let (key, value) = (record.key.map(Bytes::copy_from_slice), record.value.map(Bytes::copy_from_slice));
                let payload = Payload { key, value };
                self.bytes += payload.size();
                self.payloads.push(payload);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_records::builder::BatchBuilder;

    /// Returns the values that are found in a compacted batch with the offsets 10, 12 and 13, which ends after 15.
    fn values(offsets: &[i64], bytes_max: usize, is_damaged: bool) -> Vec<Option<Bytes>> {
        let mut builder = BatchBuilder::new().base_offset(Offset(10));
        for (delta, value) in [(0, "a"), (2, "c"), (3, "d")] {
            builder.append_at(delta, 1_000, None, Some(value.as_bytes()), std::iter::empty());
        }
        builder.extend_to(5);
        let mut chunk = builder.build().unwrap().to_vec();
        let last_value = chunk.len() - 2;
        chunk[last_value] ^= u8::from(is_damaged);
        let offsets: Vec<_> = offsets.iter().copied().map(Offset).collect();
        let mut found = FoundPayloads { offsets: &offsets, payloads: Vec::new(), bytes: 0, bytes_max };
        found.take_batches(&chunk);
        found.payloads.into_iter().map(|payload| payload.value).collect()
    }

    #[test]
    fn missing_and_damaged_records_have_no_payload() {
        assert_eq!(
            values(&[9, 10, 11, 13, 15, 16], 100, false),
            [None, Some("a".into()), None, Some("d".into()), None]
        );
        assert_eq!(values(&[10, 13], 100, true), [None, None]);
    }

    #[test]
    fn records_beyond_the_limit_are_left_for_the_next_read() {
        assert_eq!(values(&[10, 12, 13], 0, false), [Some("a".into())]);
    }
}
