//! The metrics of the verdict on the cluster's health, and of this node's canary.

use highwater_platform::clock;
use highwater_proto::admin::FindProblemsResponse;
use highwater_replica::canary::judge::count_recent;
use highwater_replica::local_partitions::LocalPartitions;
use highwater_telemetry::metrics as names;
use highwater_telemetry::metrics_page::Page;

pub(crate) fn write(page: &Page, examination: &FindProblemsResponse, local_partitions: &LocalPartitions) {
    for verdict in names::HEALTH.label.iter().flat_map(|label| label.values) {
        page.set_labeled(&names::HEALTH, verdict, u64::from(*verdict == examination.verdict().name()));
    }
    for check in &examination.checks {
        let severity = examination.severity_of(check);
        if severity.is_some() || !examination.incomplete_checks.contains(check) {
            page.set_with_labels(&names::HEALTH_CHECK, [check], severity.map_or(0, |severity| severity as u64));
        }
    }
    let canary = local_partitions.canary().report();
    page.set(&names::RECENT_CRASHES, count_recent(&canary.crashes_ms, clock::wall_ms()) as u64);
    page.set(&names::AVOIDS_LEADING, u64::from(canary.avoids_leading(local_partitions.broker())));
    page.set(&names::SLOW_FOLLOWER, u64::from(canary.is_slow(local_partitions.broker())));
    for (disk, member) in canary.disks.iter().zip(local_partitions.folders().members()) {
        let path = member.path.to_string_lossy();
        if let Some(time) = disk.write_time {
            page.set_fraction(&names::CANARY_TIME, [&path], time.as_secs_f64());
        }
        if disk.write_time.is_some() || disk.failure.is_some() {
            page.set_with_labels(&names::CANARY_FAILING, [&path], u64::from(disk.failure.is_some()));
        }
    }
}
