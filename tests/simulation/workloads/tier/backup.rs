//! Checks the checkpoints in the bucket: each can be restored, and has all that a sync has promised.

use super::site::{Claim, Partition, Site};
use super::stored::{self, Unusable};
use crate::machine::bucket::{self, Bucket, Effect};
use crate::report::{self, fail};
use highwater_metadata::image::tiers::TieredPartition;
use highwater_tier::backup::checkpoint::format::Checkpoint;
use highwater_tier::objects::name::{ObjectKind, object_name};
use highwater_tier::objects::segment::Trailer;
use std::collections::BTreeSet;

/// Checks the newest checkpoint against a claim. Returns whether a restore would find all its objects.
pub fn check_newest(site: &Site, claim: &Claim) -> bool {
    bucket::of(&site.url, |bucket| {
        let Some((name, checkpoint)) = stored::newest_checkpoint(bucket) else {
            return if claim.bounds.is_empty() { false } else { fail("sync not kept", "there is no checkpoint") };
        };
        check_claim(site, &checkpoint, claim).unwrap_or_else(|why| fail("sync not kept", format_args!("{name} {why}")));
        check_objects(site, bucket, &name, &checkpoint, |partition| partition.is_damaged.get())
    })
}

/// Checks an older checkpoint, which still leads to the objects that a repair has replaced.
pub fn check_older(site: &Site, bucket: &Bucket, name: &str) {
    // A write that its controller has given up may arrive after another write of that number has expired.
    if bucket.first_deletion(name).is_some() {
        return report::excuse("checkpoint arrived after its expiry");
    }
    check_objects(site, bucket, name, &stored::read_checkpoint(bucket, name), |_| true);
}

fn check_claim(site: &Site, checkpoint: &Checkpoint, claim: &Claim) -> Result<(), String> {
    for partition in &site.partitions {
        let Some((start, end)) = claim.bounds.get(&partition.id) else { continue };
        match stored::entry_in(checkpoint, partition).map(|entry| (entry.start.0, entry.covered_end().0)) {
            Some(saved) if saved.0 >= *start && saved.1 >= *end => {}
            // The request of an interrupted command may arrive at any time.
            None if partition.has_interrupted_disable.get() => report::excuse("late tier disable"),
            saved => return Err(format!("has {saved:?} of {}, after a sync of {start}..{end}", partition.name())),
        }
    }
    let saved = stored::commits_in(checkpoint, &site.partitions[0]);
    match claim.commits.iter().find(|(group, offset)| saved.get(*group) < Some(*offset)) {
        Some((group, offset)) => Err(format!("has {:?} for {group}, after a sync of {offset}", saved.get(group))),
        None => Ok(()),
    }
}

fn check_objects(
    site: &Site,
    bucket: &Bucket,
    name: &str,
    checkpoint: &Checkpoint,
    may_precede_repair: impl Fn(&Partition) -> bool,
) -> bool {
    let end = stored::entry_in(checkpoint, &site.partitions[0]).map_or(0, |entry| entry.end().0);
    if let Some((group, offset)) = stored::commits_in(checkpoint, &site.partitions[0]).iter().find(|it| *it.1 > end) {
        fail("offset beyond the end", format_args!("{name} has {offset} for {group}, but records up to {end}"));
    }
    let mut is_whole = true;
    for partition in &site.partitions {
        // A restore also needs the objects of a partition whose tiering is ending.
        let saved = checkpoint.contents.tiered_partitions().find(|(id, _)| *id == partition.id);
        let Some((_, entry)) = saved else { continue };
        for unusable in unusable_objects(bucket, partition, &entry) {
            if may_precede_repair(partition) && is_harmed(partition, &unusable) {
                report::excuse("object damaged by the workload");
            } else if has_made_room(bucket, name, partition, &unusable) {
                report::excuse("deleted records left a full store");
            } else {
                fail("checkpoint not whole", format_args!("{name}, {}: {unusable}", partition.name()));
            }
            is_whole = false;
        }
    }
    report::count("checkpoints inspected", 1);
    is_whole
}

/// Whether a full bucket has removed segments of a partition that a checkpoint leads to.
pub fn has_lost_deleted_records(bucket: &Bucket, name: &str, partition: &Partition) -> bool {
    let entry = stored::entry_in(&stored::read_checkpoint(bucket, name), partition).unwrap_or_default();
    unusable_objects(bucket, partition, &entry).iter().any(|object| has_made_room(bucket, name, partition, object))
}

/// A repair that has not found the object of some offsets lists them as absent, until the operator gives them up.
fn is_harmed(partition: &Partition, unusable: &Unusable) -> bool {
    let ledger = partition.ledger.borrow();
    let absent = unusable.segment.filter(|segment| segment.is_absent());
    ledger.harmed_objects.contains(&unusable.name)
        || absent.is_some_and(|segment| (segment.base.0..segment.end.0).all(|offset| ledger.is_harmed(offset)))
}

/// Whether a segment with deleted records was removed after the bucket had refused this checkpoint or a later one. The
/// controller cannot free space in another way then.
fn has_made_room(bucket: &Bucket, checkpoint: &str, partition: &Partition, unusable: &Unusable) -> bool {
    let is_deleted = |end| partition.was_disabled.get() || partition.ledger.borrow().may_start_at(end);
    let deletion =
        unusable.segment.filter(|it| is_deleted(it.end.0)).and_then(|_| bucket.first_deletion(&unusable.name));
    let refusals = bucket.changes[..deletion.unwrap_or(0)].iter().filter(|change| change.effect == Effect::Refused);
    refusals.map(|refusal| stored::checkpoint_number(&refusal.name)).max().flatten()
        >= stored::checkpoint_number(checkpoint)
}

/// Returns the missing and damaged objects of an entry. Fails the run if the other objects lack records.
pub fn unusable_objects(bucket: &Bucket, partition: &Partition, entry: &TieredPartition) -> Vec<Unusable> {
    let (ledger, mut found, mut unusable) = (partition.ledger.borrow(), BTreeSet::new(), Vec::new());
    if !ledger.may_start_at(entry.start.0) {
        fail("wrong log start", format_args!("a checkpoint has {} from offset {} on", ledger.name, entry.start));
    }
    let segments = match stored::segments(bucket, partition, entry) {
        Ok(segments) => segments,
        Err(list) => return vec![list],
    };
    for segment in segments {
        let split = |bytes| Trailer::split(&segment, bytes).map(|(_, batches)| batches);
        match stored::read(bucket, object_name(partition.id, segment.id, ObjectKind::Segment), split) {
            Ok(batches) => found.extend(stored::offsets_in(&batches)),
            Err(object) => {
                found.extend(segment.base.0..segment.end.0);
                unusable.push(Unusable { segment: Some(segment), ..object });
            }
        }
    }
    if let Some(offset) = ledger.required(entry.start.0..entry.end().0).iter().find(|it| !found.contains(it)) {
        fail("checkpoint not whole", format_args!("no segment of {entry:?} has {}@{offset}", ledger.name));
    }
    unusable
}
