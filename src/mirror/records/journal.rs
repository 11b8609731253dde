//! Finds a leader epoch of the source in the copy of a schedule topic. The batches have ours, but each entry of the
//! journal names the epoch in which it was written.

use crate::verify::read;
use highwater_ids::{LeaderEpoch, Offset};
use highwater_proto::metadata::ScheduleEntry;
use highwater_proto::metadata::schedule_entry::Kind;
use highwater_records::batch;
use highwater_records::record::Records;
use highwater_replica::partition::Partition;
use prost::Message;
use std::error::Error;
use std::ops::Range;

const READ_BYTES: usize = 256 << 10;

/// Returns the epoch of the newest step or checkpoint in `log`, or zero. Reads ever longer stretches from the end.
pub(super) fn last_epoch(partition: &Partition, log: Range<Offset>) -> Result<LeaderEpoch, Box<dyn Error>> {
    let (mut end, mut length) = (log.end, 16);
    while end > log.start {
        let start = log.start.max(end + -length);
        let (mut next, mut newest) = (start, None);
        while next < end {
            let (bytes, before) = (read(partition, next, READ_BYTES)?, next);
            for found in batch::batches(&bytes) {
                let found = found?;
                next = found.header.end_offset();
                if found.header.is_control() && !found.header.has_producer() {
                    newest = epoch_in(found.of(&bytes))?.or(newest);
                }
            }
            if next <= before {
                return Err(format!("the records at offset {next} cannot be read yet").into());
            }
        }
        if let Some(epoch) = newest {
            return Ok(epoch);
        }
        (end, length) = (start, length.saturating_mul(2));
    }
    Ok(LeaderEpoch(0))
}

fn epoch_in(batch: &[u8]) -> Result<Option<LeaderEpoch>, Box<dyn Error>> {
    let records = Records::open(batch, 0)?;
    let value = records.iter().next().transpose()?.and_then(|record| record.value);
    let output = match ScheduleEntry::decode(value.unwrap_or_default())?.kind {
        Some(Kind::Step(step)) => step.output,
        Some(Kind::Checkpoint(checkpoint)) => checkpoint.output,
        Some(Kind::Block(_)) | None => return Ok(None),
    };
    Ok(Some(LeaderEpoch(output.map_or(0, |output| output.leader_epoch))))
}
