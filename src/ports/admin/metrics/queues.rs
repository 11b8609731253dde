//! The metrics of share groups and schedule topics, for the partitions that this node leads.

use super::long_ids;
use highwater_metadata::image::Image;
use highwater_platform::clock;
use highwater_schedule::schedules::Schedules;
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
    page.set(&names::SHARE_REVIVED, totals.revived);
    page.set(&names::SHARE_DELETED, totals.deleted);
    page.set(&names::SHARE_SESSIONS, shares.map_or(0, Shares::session_count) as u64);

    let mut all = shares.map(|shares| shares.statistics(None)).unwrap_or_default();
    let blocked = all.iter().filter(|led| led.dead_letter_error.is_some());
    page.set(&names::SHARE_DEAD_LETTERS_BLOCKED, blocked.map(|led| led.archiving).sum());
    page.set(&names::SHARE_STALLED, all.iter().filter(|led| led.is_stalled).count() as u64);
    all.sort_by_cached_key(|led| {
        (Reverse(led.waiting + led.locked + led.deferred + led.blocked), led.group.clone(), led.partition)
    });
    let mut listed = Vec::from_iter(all.iter().take(partitions_max));
    long_ids::take_excess(&mut listed, |led| &led.group);
    page.set(&names::SHARE_UNLISTED_PARTITIONS, (all.len() - listed.len()) as u64);
    for led in listed {
        let partition = led.partition.partition.to_string();
        let labels = [&*led.group, &*led.topic, &*partition];
        // The leader does not know whether an empty group was reset. A missing line is better than a wrong one.
        if image.groups.groups.get(&*led.group).is_some_and(|group| !group.members.is_empty()) {
            page.set_with_labels(&names::SHARE_WAITING, labels, led.waiting);
        }
        page.set_with_labels(&names::SHARE_LOCKED, labels, led.locked);
        page.set_with_labels(&names::SHARE_REDELIVERED, labels, led.redelivered);
        page.set_with_labels(&names::SHARE_DEAD, labels, led.dead);
        if led.deferred > 0 || shares.is_some_and(|shares| shares.rules(image, &led.group).defers()) {
            page.set_with_labels(&names::SHARE_DEFERRED, labels, led.deferred);
            page.set_with_labels(&names::SHARE_DEFERRED_AGE, labels, age_seconds(led.holdup.oldest_deferred_ms));
            page.set_with_labels(&names::SHARE_BLOCKED, labels, led.blocked);
            page.set_with_labels(&names::SHARE_BLOCKED_AGE, labels, age_seconds(led.holdup.oldest_blocked_ms));
        }
        if let Some(blocker) = led.holdup.blocker {
            page.set_with_labels(&names::SHARE_BLOCKING_OFFSET, labels, blocker.offset.0.unsigned_abs());
        }
    }
}

pub(crate) fn write_schedules(page: &Page, schedules: &Schedules, partitions_max: usize) {
    let mut all = schedules.statistics();
    page.set(&names::SCHEDULE_DELIVERED, schedules.delivered());
    page.set(&names::SCHEDULE_FAILING, all.iter().filter(|led| led.problem.is_some()).count() as u64);
    let late = all.iter().filter(|led| !led.is_paused).map(|led| led.late).max();
    page.set(&names::SCHEDULE_LATE, late.unwrap_or_default().as_secs());
    all.sort_by_key(|led| Reverse(led.scheduled));
    for led in all.iter().take(partitions_max) {
        let (Some(scheduled), partition) = (led.scheduled, led.partition.partition.to_string()) else { continue };
        page.set_with_labels(&names::SCHEDULED, [&*led.topic, &*partition], scheduled);
        page.set_with_labels(&names::SCHEDULED_AGE, [&*led.topic, &*partition], age_seconds(led.oldest_ms));
    }
}

fn age_seconds(timestamp_ms: Option<i64>) -> u64 {
    timestamp_ms.map_or(0, |ms| clock::wall_ms().saturating_sub(ms).max(0).unsigned_abs() / 1_000)
}
