//! Reads the keys and values of dead records, on a thread that may block.

use super::letter::Payload;
use crate::lookup::for_each_record;
use highwater_ids::Offset;
use highwater_replica::error::PartitionError;
use highwater_replica::partition::Partition;

/// Returns the payloads of the first of the ascending `offsets`: at least one, and about `bytes_max` at most.
///
/// A record that is deleted, compacted away or damaged beyond repair has an empty payload. Errors pass by themselves.
pub(crate) fn read(source: &Partition, offsets: &[Offset], bytes_max: usize) -> Result<Vec<Payload>, PartitionError> {
    let (mut payloads, mut bytes) = (Vec::<Payload>::new(), 0);
    loop {
        let read = for_each_record(source, offsets[payloads.len()..].iter().copied(), |_, record| {
            payloads.push(record.map(Payload::of).unwrap_or_default());
            bytes += payloads.last().map_or(0, Payload::size);
            bytes <= bytes_max
        });
        match read {
            Err(PartitionError::Damaged { alone: true, .. }) => payloads.push(Payload::default()),
            read => return read.map(|()| payloads),
        }
    }
}
