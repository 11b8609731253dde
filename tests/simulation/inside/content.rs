//! Compares the segments on a replica's disk with the batches that its leaders wrote.

use super::batch::{Batch, records_of};
use super::model::{Partition, Replica};
use super::{appends, compaction, durability, world};
use crate::machine::{disk, seam};
use crate::report;
use bytes::Bytes;
use highwater_ids::{BrokerId, ClusterId, Offset, TopicPartition};
use highwater_log::partition::log::PartitionLog;
use highwater_records::batch::{self, BatchHeader};
use std::collections::BTreeMap;

/// The batches on a disk, by their end offsets.
pub(super) type Stored = BTreeMap<Offset, (BatchHeader, Bytes)>;

/// Finds the batch at which a log ends that was just opened, and checks all of them.
pub(super) fn check_opened(partition: &mut Partition, broker: BrokerId, log: &PartitionLog, before: Option<&Replica>) {
    let (replica, end) = (&partition.replicas[&broker], log.log_end());
    let (stored, _) = read(replica);
    // A leader may have died in the middle of an append, or the append has failed after its write.
    if let Some(before) = before.filter(|before| before.leadership.is_some()) {
        let mut parent = before.tip;
        for (header, bytes) in stored.values().filter(|(header, _)| header.base_offset >= before.end) {
            if header.leader_epoch == before.epoch && batch::compute_crc(bytes) == header.crc {
                let batch = || Batch::new(*header, bytes.clone(), parent);
                parent = Some(*partition.written.entry((before.epoch, header.base_offset)).or_insert_with(batch));
            }
        }
    }
    let tip = match log.epoch_at(end + -1).filter(|_| log.log_start() < end) {
        Some(epoch) => partition.ending_at(epoch, end),
        None => partition.committed_at(partition.replicas[&broker].era, end),
    };
    partition.replica(broker).tip = tip;
    if tip.is_none() && end > log.log_start().max(partition.foreign_end) {
        if !appends::garble(partition) {
            let own = partition.replicas[&broker].describe();
            partition.fail("unknown batch", format_args!("{own}, and ends in {:?}", log.latest_epoch()));
        }
        return;
    }
    check(partition, broker, log, &stored, end);
    // A start reads the page cache, which may hold batches that no process has synced.
    if let Some((end, (_, bytes))) = stored.range(..=log.durable_end()).next_back() {
        durability::check_durable(partition, broker, *end, bytes);
    }
}

/// Checks the closed segments of a log after a step of its compaction, or of a download.
pub(super) fn check_swap(partition: &mut Partition, broker: BrokerId, log: &PartitionLog) {
    seam::reach("segments swapped");
    partition.replica(broker).start = log.log_start();
    let (stored, active_base) = read(&partition.replicas[&broker]);
    check(partition, broker, log, &stored, active_base);
}

fn check(partition: &Partition, broker: BrokerId, log: &PartitionLog, stored: &Stored, end: Offset) {
    let replica = &partition.replicas[&broker];
    let has_epoch = |header: &BatchHeader| log.epoch_at(header.last_offset()) == Some(header.leader_epoch);
    let checked = compare(partition, replica, stored, end, log.config().delete_retention_ms).and_then(|()| {
        let wrong = stored.values().find(|(header, _)| !has_epoch(header) && !header.is_empty());
        wrong.map_or(Ok(()), |(header, _)| Err(format!("the log knows another epoch at {}", header.base_offset)))
    });
    match checked {
        Ok(()) => report::count("logs compared", 1),
        Err(_) if durability::has_flip(replica) => report::excuse("a flipped bit is not repaired yet"),
        // A start keeps a torn batch before a good one, and notes it.
        Err(_) if log.damage().is_some_and(|damage| !damage.is_cut()) => report::excuse("a log knows its damage"),
        Err(why) => partition.fail("wrong content", format_args!("{why}; {}", replica.describe())),
    }
}

/// Checks that a replica of a healed cluster has exactly the committed records below `end`.
pub fn compare_at_rest(cluster: ClusterId, id: TopicPartition, broker: BrokerId, end: Offset) -> Result<(), String> {
    world::with_partition(cluster, id, |partition| {
        let replica = partition.replicas.get(&broker).ok_or("its log was never opened")?;
        if replica.end < end {
            return Err(replica.describe());
        }
        let (stored, _) = read(replica);
        // A start accepts a flipped bit in a leader epoch if the epochs still rise, and one in the offset of a batch
        // that compaction has left between gaps.
        let are_intact = stored.values().all(|(header, bytes)| batch::compute_crc(bytes) == header.crc);
        let is_renamed = |(header, _): &(BatchHeader, Bytes)| {
            let is_near = |known: &BatchHeader| {
                let epoch_bits = (known.leader_epoch.0 ^ header.leader_epoch.0).count_ones();
                let offset_bits = (known.base_offset.0 ^ header.base_offset.0).count_ones();
                epoch_bits + offset_bits == 1 && (offset_bits == 0 || partition.was_compacted)
            };
            partition.ending_at(header.leader_epoch, header.end_offset()).is_none()
                && partition.written.values().any(|known| is_near(&known.header))
        };
        let compared = compare(partition, replica, &stored, end, 0);
        let is_hidden = compared.is_err() && are_intact && stored.values().any(is_renamed);
        if is_hidden && appends::garble(partition) { Ok(()) } else { compared }
    })
}

/// Returns the first difference below `end` that no compaction explains.
fn compare(
    partition: &Partition,
    replica: &Replica,
    stored: &Stored,
    end: Offset,
    tombstone_ms: i64,
) -> Result<(), String> {
    let path = replica.tip.into_iter().flat_map(Batch::path).take_while(|batch| batch.end() > replica.start);
    let path = BTreeMap::from_iter(path.map(|batch| (batch.end(), batch)));
    let mut kept = BTreeMap::new();
    for (batch_end, (header, bytes)) in stored.range(..=end) {
        let base = header.base_offset;
        match path.get(batch_end) {
            _ if batch::compute_crc(bytes) != header.crc => return Err(format!("the batch at {base} is damaged")),
            Some(batch) if batch.bytes == *bytes => drop(kept.insert(*batch_end, None)),
            Some(batch) if batch.header.leader_epoch == header.leader_epoch && batch.base() <= base => {
                kept.insert(*batch_end, Some(records_of(bytes)));
            }
            None if base < partition.foreign_end || header.is_empty() => {}
            _ => return Err(format!("no leader wrote the batch at {base} of epoch {}", header.leader_epoch)),
        }
    }
    let path = Vec::from_iter(path.range(..=end).map(|(end, batch)| (*batch, kept.remove(end))));
    compaction::check(partition, replica, &path, tombstone_ms)
}

/// Reads the batches between the log's start and its end. Also returns the base offset of the last segment.
fn read(replica: &Replica) -> (Stored, Offset) {
    // Nobody repairs a deleted batch, and a walk would not get past its damaged length.
    let may_hide_start = replica.start < replica.end && durability::has_flipped_segment(replica);
    disk::of(replica.host, |disk| {
        let (mut stored, mut last_base) = (Stored::new(), Offset::ZERO);
        for name in disk.names_in(&replica.directory) {
            let Some(base) = name.strip_suffix(".log").and_then(|base| base.parse().ok()) else { continue };
            let bytes = Bytes::copy_from_slice(disk.content(&replica.directory.join(name), false));
            let bytes =
                if may_hide_start && Offset(base) < replica.start { from_offset(bytes, replica.start) } else { bytes };
            let batches = batch::batches(&bytes).map_while(Result::ok);
            let batches = batches.map(|it| (it.header.end_offset(), (it.header, bytes.slice_ref(it.of(&bytes)))));
            stored.extend(batches.filter(|(end, _)| replica.start < *end && *end <= replica.end));
            last_base = Offset(base);
        }
        (stored, last_base)
    })
}

/// Returns the bytes of a segment from the intact batch that has `offset` on, or else all of them.
fn from_offset(bytes: Bytes, offset: Offset) -> Bytes {
    let begins_batch = |at: &usize| {
        let Some(Ok(found)) = batch::batches(&bytes[*at..]).next() else { return false };
        (found.header.base_offset..found.header.end_offset()).contains(&offset)
            && batch::compute_crc(found.of(&bytes[*at..])) == found.header.crc
    };
    bytes.slice((0..bytes.len()).find(begins_batch).unwrap_or(0)..)
}
