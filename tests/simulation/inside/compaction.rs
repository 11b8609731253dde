//! Checks that a log lacks only records which compaction may remove (docs/internals/compaction.md).

use super::batch::{Batch, Record};
use super::model::{Partition, Replica};
use crate::machine::host::Host;
use crate::machine::{self};
use highwater_records::control::Outcome;
use std::collections::BTreeSet;

/// A batch of a leader, and the replica's copy: none, the same bytes, or these records.
pub(super) type Copied = (&'static Batch, Option<Option<Vec<Record>>>);

/// `path` has the log's batches in their order. A tombstone must stay for `tombstone_ms`.
pub(super) fn check(
    partition: &Partition,
    replica: &Replica,
    path: &[Copied],
    tombstone_ms: i64,
) -> Result<(), String> {
    if path.iter().all(|(_, copy)| matches!(copy, Some(None))) {
        return Ok(());
    }
    // The keys that have a value, and the producers that need a marker, in the part before each batch.
    let (mut valued, mut open) = (BTreeSet::new(), BTreeSet::new());
    for (batch, copy) in path {
        let kept = copy.as_ref().map_or(&[][..], |changed| changed.as_deref().unwrap_or(batch.records()));
        let (producer, is_aborted) = (batch.header.producer_id, batch.outcome.get() == Some(Outcome::Abort));
        if batch.header.is_control() {
            let is_needed = open.remove(&producer) || !(partition.was_compacted || partition.was_tiered);
            if kept.is_empty() && is_needed {
                return Err(format!("the marker in {batch} is missing"));
            }
            continue;
        }
        open.extend((batch.header.is_transactional() && !kept.is_empty()).then_some(producer));
        for record in batch.records().iter().filter(|record| record.offset >= replica.start) {
            let (offset, copied) = (record.offset, kept.iter().find(|kept| kept.offset == record.offset));
            let newest = record.key.as_ref().and_then(|key| partition.newest_of_key.get(key));
            let is_tombstone = record.value.is_none() && !is_aborted;
            match copied {
                Some(copied) if (&copied.key, &copied.value) != (&record.key, &record.value) => {
                    return Err(format!("the record at {offset} has changed"));
                }
                Some(_) if is_aborted => {}
                Some(_) if is_tombstone => drop(valued.remove(&record.key)),
                Some(_) => drop(valued.insert(&record.key)),
                // A download leaves out the records of aborted transactions too.
                None if is_aborted && (partition.was_compacted || partition.was_tiered) => {}
                None if !partition.was_compacted => return Err(format!("the record at {offset} is missing")),
                None if record.key.is_none() || newest.is_some_and(|newest| *newest > offset) => {}
                None if !is_tombstone => return Err(format!("the newest record of its key at {offset} is missing")),
                None if valued.contains(&record.key) => {
                    return Err(format!("the tombstone at {offset} is missing, and an older value is there"));
                }
                None => check_tombstone(partition, replica, batch, tombstone_ms)?,
            }
        }
    }
    Ok(())
}

/// Checks that consumers had the time to read a removed tombstone, and that no other replica needs it.
fn check_tombstone(partition: &Partition, replica: &Replica, batch: &Batch, tombstone_ms: i64) -> Result<(), String> {
    let age_ms = (machine::now() - batch.written_at).as_millis() as i64;
    // A mirror gets the source's time for the removal with the batch.
    if age_ms < tombstone_ms
        && !batch.header.has_delete_horizon()
        && age_ms + Host::clock_spread_ms(batch.written_at) < tombstone_ms
    {
        return Err(format!("a tombstone in {batch} is removed after {age_ms} ms"));
    }
    // A replica that was added later finds out by itself that it has missed deletions. The bucket is compacted alone.
    let members = partition.state(replica.lineage).into_iter().flat_map(|state| &state.replicas);
    let mut members = members.filter(|it| !partition.late_replicas.contains(it) && !partition.was_tiered);
    let is_behind = |other: &Replica| other.clean_end.max(other.start) < batch.end();
    match members.find(|broker| partition.replicas.get(broker).is_some_and(is_behind)) {
        Some(other) => Err(format!("a tombstone in {batch} is removed before {other} was compacted up to it")),
        None => Ok(()),
    }
}
