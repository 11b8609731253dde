//! Estimates the time until partitions have caught up.

use highwater_proto::admin::MirrorPartition;

/// Returns the milliseconds left; `None` if the lag does not shrink, or the pace is not known yet.
///
/// The estimate counts bytes, because the network and the throttle limit those, and topics have records of different
/// sizes. A partition that has copied nothing yet gets the average size.
pub(crate) fn estimate(partitions: &[&MirrorPartition]) -> Option<i64> {
    let sizes = Vec::from_iter(partitions.iter().map(|one| one.record_bytes).filter(|bytes| *bytes > 0.0));
    let usual_bytes = if sizes.is_empty() { 1.0 } else { sizes.iter().sum::<f64>() / sizes.len() as f64 };
    let (mut left, mut copied, mut written, mut has_average) = (0.0, 0.0, 0.0, false);
    for partition in partitions {
        let lag = partition.lag?;
        let bytes = if partition.record_bytes > 0.0 { partition.record_bytes } else { usual_bytes };
        left += lag.records? as f64 * bytes;
        copied += partition.average_per_second.unwrap_or(lag.copied_per_second) * bytes;
        written += lag.written_per_second * bytes;
        has_average |= partition.average_per_second.is_some();
    }
    // A link that is less than a second behind keeps up, and its lag will not shrink any further.
    if left <= 0.0 || (has_average && left < copied) {
        return Some(0);
    }
    // A smaller gain lies within the error of the two rates.
    (has_average && copied - written > copied / 20.0).then(|| (left / (copied - written) * 1e3) as i64)
}

/// Returns the time left of a part of a link. The parts share its bandwidth, so none takes longer than the whole.
pub(crate) fn of_part(partitions: &[&MirrorPartition], whole_ms: Option<i64>) -> Option<i64> {
    estimate(partitions).into_iter().chain(whole_ms).min()
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_proto::admin::MirrorLag;

    fn partition(records: i64, copied: f64, written_per_second: f64, record_bytes: f64) -> MirrorPartition {
        let lag = MirrorLag { records: Some(records), written_per_second, ..MirrorLag::default() };
        MirrorPartition { lag: Some(lag), average_per_second: Some(copied), record_bytes, ..MirrorPartition::default() }
    }

    #[test]
    fn the_time_left_allows_for_new_records_their_sizes_and_shared_bandwidth() {
        assert_eq!(estimate(&[&partition(600, 100.0, 0.0, 1.0), &partition(400, 50.0, 50.0, 1.0)]), Some(10_000));
        assert_eq!(estimate(&[&partition(600, 100.0, 120.0, 1.0)]), None);
        let (small, starved) = (partition(1_000, 1_000.0, 0.0, 10.0), partition(90, 0.0, 0.0, 1_000.0));
        assert_eq!(estimate(&[&small, &starved]), Some(10_000));
        assert_eq!(of_part(&[&starved], Some(10_000)), Some(10_000));
        assert_eq!(estimate(&[&small, &MirrorPartition::default()]), None);
    }
}
