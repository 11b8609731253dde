//! Takes in the state that a replica shows after each change, and runs the checks that the change concerns.

use super::batch::Batch;
use super::model::{Partition, Replica};
use super::{commits, content, durability, forks, leaders, log_start, producers};
use crate::machine::process::ProcessId;
use crate::machine::{self, disk};
use highwater_config::topic::Durability;
use highwater_ids::{LeaderEpoch, Offset};
use highwater_log::partition::log::PartitionLog;
use highwater_replica::view::ReplicaView;

/// Returns the batches that this change has committed.
pub(super) fn check(partition: &mut Partition, log: &PartitionLog, view: &ReplicaView) -> Vec<&'static Batch> {
    partition.was_compacted |= log.config().compact;
    partition.was_tiered |= view.is_tiered;
    if view.is_new {
        open(partition, log, view);
    }
    if partition.is_garbled {
        return Vec::new();
    }
    let (broker, start, high) = (view.broker, log.log_start(), view.high_watermark);
    let replica = partition.replica(broker);
    // A disk error may have stopped a change half way, so the log is checked when it opens again. Until its leadership
    // ends, its followers' fetches can still commit records.
    if log.is_offline() {
        let commits = replica.leadership.is_some() && view.leader.is_some() && high > replica.high_watermark;
        replica.high_watermark = if commits { high } else { replica.high_watermark };
        return if commits { commits::commit(partition, broker, true) } else { Vec::new() };
    }
    let (is_new_epoch, is_rewritten) = (view.leader_epoch != replica.epoch, std::mem::take(&mut replica.is_rewritten));
    let (start_before, high_before) = (replica.start, replica.high_watermark);
    let has_changed = is_rewritten || !replica.unsynced.is_empty() || (start, high) != (start_before, high_before);
    if view.leader_epoch != LeaderEpoch::NONE {
        if is_new_epoch {
            (replica.epoch, replica.epoch_since, replica.stored_end) =
                (view.leader_epoch, machine::now(), Offset::ZERO);
            replica.slow_end = Offset::ZERO;
        }
        if view.is_slow {
            replica.slow_end = replica.slow_end.max(log.log_end());
        }
        replica.era = view.unclean_epoch;
    }
    (replica.is_page_cache, replica.is_mirror) = (view.durability == Durability::PageCache, view.is_mirror);
    (replica.start, replica.high_watermark) = (start, high);
    replica.clean_end = replica.clean_end.max(log.compaction().clean_end);
    replica.is_short &= view.is_new || log.damage().is_some();
    replica.leadership.take_if(|_| is_new_epoch || view.leader.is_none());
    if replica.directory != log.folder() {
        replica.directory = log.folder().into();
    }

    durability::check_sync(partition, broker, log);
    durability::check_damage(partition, broker, log);
    let replica = &partition.replicas[&broker];
    if replica.end != log.log_end() || high < high_before {
        let own = replica.describe();
        partition
            .fail("log changed unseen", format_args!("{own}, and shows {high} of {high_before}, {}", log.log_end()));
    }
    if start > start_before {
        log_start::check_rise(partition, log, view, start_before);
    }
    let was_leading = partition.replicas[&broker].leadership.is_some();
    let mut committed = Vec::new();
    if let Some(leader) = &view.leader {
        leaders::check(partition, log, view, leader, was_leading && high > high_before.max(start));
        if high > high_before || !was_leading {
            committed = commits::commit(partition, broker, was_leading);
            forks::check_positions(partition, &view.image, log.id());
        }
    } else if high > high_before || view.is_new {
        commits::check_known_commit(partition, log, view);
    }
    commits::end_second_copy(partition, broker);
    if is_rewritten || view.is_new {
        commits::check_holders(partition, view.image.lineage(), "after a cut or a restart");
    }
    if has_changed || is_new_epoch {
        producers::check_state(partition, &partition.replicas[&broker], log);
    }
    committed
}

/// Replaces the replica by the one that was just opened.
fn open(partition: &mut Partition, log: &PartitionLog, view: &ReplicaView) {
    let (process, start, end) = (ProcessId::current(), log.log_start(), log.log_end());
    let mishaps = disk::of(process.host(), |disk| disk.mishaps.len());
    let before = partition.replicas.remove(&view.broker);
    let replica = Replica {
        host: process.host(),
        process,
        lineage: view.image.lineage(),
        directory: log.folder().into(),
        mishaps_at_opening: mishaps,
        mishaps_at_creation: before
            .as_ref()
            .filter(|_| end > Offset::ZERO || log.damage().is_some())
            .map_or(mishaps, |it| it.mishaps_at_creation),
        start,
        end,
        tip: None,
        durable_end: log.durable_end(),
        high_watermark: view.high_watermark,
        clean_end: before.as_ref().map_or(Offset::ZERO, |before| before.clean_end),
        thinned_end: before.as_ref().map_or(Offset::ZERO, |before| before.thinned_end),
        abort_end: before.as_ref().map_or(Offset::ZERO, |before| before.abort_end.min(end)),
        unsynced: Default::default(),
        // Fetches of the former process may still be on their way.
        epoch: before.as_ref().map_or(LeaderEpoch::NONE, |before| before.epoch),
        epoch_since: machine::now(),
        stored_end: before.as_ref().map_or(Offset::ZERO, |before| before.stored_end),
        slow_end: before.as_ref().map_or(Offset::ZERO, |before| before.slow_end),
        era: before.as_ref().and_then(|before| before.era),
        leadership: None,
        is_page_cache: false,
        is_mirror: false,
        has_lost: before.as_ref().is_some_and(|before| before.has_lost),
        is_short: before.as_ref().is_some_and(|before| before.is_short || end < before.high_watermark),
        is_copied_again: before.as_ref().is_some_and(|before| before.is_copied_again),
        has_left: false,
        cut_off: None,
        is_rewritten: false,
    };
    partition.replicas.insert(view.broker, replica);
    // Retention writes the new start down before it removes the records.
    partition.deletable_end = partition.deletable_end.max(if view.is_tiered { Offset::ZERO } else { start });
    content::check_opened(partition, view.broker, log, before.as_ref());
    before.iter().for_each(|before| durability::check_reopened(partition, view.broker, before));
}
