//! Reads the keys and values of dead records, on a thread that may block.

use super::letter::{NoCopy, Payload};
use highwater_ids::Offset;
use highwater_records::error::RecordError;
use highwater_replica::error::PartitionError;
use highwater_replica::partition::Partition;
use highwater_transfer::lookup::{LookupError, for_each_record};

/// Returns the payloads of the first of the ascending `offsets`: at least one, and about `bytes_max` at most.
/// Errors pass by themselves, or with a leader that has more memory.
pub(crate) fn read(
    source: &Partition,
    offsets: &[Offset],
    bytes_max: usize,
    payload_bytes_max: usize,
) -> Result<Vec<Result<Payload, NoCopy>>, PartitionError> {
    let (mut payloads, mut bytes) = (Vec::new(), 0);
    loop {
        let read = for_each_record(source, offsets[payloads.len()..].iter().copied(), |_, record| {
            let size = record.map_or(0, |record| record.key.iter().chain(&record.value).map(|part| part.len()).sum());
            payloads.push(match record {
                None => Err(NoCopy::Gone),
                Some(_) if size > payload_bytes_max => Err(NoCopy::TooLarge),
                Some(record) => Ok(Payload::of(record)),
            });
            bytes += size;
            bytes <= bytes_max
        });
        match read {
            Err(LookupError::Partition(PartitionError::Damaged { alone: true, .. })) => {
                payloads.push(Err(NoCopy::Damaged))
            }
            Err(LookupError::TooLarge(RecordError::TooLargeForNode { offset, bytes, .. }))
                if bytes > payload_bytes_max =>
            {
                let is_wanted = offsets[payloads.len()] == offset;
                payloads.push(Err(if is_wanted { NoCopy::TooLarge } else { NoCopy::Gone }));
            }
            read => return Ok(read.map(|()| payloads)?),
        }
    }
}
