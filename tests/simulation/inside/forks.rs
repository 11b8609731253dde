//! Checks the elections that give up records, and the forks that the image notes for them (docs/internals/history.md).

use super::model::{Candidate, Partition};
use super::world;
use crate::machine::host::Host;
use highwater_ids::{BrokerId, LeaderEpoch, Offset, TopicPartition};
use highwater_metadata::history::Position;
use highwater_metadata::image::Image;
use highwater_metadata::image::topics::Partition as PartitionImage;
use highwater_metadata::levels::Feature;

/// A recovery raises each leader epoch by this number.
const JUMP: i32 = 10_000;

/// Checks that an unclean election has chosen the longest log among the live replicas (replication.md, rule 10).
pub(super) fn check_election(partition: &mut Partition, image: &Image, old: &PartitionImage, new: &PartitionImage) {
    let length_of = |broker: &BrokerId| {
        let replica = partition.replicas.get(broker).filter(|it| it.process.is_alive() && !it.is_short)?;
        let last = replica.tip.filter(|_| replica.start < replica.end)?;
        Some((image.brokers.get(broker).filter(|it| it.is_active())?.epoch, (last.header.leader_epoch, last.end())))
    };
    if old.leader.is_some() && new.leader.is_none() {
        // These brokers are asked for their logs in any later election, unless they stop or start in between.
        partition.candidates = new.replicas.iter().filter_map(|broker| Some((*broker, length_of(broker)?))).collect();
    }
    let is_unclean = old.leader.is_none()
        && new.unclean_epoch != old.unclean_epoch
        && !image.mirrors.is_read_only(partition.topic_id);
    let Some((leader, (_, length))) = new.leader.filter(|_| is_unclean).and_then(|it| Some((it, length_of(&it)?)))
    else {
        return;
    };
    let is_longer = |(broker, before): &&(BrokerId, Candidate)| length_of(broker) == Some(*before) && before.1 > length;
    if let Some((broker, (_, longer))) = partition.candidates.iter().find(is_longer) {
        partition.fail("shorter log elected", format_args!("{leader} with {length:?}, not {broker} with {longer:?}"));
    }
}

/// Checks that no position from before a fork is led past the records that it shares with the present log.
pub(super) fn check_positions(partition: &Partition, image: &Image, id: TopicPartition) {
    let Some((fork, present)) = partition.eras.last_key_value().filter(|_| partition.eras.len() > 1) else { return };
    // A mirror copies its source's records again under new epochs.
    if image.mirrors.partition(id).is_some() {
        return;
    }
    if !image.allows(Feature::Forks) || image.partition(id).is_none_or(|state| state.unclean_epoch != *fork) {
        return;
    }
    for (earlier, fork) in partition.eras.values().zip(partition.eras.keys().skip(1)) {
        // No surviving position has an epoch that only the lost nodes of a recovery knew.
        let known = fork.map_or(0, |fork| if fork.0 - earlier.epoch.0 > JUMP / 2 { fork.0 - JUMP } else { fork.0 });
        let Some(seen) = earlier.committed.path().find(|batch| batch.header.leader_epoch.0 <= known) else { continue };
        let position = Position { partition: id, epoch: earlier.epoch.min(LeaderEpoch(known)), offset: seen.end() };
        let Some(end) = image.intact_end(position).map(|end| end.min(present.committed.end())) else { continue };
        if let Some(last) =
            earlier.committed.up_to(end).filter(|last| end > Offset::ZERO && !present.committed.continues(last))
        {
            partition.fail("fork too high", format_args!("{position:?} goes on at {end}, but {last} is lost"));
        }
    }
}

/// Whether the log that a recovery has chosen, which ended at `end`, had missed the last epoch before that recovery.
pub fn has_missed_an_epoch(survivor: Host, topic: &str, number: i32, end: Offset) -> bool {
    let has_missed = |partition: &Partition| {
        let known = partition.states.iter().filter_map(|(_, state)| state.unclean_epoch).max()?.0 - JUMP;
        let last = (0..=known).rev().find(|epoch| partition.ending_at(LeaderEpoch(*epoch), end).is_some())?;
        Some(last < known)
    };
    let mut is_found = false;
    world::with_site(survivor, |site| {
        let mut named = site.partitions.values().filter(|it| it.topic == topic && it.number == number);
        is_found = named.any(|partition| has_missed(partition) == Some(true));
    });
    is_found
}
