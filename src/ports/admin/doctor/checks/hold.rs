//! Shows the hold on deletions after a recovery or a restore.

use crate::doctor::facts::Facts;
use highwater_metadata::image::hold::{HoldPart, RELEASE_COMMAND};
use highwater_proto::admin::Finding;
use highwater_proto::admin::Severity::{Note, Warning};
use highwater_text::times;
use highwater_text::words::counted;

/// The age from which a hold counts as forgotten.
const FORGOTTEN_MS: i64 = 86_400_000;
/// The free part of a disk below which the hold is urgent.
const FREE_PERCENT_MIN: u64 = 15;

pub(crate) fn hold(facts: &Facts) -> Vec<Finding> {
    let image = &facts.image;
    let Some(since_ms) = image.unreleased_parts().map(|(_, since_ms)| since_ms).min() else { return Vec::new() };
    let topics = image.unreleased_parts().filter(|(part, _)| *part != HoldPart::Cluster).count();
    let mut directories = facts.of_nodes().flat_map(|node| &node.directories);
    let is_filling = directories.any(|one| one.free_bytes < one.total_bytes / 100 * FREE_PERCENT_MIN);
    let severity = if is_filling || facts.now_ms.saturating_sub(since_ms) > FORGOTTEN_MS { Warning } else { Note };
    let problem = format!(
        "Deletions are on hold in {} since the recovery or restore of {} UTC.",
        counted(topics as u64, "topic"),
        times::shown(since_ms)
    );
    vec![
        Finding::new(severity, problem)
            .because("Their configs may be outdated. Disks and the bucket fill meanwhile, whatever the retention is.")
            .mend(
                "Look at what would be deleted, correct the configs, and end the hold. --topic ends it for one topic.",
            )
            .run(RELEASE_COMMAND),
    ]
}
