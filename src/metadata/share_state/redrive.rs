//! Reads the stored parts of a redrive, for the leaders that run it and for those who show it.

use highwater_proto::admin::Redrive;
use highwater_proto::metadata::{PartitionKey, PartitionRedrive, RedriveJob, RedriveProgress};

pub const RUNNING: &str = "running";
/// A leader has not heard of the cancellation yet, and may still take a step.
pub const CANCELLING: &str = "cancelling";
pub const CANCELLED: &str = "cancelled";
pub const DONE: &str = "done";

/// Whether the partition's leader has still to run or end the job.
pub fn is_open(job: &RedriveJob, progress: Option<&RedriveProgress>) -> bool {
    !progress.is_some_and(|progress| progress.job_id == job.id && progress.has_ended)
}

/// Returns the offset in a partition of letters below which all letters about the progress's partition are used.
pub fn used_end(progress: &RedriveProgress, letters: &Option<PartitionKey>) -> i64 {
    progress.used.iter().find(|range| range.partition == *letters).map_or(0, |range| range.end)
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
