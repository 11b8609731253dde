//! Begins the hold on deletions with the steps of a restore, and ends it on request.

use highwater_metadata::bucket_change::BucketChange;
use highwater_metadata::command::Command;
use highwater_metadata::image::Image;
use highwater_metadata::image::hold::{self, HoldPart, PARTS_PER_CHANGE};
use highwater_metadata::levels::Feature;

/// A topic is held just before it is created. After this time, its creation has failed.
const CREATION_MS_MAX: i64 = 3_600_000;

/// Returns the command that must precede a change. A drill gets no hold, because it deletes nothing from the bucket.
pub(crate) fn before(image: &Image, change: &BucketChange, now_ms: i64) -> Option<Command> {
    let part = match change {
        _ if image.tiers.bucket.is_read_only() || !image.allows(Feature::Hold) => None,
        BucketChange::FinishRestore { .. } => image.tiers.bucket.is_restoring().then_some(HoldPart::Cluster),
        BucketChange::RestorePartitions(restored) | BucketChange::RestoreTopic(restored) => {
            let is_new = image.topic(restored.topic).is_none_or(|topic| topic.partitions.len() <= restored.first);
            let has_records = restored.partitions.iter().any(|one| one.tiered.is_some_and(|it| it.has_records()));
            (is_new && has_records).then_some(HoldPart::Topic(restored.topic))
        }
        _ => None,
    };
    // Each of the many topics of a whole cluster would search all those before it.
    let gone = if image.tiers.bucket.is_restoring() { Vec::new() } else { of_failed_creations(image, now_ms) };
    Some(hold::command(gone.into_iter().map(|gone| (gone, None)).chain([(part?, Some(now_ms))])))
}

pub(crate) fn end(image: &Image, parts: Vec<HoldPart>, now_ms: i64) -> Command {
    hold::command(parts.into_iter().chain(of_failed_creations(image, now_ms)).map(|part| (part, None)))
}

fn of_failed_creations(image: &Image, now_ms: i64) -> Vec<HoldPart> {
    let old = image.hold_parts().filter(|(_, since_ms)| now_ms.saturating_sub(*since_ms) > CREATION_MS_MAX);
    let is_absent = |part: &HoldPart| matches!(part, HoldPart::Topic(id) if image.topic(*id).is_none());
    old.map(|(part, _)| part).filter(is_absent).take(PARTS_PER_CHANGE).collect()
}
