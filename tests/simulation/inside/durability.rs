//! Checks a log's claims against the simulated disk: synced records are on it, and are still there after a restart.

use super::model::{Partition, Replica};
use crate::machine::disk::{self, Mishap};
use crate::report;
use highwater_ids::{BrokerId, Offset};
use highwater_log::partition::log::PartitionLog;
use std::path::Path;

const JOURNALS: [&str; 2] = [".journal-0", ".journal-1"];

/// Checks that a power cut would now leave the batches which the log has begun to call durable (replication.md, rule 6).
pub(super) fn check_sync(partition: &mut Partition, broker: BrokerId, log: &PartitionLog) {
    let replica = partition.replica(broker);
    replica.durable_end = log.durable_end();
    let stored_end = if replica.is_page_cache { replica.end } else { replica.durable_end };
    replica.stored_end = replica.stored_end.max(stored_end);
    let count = replica.unsynced.partition_point(|(end, _)| *end <= log.durable_end());
    let synced = Vec::from_iter(replica.unsynced.drain(..count).filter(|(end, _)| *end > log.log_start()));
    for (end, bytes) in [synced.first(), synced.last().filter(|_| synced.len() > 1)].into_iter().flatten() {
        check_durable(partition, broker, *end, bytes);
    }
}

/// Checks that a power cut would leave the batch of a replica that ends at `end`.
pub(super) fn check_durable(partition: &Partition, broker: BrokerId, end: Offset, bytes: &[u8]) {
    let replica = &partition.replicas[&broker];
    let is_durable = disk::of(replica.host, |disk| {
        let (directory, limit) = (&replica.directory, format!("{:020}", end.0));
        let segment = disk.names_in(directory).rfind(|name| name.ends_with(".log") && **name < *limit);
        let segment = segment.map(|name| directory.join(name));
        let journals = JOURNALS.map(|name| directory.with_file_name(name));
        let files = Vec::from_iter(segment.iter().chain(&journals).map(|path| path.as_path()));
        disk.is_durable(directory) && disk.has_durably(&files, bytes)
    });
    if !is_durable {
        if !has_flip(replica) {
            partition.fail("synced too early", format_args!("{}, but the disk lacks {end}", replica.describe()));
        }
        report::excuse("a bit has flipped in a batch during its flush");
    }
}

/// Compares a log that was just opened with its last state in an earlier process.
pub(super) fn check_reopened(partition: &mut Partition, broker: BrokerId, before: &Replica) {
    let replica = &partition.replicas[&broker];
    // A process may have died in the middle of a cut, or of an append after it.
    if let Some(cut_off) = before.cut_off.filter(|_| !before.is_rewritten && !partition.is_garbled && !has_flip(before))
        && replica
            .tip
            .is_some_and(|tip| tip.end() > replica.start && tip.end() >= cut_off.end() && tip.continues(cut_off))
        && !partition.eras.values().any(|era| era.committed.end() >= cut_off.end() && era.committed.continues(cut_off))
    {
        partition.fail("cut records returned", format_args!("{}, after it has cut off {cut_off}", replica.describe()));
    }
    let last_up_to = |end| before.tip.and_then(|tip| tip.up_to(end)).filter(|last| last.end() > before.start);
    let lacks = |end| last_up_to(end).is_some_and(|last| !replica.holds(last));
    if before.has_left || partition.is_garbled || !lacks(before.end) {
        return;
    }
    let since_opening = |test: fn(&Mishap, &Path) -> bool| has_mishap(before, before.mishaps_at_opening, test);
    let has_failed = since_opening(|mishap, log| matches!(mishap, Mishap::Failed(mount) if log.starts_with(mount)));
    // A log directory that has failed is given up, and its replicas begin again in another one.
    let is_taken = has_flip(before)
        || since_opening(|mishap, log| matches!(mishap, Mishap::Replaced(mount) if log.starts_with(mount)))
        || since_opening(|mishap, _| matches!(mishap, Mishap::Replaced(mount) if mount == Path::new("/data")))
        || (has_failed && replica.directory != before.directory);
    if lacks(before.durable_end) {
        if !is_taken {
            partition.fail("synced records lost", format_args!("{}; now {}", before.describe(), replica.describe()));
        }
        report::excuse("a fault has taken synced records of a replica");
    }
    let lost_cache = has_failed || since_opening(|mishap, _| matches!(mishap, Mishap::PowerCut));
    partition.replica(broker).has_lost |= is_taken || (before.is_page_cache && lost_cache);
}

/// Checks that a log reports lost records only if it has lost some. If all replicas did so wrongly, a shorter one could
/// lead.
pub(super) fn check_damage(partition: &Partition, broker: BrokerId, log: &PartitionLog) {
    let (replica, Some(damage)) = (&partition.replicas[&broker], log.damage()) else { return };
    let is_any = |mishap: &Mishap, _: &Path| !matches!(mishap, Mishap::Flipped(_) | Mishap::Replaced(_));
    let may_be_damaged = match damage.reason.contains("known before the stop") {
        true => replica.is_short,
        // A power cut or a failed sync tears writes.
        false => has_mishap(replica, 0, is_any) || damage.may_be_interrupted_write,
    };
    if !may_be_damaged && !has_flip(replica) {
        partition.fail("false loss", format_args!("{}, and reports {damage:?}", replica.describe()));
    }
}

/// Whether a bit has flipped in a file of the log, or in the journal beside it.
pub(super) fn has_flip(replica: &Replica) -> bool {
    has_mishap(replica, replica.mishaps_at_creation, |mishap, log| {
        let Mishap::Flipped(file) = mishap else { return false };
        is_in(file, log) || file.parent() == log.parent()
    })
}

pub(super) fn has_flipped_segment(replica: &Replica) -> bool {
    has_mishap(
        replica,
        0,
        |mishap, log| matches!(mishap, Mishap::Flipped(file) if is_in(file, log) && file.extension().is_some_and(|end| end == "log")),
    )
}

/// A log keeps the name of its directory when it moves to another disk.
fn is_in(file: &Path, log: &Path) -> bool {
    file.parent().and_then(Path::file_name) == log.file_name()
}

fn has_mishap(replica: &Replica, first: usize, test: fn(&Mishap, &Path) -> bool) -> bool {
    disk::of(replica.host, |disk| disk.mishaps[first..].iter().any(|mishap| test(mishap, &replica.directory)))
}
