//! Reads the stored parts of a redrive, for the leaders that run it and for those who show it.
//!
//! A reset of the group keeps the used letters; only deleting the group, or its offsets in the topic, forgets them.
//! Letters that an operator has skipped can be revived while they lie between the last 64 ranges. Older ones need
//! `--include-revived`.

use crate::history::{Continuity, Position};
use crate::image::Image;
use crate::levels::Feature;
use crate::share_state::{from_steps, partition_of, unfolded};
use highwater_ids::{LeaderEpoch, Offset};
use highwater_proto::admin::Redrive;
use highwater_proto::metadata::{
    LetterRange, PartitionKey, PartitionRedrive, RedriveJob, RedriveProgress, ShareExtras,
};
use std::ops::Range;

/// The most ranges of used letters that a share partition remembers.
const USED_RANGES_MAX: usize = 64;

pub const RUNNING: &str = "running";
/// A leader has not heard of the cancellation yet, and may still take a step.
pub const CANCELLING: &str = "cancelling";
pub const CANCELLED: &str = "cancelled";
pub const DONE: &str = "done";

/// Whether the partition's leader has still to run or end the job.
pub fn is_open(job: &RedriveJob, progress: Option<&RedriveProgress>) -> bool {
    !progress.is_some_and(|progress| progress.job_id == job.id && progress.has_ended)
}

/// Returns the first stretch at or after `from` in a partition of letters that no job of the progress has used.
pub fn unused_from(progress: &RedriveProgress, letters: &Option<PartitionKey>, from: i64) -> Range<i64> {
    let mut used = Vec::from_iter(progress.used.iter().filter(|range| range.partition == *letters));
    used.sort_by_key(|range| range.start);
    let mut start = from;
    for range in used {
        if range.start > start {
            return start..range.start;
        }
        start = start.max(range.end);
    }
    start..i64::MAX
}

/// Notes that the letters of `new` are used. All ranges must have passed [`follow_forks`] with the same image.
pub fn mark_used(used: &mut Vec<LetterRange>, mut new: LetterRange) {
    used.retain(|old| {
        let touches = old.partition == new.partition && old.start <= new.end && new.start <= old.end;
        if touches {
            (new.start, new.end) = (new.start.min(old.start), new.end.max(old.end));
        }
        !touches
    });
    used.insert(0, new);
    // The oldest range joins its nearest neighbour, so that no letter is used twice.
    if used.len() > USED_RANGES_MAX
        && let Some(oldest) = used.pop()
    {
        let others = used.iter_mut().filter(|other| other.partition == oldest.partition);
        if let Some(nearest) = others.min_by_key(|other| other.start.abs_diff(oldest.start)) {
            (nearest.start, nearest.end) = (nearest.start.min(oldest.start), nearest.end.max(oldest.end));
        }
    }
}

/// Cuts the letters off the ranges that their partitions have lost, because new letters take those offsets. Returns
/// false while that is undecided for some.
pub fn follow_forks(ranges: &mut Vec<LetterRange>, image: &Image) -> bool {
    let mut is_decided = true;
    for range in ranges.iter_mut().filter(|_| image.allows(Feature::JobPositions)) {
        let Some(partition) = partition_of(&range.partition) else { continue };
        match image.continuity(Position { partition, epoch: LeaderEpoch(range.epoch), offset: Offset(range.end) }) {
            Continuity::PartsAt(end) => range.end = end.0,
            Continuity::Undecided => is_decided = false,
            Continuity::Same | Continuity::OtherTopic => {}
        }
    }
    ranges.retain(|range| range.start < range.end);
    is_decided
}

/// Returns the epoch for a range of letters that the partition has now.
pub fn epoch_of(letters: &Option<PartitionKey>, image: &Image) -> i32 {
    let partition = partition_of(letters).filter(|_| image.allows(Feature::JobPositions));
    partition.and_then(|id| image.position(id, Offset::ZERO)).map_or(0, |position| position.epoch.0)
}

/// Whether a partition has lost letters or copies that the leader of this state has to write again.
pub fn has_lost_output(extras: &ShareExtras, image: &Image) -> bool {
    extras.receipts.iter().any(|receipts| {
        let Some(partition) = partition_of(&receipts.target) else { return false };
        let offset = Offset(from_steps(&unfolded(&receipts.target_ends)).fold(0, i64::max));
        let end = Position { partition, epoch: LeaderEpoch(receipts.target_epoch), offset };
        matches!(image.continuity(end), Continuity::PartsAt(_))
    })
}

/// Sums up the newest job of a group. Returns `None` if it has had none.
pub fn summary(partitions: &[PartitionRedrive]) -> Option<Redrive> {
    let newest = partitions.iter().filter_map(|part| part.job.as_ref()).max_by_key(|job| job.number)?;
    let (id, principal, started_at_ms) = (newest.id.clone(), newest.principal.clone(), newest.started_at_ms);
    let mut sum = Redrive { id, principal, started_at_ms, ..Redrive::default() };
    let (mut has_open, mut is_cancelled) = (false, false);
    for part in partitions {
        let Some(job) = part.job.as_ref().filter(|job| job.id == sum.id) else { continue };
        let is_open = is_open(job, part.progress.as_ref());
        (has_open, is_cancelled) = (has_open || is_open, is_cancelled || job.is_cancelled);
        sum.letters = job.letters.iter().fold(sum.letters, |sum, range| sum.saturating_add(range.count));
        let Some(progress) = part.progress.as_ref().filter(|progress| progress.job_id == sum.id) else { continue };
        sum.revived += progress.revived;
        sum.copied += progress.copied;
        sum.unfinished += progress.unfinished;
        sum.missing += progress.missing;
        sum.deleted = sum.deleted.saturating_add(progress.deleted);
        if is_open && !progress.problem.is_empty() {
            sum.problem.get_or_insert_with(|| progress.problem.clone());
        }
    }
    let state = match (has_open, is_cancelled) {
        (true, false) => RUNNING,
        (true, true) => CANCELLING,
        (false, true) => CANCELLED,
        (false, false) => DONE,
    };
    Some(Redrive { state: state.to_string(), ..sum })
}
