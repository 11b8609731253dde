//! Checks how one command has changed the groups, the tiered and mirrored partitions, and the counters of the image.

use super::model::Partition;
use super::transitions::first_broken;
use crate::machine::seam;
use crate::report;
use highwater_group::stored_members;
use highwater_ids::{Offset, TopicPartition};
use highwater_metadata::command::Command;
use highwater_metadata::group_change::{GroupHeader, GroupMember};
use highwater_metadata::image::Image;
use highwater_metadata::image::groups::Group;
use highwater_metadata::image::tiers::TieredPartition;
use highwater_metadata::image::topics::Partition as PartitionImage;
use highwater_metadata::streams_group::Task;
use std::collections::BTreeSet;

pub(super) fn check(before: &Image, command: Option<&Command>, after: &Image) {
    // A link or a restore moves the producer ids to another range.
    let may_move_ids = matches!(command, Some(Command::ChangeMirrors { .. }));
    let broken = first_broken([
        (after.next_producer_id >= before.next_producer_id || may_move_ids, "no producer id is given out twice"),
        (after.stored_level() >= before.stored_level(), "the feature level never falls"),
    ]);
    let broken = broken.or_else(|| broken_by_groups(before, command?, after));
    if let Some(rule) = broken.or_else(|| broken_by_tiers(before, command?, after)) {
        report::fail("wrong transition", format_args!("{rule}\n  {command:?}"));
    }
}

fn broken_by_groups(before: &Image, command: &Command, after: &Image) -> Option<&'static str> {
    let Command::ChangeGroups { changes } = command else { return None };
    changes.iter().find_map(|change| {
        let (old, new) = (before.groups.groups.get(&change.group), after.groups.groups.get(&change.group));
        if old == new {
            return None;
        }
        seam::reach("group changed");
        let coordinator = before.offsets_partition_of(&change.group).and_then(|id| before.partition(id));
        let mut own = changes.iter().filter(|other| other.group == change.group);
        let is_current = own.any(|change| {
            coordinator.is_some_and(|it| it.leader.is_some() && it.leader_epoch == change.leader_epoch)
                && change.expected == old.map_or(0, |old| old.revision)
        });
        let broken = (!is_current).then_some("only the present coordinator changes a group, from its present revision");
        broken.or_else(|| broken_by_group(old.map(|old| &**old), new?))
    })
}

fn broken_by_group(old: Option<&Group>, new: &Group) -> Option<&'static str> {
    if !new.header.is_whole() {
        return None;
    }
    let new = stored_members::read(new);
    let (mut partitions, mut tasks, mut instances) = (Vec::new(), Vec::<&Task>::new(), Vec::<&str>::new());
    for member in new.members.values() {
        instances.extend(member.instance_id());
        match &**member {
            GroupMember::Consumer(member) => {
                let owned = member.assigned.iter().chain(&member.pending_revocation);
                partitions.extend(owned.flat_map(|(topic, numbers)| numbers.iter().map(move |number| (topic, number))));
            }
            GroupMember::Streams(member) => tasks.extend(member.active_since.keys()),
            GroupMember::Classic(_) | GroupMember::Share(_) | GroupMember::InPieces(_) => {}
        }
    }
    let epoch_of = |member: &GroupMember| match member {
        GroupMember::Consumer(member) => Some(member.member_epoch),
        GroupMember::Streams(member) => Some(member.member_epoch),
        GroupMember::Classic(_) | GroupMember::Share(_) | GroupMember::InPieces(_) => None,
    };
    let is_same_kind = |old: &&Group| old.header.type_name() == new.header.type_name();
    // An empty group is removed and made again in one command if a member joins just then.
    let old = old.filter(|old| !old.members.is_empty() && old.revision < new.revision).filter(is_same_kind);
    let has_old_target =
        matches!(new.header, GroupHeader::Consumer { epoch, assignment_epoch, .. } if assignment_epoch > epoch);
    first_broken([
        (are_unique(&partitions), "a partition has one owner in a group"),
        (are_unique(&tasks), "an active task has one owner in a group"),
        (are_unique(&instances), "an instance id has one member"),
        (old.is_none_or(|old| new.header.epoch() >= old.header.epoch()), "the epoch of a group never falls"),
        (
            !has_old_target && new.members.values().all(|member| epoch_of(member) <= Some(new.header.epoch())),
            "no member or assignment is ahead of its group",
        ),
    ])
}

fn are_unique<T: Ord>(items: &[T]) -> bool {
    BTreeSet::from_iter(items).len() == items.len()
}

fn broken_by_tiers(before: &Image, command: &Command, after: &Image) -> Option<&'static str> {
    after.tiers.changed_since(&before.tiers).find_map(|id| {
        let (old, new) = (before.tiers.partitions.get(&id)?, after.tiers.partitions.get(&id)?);
        let Command::CommitTier { broker, changes } = command else {
            return (new.revision < old.revision).then_some("the revision of a tiered partition never falls");
        };
        seam::reach("upload committed");
        let state = before.partition(id)?;
        let is_current =
            changes.iter().any(|change| (change.partition, change.leader_epoch) == (id, state.leader_epoch));
        let is_next = new.stored == old.stored || new.manifest().is_some_and(|it| it.revision > old.revision);
        first_broken([
            (is_current && state.leader == Some(*broker), "only the present leader commits to the bucket"),
            (is_next && new.revision <= old.revision + changes.len() as u64, "a manifest has the next revision"),
            (new.start >= old.start && new.end() >= old.end(), "the start and the tiered end never fall"),
        ])
    })
}

/// Checks that the bucket has only committed records and decided transactions (tiered-storage.md, rule 3).
pub(super) fn check_upload(partition: &Partition, entry: &TieredPartition) {
    let end = entry.end();
    if end <= partition.deletable_end.max(partition.foreign_end) {
        return;
    }
    let committed = partition.eras.values().next_back().map(|era| era.committed);
    let stable =
        committed.map(|last| last.open_transactions().filter(|it| *it >= entry.start).fold(last.end(), Offset::min));
    if stable < Some(end) {
        if !partition.has_forked() {
            partition.fail("uploaded too early", format_args!("the bucket ends at {end}, and {stable:?} is stable"));
        }
        report::excuse("an upload has records from before a fork");
    }
}

/// Checks that each in-sync replica has the records below a new seal (mirroring.md, "Promotion" and "Failover").
pub(super) fn check_seal(partition: &mut Partition, image: &Image, id: TopicPartition, state: &PartitionImage) {
    let seal = image.mirrors.partition(id).and_then(|mirror| mirror.seal);
    let before = std::mem::replace(&mut partition.seal, seal);
    let Some(seal) = seal.filter(|_| seal != before) else { return };
    // A restored or recovered image has the seals of earlier leaders.
    if seal.leader_epoch != state.leader_epoch || partition.is_garbled {
        return;
    }
    seam::reach("mirror sealed");
    for broker in &state.isr {
        let replica = partition.replicas.get(broker);
        if replica.map_or(seal.end > Offset::ZERO, |replica| replica.end < seal.end && !replica.has_lost) {
            let own = replica.map(|replica| replica.describe());
            partition.fail("sealed too early", format_args!("{broker} is in sync at {seal:?}; {own:?}"));
        }
    }
}
