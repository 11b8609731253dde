//! Describes a planned, running or completed recovery for the admin API.

use highwater_ids::BrokerId;
use highwater_metadata::image::Image;
use highwater_proto::admin::{PartitionVerdict, RecordsVerdict, RecoveryReport, RecoveryState, TopicVerdicts};
use highwater_proto::cluster::Order;
use highwater_proto::metadata::recovered_partition::Verdict;
use highwater_proto::metadata::{RecoveredPartition, Recovery};
use highwater_text::words::named;
use std::collections::BTreeSet;

pub(super) fn planned(recovery: &Recovery) -> RecoveryReport {
    let survivors: Vec<i32> = recovery.survivors.iter().map(|node| node.id).collect();
    let lost: BTreeSet<i32> = recovery.lost.iter().map(|node| node.id).collect();
    let topics = recovery.topics.values().map(|topic| TopicVerdicts {
        name: topic.name.clone(),
        partitions: (0..).zip(&topic.partitions).map(|(number, partition)| verdict(number, partition)).collect(),
    });
    let mut topics = Vec::from_iter(topics);
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    RecoveryReport {
        state: RecoveryState::Planned.into(),
        token: recovery.token.clone(),
        lost: lost.into_iter().collect(),
        survivors,
        source: recovery.source,
        last_contact_ms: recovery.last_contact_ms,
        warnings: recovery.warnings.clone(),
        topics,
        ..RecoveryReport::default()
    }
}

pub(super) fn running(order: &Order, step: String) -> RecoveryReport {
    RecoveryReport {
        state: RecoveryState::Running.into(),
        token: order.token.clone(),
        step,
        lost: order.lost.clone(),
        survivors: order.survivors.iter().map(|node| node.node_id).collect(),
        source: order.source.as_ref().map_or(0, |node| node.node_id),
        ..RecoveryReport::default()
    }
}

/// Describes the image's last recovery. It runs until each surviving broker has registered again, and with `is_awaited`
/// until each is unfenced too.
pub(super) fn last(image: &Image, is_awaited: bool) -> Option<RecoveryReport> {
    let recovery = image.last_recovery()?;
    let mut report = RecoveryReport { recovered_at_ms: Some(recovery.at_ms), ..planned(recovery) };
    let is_away = |broker: BrokerId| {
        image.is_registered_before_recovery(broker)
            || (is_awaited && image.brokers.get(&broker).is_some_and(|broker| broker.fenced))
    };
    let away: Vec<i32> = report.survivors.iter().copied().filter(|id| is_away(BrokerId(*id))).collect();
    report.set_state(if away.is_empty() { RecoveryState::Done } else { RecoveryState::Running });
    if !away.is_empty() {
        report.step = format!("the metadata is recovered; waiting for {} to open the logs", named("broker", &away));
    }
    Some(report)
}

fn verdict(partition: i32, recovered: &RecoveredPartition) -> PartitionVerdict {
    let (verdict, missing_from) = match recovered.verdict() {
        Verdict::Complete => (RecordsVerdict::Complete, None),
        Verdict::CompleteUntilLastContact => (RecordsVerdict::CompleteUntilLastContact, None),
        Verdict::MayBeMissing | Verdict::Unspecified => (RecordsVerdict::MayBeMissing, Some(recovered.missing_from)),
        Verdict::Lost => (RecordsVerdict::Lost, Some(recovered.missing_from)),
    };
    PartitionVerdict { partition, verdict: verdict.into(), leader: recovered.leader, end: recovered.end, missing_from }
}
