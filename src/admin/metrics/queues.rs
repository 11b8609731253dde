//! The metrics of share groups, for the partitions that this node leads.

use highwater_metadata::image::Image;
use highwater_share::manager::Shares;
use highwater_telemetry::metrics as names;
use highwater_telemetry::metrics_page::Page;
use std::cmp::Reverse;

/// Lists the `partitions_max` share partitions with the most unfinished records.
pub(crate) fn write(page: &Page, shares: Option<&Shares>, image: &Image, partitions_max: usize) {
    let totals = shares.map(Shares::totals).unwrap_or_default();
    page.set_labeled(&names::SHARE_DELIVERIES, "accepted", totals.accepted);
    page.set_labeled(&names::SHARE_DELIVERIES, "released", totals.released);
    page.set_labeled(&names::SHARE_DELIVERIES, "rejected", totals.rejected);
    page.set_labeled(&names::SHARE_DELIVERIES, "expired", totals.expired);
    page.set(&names::SHARE_DEATHS, totals.dead);
    page.set(&names::SHARE_DEAD_LETTERS, totals.dead_letters);
    page.set(&names::SHARE_DELETED, totals.deleted);
    page.set(&names::SHARE_SESSIONS, shares.map_or(0, Shares::session_count) as u64);

    let mut all = shares.map(|shares| shares.statistics(None)).unwrap_or_default();
    let blocked = all.iter().filter(|led| led.dead_letter_error.is_some());
    page.set(&names::SHARE_DEAD_LETTERS_BLOCKED, blocked.map(|led| led.archiving).sum());
    page.set(&names::SHARE_UNLISTED_PARTITIONS, all.len().saturating_sub(partitions_max) as u64);
    all.sort_by_cached_key(|led| (Reverse(led.waiting + led.locked), led.group.clone(), led.partition));
    for led in all.iter().take(partitions_max) {
        let partition = led.partition.partition.to_string();
        let labels = [&*led.group, &*led.topic, &*partition];
        // The leader does not know whether an empty group was reset. A missing line is better than a wrong one.
        if image.groups.groups.get(&*led.group).is_some_and(|group| !group.members.is_empty()) {
            page.set_with_labels(&names::SHARE_WAITING, labels, led.waiting);
        }
        page.set_with_labels(&names::SHARE_LOCKED, labels, led.locked);
        page.set_with_labels(&names::SHARE_REDELIVERED, labels, led.redelivered);
        page.set_with_labels(&names::SHARE_DEAD, labels, led.dead);
    }
}
