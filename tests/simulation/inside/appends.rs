//! Checks that each log is a path in its partition's tree of batches (replication.md, rules 5 and 18).

use super::batch::Batch;
use super::model::Partition;
use super::{durability, producers};
use crate::machine::seam;
use crate::report;
use bytes::Bytes;
use highwater_ids::{BrokerId, Offset};
use highwater_log::partition::log::PartitionLog;
use highwater_records::batch::{self, BatchHeader};
use highwater_records::control::Outcome;

/// Takes in the batches that a replica has just appended. Returns the markers that it has written as a leader.
pub(super) fn check(
    partition: &mut Partition,
    broker: BrokerId,
    log: &PartitionLog,
    bytes: &Bytes,
) -> Vec<&'static Batch> {
    let mut markers = Vec::new();
    for found in batch::batches(bytes).map_while(Result::ok) {
        let (header, bytes) = (found.header, bytes.slice_ref(found.of(bytes)));
        let tip = match partition.replicas[&broker].leadership {
            Some(_) => Some(write(partition, broker, log, header, bytes.clone())),
            None => copy(partition, broker, &header),
        };
        let replica = partition.replica(broker);
        (replica.tip, replica.end) = (tip, header.end_offset());
        replica.cut_off.take_if(|cut_off| tip.is_none_or(|tip| tip.end() > cut_off.base() && tip.continues(cut_off)));
        if tip.is_some_and(|whole| header.record_count < whole.header.record_count) {
            replica.thinned_end = replica.thinned_end.max(header.end_offset());
        }
        if !header.is_empty() && tip.is_some_and(|batch| batch.marker() == Some(Outcome::Abort)) {
            replica.abort_end = header.end_offset();
        }
        replica.unsynced.push_back((header.end_offset(), bytes));
        markers.extend(tip.filter(|_| header.is_control() && replica.leadership.is_some() && !replica.is_mirror));
        if partition.is_garbled {
            break;
        }
    }
    markers
}

fn write(
    partition: &mut Partition,
    broker: BrokerId,
    log: &PartitionLog,
    header: BatchHeader,
    bytes: Bytes,
) -> &'static Batch {
    let replica = &partition.replicas[&broker];
    let (host, epoch, base) = (replica.host, header.leader_epoch, header.base_offset);
    if epoch != replica.epoch || (base != replica.end && !replica.is_mirror) {
        let own = replica.describe();
        partition.fail("stray append", format_args!("offset {base} in epoch {epoch}; {own} in {}", replica.epoch));
    }
    let batch = Batch::new(header, bytes, replica.tip);
    if !replica.is_mirror {
        producers::check_append(partition, replica, log, batch);
    }
    if header.is_control() {
        seam::reach("marker appended");
    }
    if let Some(other) = partition.written.insert((epoch, base), batch) {
        partition.fail("offset written twice", format_args!("{host} has replaced {other}"));
    }
    batch
}

fn copy(partition: &mut Partition, broker: BrokerId, header: &BatchHeader) -> Option<&'static Batch> {
    let replica = &partition.replicas[&broker];
    let (epoch, base, end) = (header.leader_epoch, header.base_offset, header.end_offset());
    let is_same = |batch: &&Batch| batch.header.crc == header.crc || partition.was_compacted || header.is_empty();
    let Some(batch) = partition.ending_at(epoch, end).filter(is_same) else {
        // A download puts an empty batch in the place of an aborted one that begins an epoch.
        if header.is_empty() && partition.was_tiered {
            return replica.tip;
        }
        if base >= partition.foreign_end && !garble(partition) {
            partition
                .fail("unknown batch", format_args!("no leader wrote {base}..{end} in epoch {epoch} for {broker}"));
        }
        return None;
    };
    if let Some(tip) = replica.tip.filter(|_| replica.start < replica.end)
        && !batch.continues(tip)
    {
        partition.fail("logs diverge", format_args!("{batch} follows other records; {}", replica.describe()));
    }
    Some(batch)
}

/// Gives up the checks of a partition if a bit has flipped in one of its logs. Returns whether it has.
///
/// No CRC covers a batch's leader epoch (decision 6), and a leader may overwrite a batch that no replica can repair.
pub(super) fn garble(partition: &mut Partition) -> bool {
    partition.is_garbled = partition.replicas.values().any(durability::has_flipped_segment);
    if partition.is_garbled {
        report::excuse("a flipped bit has changed a batch for good");
    }
    partition.is_garbled
}

/// Takes in a cut of the log, or a new beginning.
pub(super) fn rewrite(partition: &mut Partition, broker: BrokerId, log: &PartitionLog) {
    let (replica, start, end) = (&partition.replicas[&broker], log.log_start(), log.log_end());
    if replica.leadership.is_some() && end < replica.end && !replica.is_mirror {
        partition.fail("leader truncates", format_args!("down to {end}; {}", replica.describe()));
    }
    let kept = replica.tip.and_then(|tip| tip.up_to(end)).filter(|tip| tip.end() == end && start < end);
    let has_new_epoch = kept.is_some_and(|tip| log.epoch_at(end + -1) != Some(tip.header.leader_epoch));
    let tip = if start < end { kept } else { partition.committed_at(replica.era, end) };
    // A mirror's log may end in a gap for a moment.
    let tip = tip.or(replica.tip.and_then(|tip| tip.up_to(end)).filter(|_| start < end));
    let is_forked = replica.tip.is_some_and(|tip| Some(tip.header.leader_epoch) < replica.era);
    let is_copied_again = replica.is_mirror && partition.was_compacted && is_forked && start == end;
    let replica = partition.replica(broker);
    replica.is_copied_again |= is_copied_again;
    replica.cut_off =
        replica.tip.filter(|tip| tip.end() > end && start < end).map(|tip| tip.at(end)).or(replica.cut_off);
    (replica.start, replica.end, replica.tip, replica.is_rewritten) = (start, end, tip, true);
    (replica.durable_end, replica.high_watermark) = (log.durable_end(), replica.high_watermark.min(end));
    replica.unsynced.retain(|(batch_end, _)| *batch_end <= end && start < end);
    if replica.leadership.is_some() && start == end {
        replica.tip = None;
    }
    if has_new_epoch && end > Offset::ZERO {
        garble(partition);
    }
}
