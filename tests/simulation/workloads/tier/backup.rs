//! Checks the checkpoints in the bucket: each can be restored, and has all that a sync has promised.

use super::site::{Claim, Kind, Partition, Site};
use super::stored;
use crate::machine::bucket::{self, Bucket};
use crate::machine::seam;
use crate::report::{self, fail};
use highwater_metadata::image::tiers::TieredPartition;
use highwater_tier::checkpoint::format::Checkpoint;
use highwater_tier::name::ObjectKind;
use highwater_tier::segment::Trailer;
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
    let checkpoint = stored::read_checkpoint(bucket, name);
    check_objects(site, bucket, name, &checkpoint, |partition| partition.kind == Kind::Repaired);
}

fn check_claim(site: &Site, checkpoint: &Checkpoint, claim: &Claim) -> Result<(), String> {
    for partition in &site.partitions {
        let Some((start, end)) = claim.bounds.get(&partition.id) else { continue };
        match stored::entry_in(checkpoint, partition).map(|entry| (entry.start.0, entry.covered_end().0)) {
            Some(saved) if saved.0 >= *start && saved.1 >= *end => {}
            None if partition.is_switched => {}
            saved => return Err(format!("has {saved:?} of {}, after a sync of {start}..{end}", partition.name())),
        }
    }
    // A coordinator gives up damaged commits if no other in-sync replica runs.
    if seam::reached().contains_key("coordinator skips damage") {
        return Ok(());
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
    may_be_damaged: impl Fn(&Partition) -> bool,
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
        match read_segments(site, bucket, partition, &entry) {
            Ok(has_all) => is_whole &= has_all,
            Err(_) if may_be_damaged(partition) => is_whole = false,
            Err(why) => fail("checkpoint not whole", format_args!("{name}, {}: {why}", partition.name())),
        }
    }
    report::count("checkpoints inspected", 1);
    is_whole
}

/// Checks that the segments of an entry have all its records. Returns false if a full store may have deleted some.
pub fn read_segments(
    site: &Site,
    bucket: &Bucket,
    partition: &Partition,
    entry: &TieredPartition,
) -> Result<bool, String> {
    let (ledger, mut found) = (partition.ledger.borrow(), BTreeSet::new());
    let (was_full, mut has_all) = (site.was_full.get(), true);
    if entry.start.0 > ledger.purge_asked {
        return Err(format!("the log starts at {}, but no purge went beyond {}", entry.start, ledger.purge_asked));
    }
    for segment in stored::segments(bucket, partition, entry)? {
        match stored::object(bucket, partition, segment.id, ObjectKind::Segment) {
            Ok(object) => found.extend(stored::offsets_in(&Trailer::split(&segment, object).map_err(|it| it.0)?.1)),
            // A store that is too full for a checkpoint loses deleted records without one.
            Err(_) if was_full && partition.is_switched => return Ok(false),
            Err(_) if was_full && segment.end.0 <= ledger.purge_asked => has_all = false,
            Err(why) => return Err(why),
        }
    }
    let missing = ledger.required(entry.start.0..entry.end().0).into_iter().find(|offset| !found.contains(offset));
    missing.map_or(Ok(has_all), |offset| Err(format!("no segment has offset {offset}")))
}
