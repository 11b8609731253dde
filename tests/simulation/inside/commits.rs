//! Keeps the committed records, and checks that every replica which may lead next has them (invariants 1 to 3).

use super::batch::Batch;
use super::model::{Era, Partition, Replica};
use crate::report;
use highwater_ids::{BrokerId, Offset};
use highwater_log::partition::log::PartitionLog;
use highwater_metadata::lineage::Lineage;
use highwater_records::control::Outcome;
use highwater_replica::view::ReplicaView;

/// Commits the batches below a leader's high watermark, and returns those that are new. `is_own` is false for the high
/// watermark with which the leader has begun.
pub(super) fn commit(partition: &mut Partition, broker: BrokerId, is_own: bool) -> Vec<&'static Batch> {
    let replica = &partition.replicas[&broker];
    let Some(last) = replica.tip.and_then(|tip| tip.up_to(replica.high_watermark)) else { return Vec::new() };
    let before = partition.eras.get(&replica.era).copied();
    if let Some(Era { committed, .. }) = before {
        let (longer, shorter) = if last.end() > committed.end() { (last, committed) } else { (committed, last) };
        if !longer.continues(shorter) {
            partition.fail("inconsistent offset", format_args!("{} commits {last} beside {committed}", replica.host));
        }
        if last.end() <= committed.end() {
            return Vec::new();
        }
    }
    let mut new = Vec::from_iter(last.path().take_while(|batch| !batch.is_committed.get()));
    new.reverse();
    // In page-cache mode only the marker of an abort is synced before it counts.
    let is_synced = |batch: &&&Batch| {
        is_own && (!replica.is_page_cache || (!replica.is_mirror && batch.marker() == Some(Outcome::Abort)))
    };
    let synced_end = new.iter().rfind(is_synced).map(|batch| batch.end()).or(before.map(|era| era.synced_end));
    let epoch = before.map_or(replica.epoch, |era| era.epoch.max(replica.epoch));
    let lineage = replica.lineage;
    partition.eras.insert(replica.era, Era { committed: last, epoch, synced_end: synced_end.unwrap_or(Offset::ZERO) });
    new.iter().for_each(|batch| note_keys(partition, batch));
    check_holders(partition, lineage, "at a commit");
    new
}

fn note_keys(partition: &mut Partition, batch: &'static Batch) {
    batch.is_committed.set(true);
    let mut visible = Vec::from_iter((!batch.header.is_transactional() && !batch.header.is_control()).then_some(batch));
    if let Some(first) = batch.ended_transaction() {
        let earlier = batch.path().skip(1).take_while(|earlier| earlier.base() >= first);
        let ended = Vec::from_iter(earlier.filter(|earlier| earlier.header.producer_id == batch.header.producer_id));
        ended.iter().for_each(|ended| ended.outcome.set(batch.marker()));
        visible.extend(ended.into_iter().filter(|_| batch.marker() == Some(Outcome::Commit)));
    }
    for record in visible.into_iter().flat_map(Batch::records) {
        let Some(key) = &record.key else { continue };
        let newest = partition.newest_of_key.entry(key.clone()).or_default();
        *newest = record.offset.max(*newest);
    }
}

/// Checks that each member of the committed ISR and ELR has all committed records.
pub(super) fn check_holders(partition: &Partition, lineage: Lineage, moment: &str) {
    let Some(state) = partition.state(lineage).filter(|_| !partition.is_garbled) else { return };
    let Some(Era { committed, synced_end, .. }) = partition.eras.get(&state.unclean_epoch) else { return };
    // A replica that copies a compacted log may get no marker that needs a sync.
    let needed_end = |replica: &Replica| match replica.is_page_cache && partition.was_compacted {
        true => replica.abort_end.min(*synced_end),
        false => *synced_end,
    };
    let is_synced = |replica: &Replica| replica.durable_end.max(replica.start) >= needed_end(replica);
    for broker in state.isr.iter().chain(&state.elr) {
        let replica = partition.replicas.get(broker);
        match replica {
            // The broker has gone on after a recovery, and its former cluster does not know that.
            Some(replica) if replica.lineage != lineage => {}
            Some(replica) if replica.holds(committed) && is_synced(replica) => {}
            Some(replica) if replica.is_copied_again => report::excuse("a cut has emptied a compacted mirror"),
            Some(replica) if replica.has_lost => report::excuse("a replica has not reported its loss yet"),
            _ => {
                let (isr, elr, own) = (&state.isr, &state.elr, replica.map(|replica| replica.describe()));
                partition.fail(
                    "eligible replica lacks records",
                    format_args!(
                        "{moment}, {broker} of the ISR {isr:?} and the ELR {elr:?} needs {committed}; {own:?}"
                    ),
                );
            }
        }
    }
}

/// Ends the excuse of an emptied mirror once it has the committed records again.
pub(super) fn end_second_copy(partition: &mut Partition, broker: BrokerId) {
    let replica = &partition.replicas[&broker];
    if replica.is_copied_again && partition.eras.get(&replica.era).is_some_and(|era| replica.holds(era.committed)) {
        partition.replica(broker).is_copied_again = false;
    }
}

/// Checks that a replica which does not lead has only committed records below its high watermark.
pub(super) fn check_known_commit(partition: &Partition, log: &PartitionLog, view: &ReplicaView) {
    let (replica, high) = (&partition.replicas[&view.broker], view.high_watermark);
    let last = replica.tip.and_then(|tip| tip.up_to(high)).filter(|last| last.end() > replica.start);
    let is_recovered = || view.image.recovered_end_on(view.broker, log.id()) >= Some(high);
    if let Some(last) = last.filter(|last| !last.is_committed.get() && !is_recovered()) {
        partition.fail("committed too early", format_args!("{} takes {last} for committed", replica.host));
    }
}
