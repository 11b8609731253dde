//! The metrics of links, for the partitions that this node leads.

use highwater_metadata::image::Image;
use highwater_mirror::sync::copier::Copier;
use highwater_telemetry::metrics as names;
use highwater_telemetry::metrics_page::Page;

pub(crate) fn write(page: &Page, copier: &Copier, image: &Image) {
    let progress = copier.engine.progress();
    for link in image.mirrors.links.keys() {
        let label = [link.as_str()];
        let mirrors = || progress.iter().filter(|one| one.link == *link && image.mirrors.is_read_only(one.id.topic));
        // An unknown lag must not read as zero.
        if let Some(records) = mirrors().try_fold(0u64, |sum, one| Some(sum.saturating_add(one.lag_records?))) {
            page.set_with_labels(&names::MIRROR_LAG_RECORDS, label, records);
        }
        let lag_ms = mirrors().map(|one| one.lag_ms.unwrap_or(one.led_ms)).max().unwrap_or(0);
        page.set_fraction(&names::MIRROR_LAG_SECONDS, label, lag_ms as f64 / 1e3);
        let rate = mirrors().fold(0.0, |sum, one| sum + one.bytes_per_second);
        page.set_fraction(&names::MIRROR_COPY_RATE, label, rate);
        page.set_with_labels(&names::MIRROR_PROBLEMS, label, copier.problems(link, &progress).len() as u64);
        let stopped = image.mirrors.topics_of(link).filter(|(_, topic)| topic.trouble("").is_some()).count();
        page.set_with_labels(&names::MIRROR_TOPICS_STOPPED, label, stopped as u64);
        let later = progress.iter().filter(|one| one.link == *link).map(|one| one.later_writes);
        page.set_with_labels(&names::MIRROR_LATER_WRITES, label, later.fold(0, u64::saturating_add));
    }
}
