//! Checks that a log's start rises only for a reason, and that a new leader has carried out all purges (rule 14).

use super::model::Partition;
use crate::machine::{bucket, seam};
use crate::report;
use highwater_ids::Offset;
use highwater_log::partition::log::PartitionLog;
use highwater_metadata::levels::Feature;
use highwater_platform::clock;
use highwater_records::batch;
use highwater_replica::view::ReplicaView;
use highwater_tier::objects::name;
use highwater_tier::objects::segment::Trailer;
use std::collections::BTreeSet;

pub(super) fn check_rise(partition: &mut Partition, log: &PartitionLog, view: &ReplicaView, before: Offset) {
    seam::reach("log start raised");
    check_seen_in_bucket(partition, log, view, before);
    let (replica, start, config) = (&partition.replicas[&view.broker], log.log_start(), log.config());
    if start <= partition.deletable_end {
        return;
    }
    // Links and schedules store no purge, and neither does a cluster below level 6.
    let may_be_purged =
        view.is_mirror || view.image.schedule_target(&view.topic).is_some() || !view.image.allows(Feature::Forks);
    let last = replica.tip.and_then(|tip| tip.up_to(start));
    let age_ms = last.map_or(i64::MAX, |last| clock::wall_ms().saturating_sub(last.header.max_timestamp_ms));
    let is_old = config.retention_ms >= 0 && age_ms > config.retention_ms;
    let is_far = u64::try_from(config.retention_bytes).is_ok_and(|bytes| log.size_bytes() >= bytes);
    let has_expired = config.delete && (is_old || is_far);
    if view.is_tiered || !(may_be_purged || has_expired) {
        let (own, end) = (replica.describe(), partition.deletable_end);
        partition.fail("deleted too early", format_args!("{own}; only the records below {end} are purged or uploaded"));
    }
    if !has_expired {
        report::excuse("a log start has risen without a stored purge");
    }
    partition.deletable_end = start;
}

/// Checks that a replica has read the objects of the records that it drops (tiered-storage.md, rule 2).
fn check_seen_in_bucket(partition: &Partition, log: &PartitionLog, view: &ReplicaView, before: Offset) {
    // Compaction leaves gaps between the batches of the objects.
    let entry = view.image.tiers.partitions.get(&log.id()).filter(|_| view.is_tiered && !partition.was_compacted);
    let (Some(entry), replica) = (entry, &partition.replicas[&view.broker]) else { return };
    let objects = bucket::read_by(replica.host, &format!("{}/", name::directory(log.id())));
    let offsets_in = |bytes: &[u8]| {
        // An upload of downloaded records has gaps where aborted batches were, so only the trailer tells its offsets.
        let trailer = &bytes[batch::batches(bytes).map_while(Result::ok).map(|found| found.size).sum()..];
        if let Ok(trailer) = Trailer::decode(trailer) {
            return (trailer.base, trailer.end);
        }
        let mut headers = batch::batches(bytes).map_while(Result::ok).map(|found| found.header).peekable();
        // The object is damaged.
        let first = headers.peek().map_or(Offset::ZERO, |first| first.base_offset);
        (first, headers.last().map_or(Offset(i64::MAX), |last| last.end_offset()))
    };
    let segments = objects.iter().filter(|(name, _)| name.ends_with(".segment"));
    let seen = BTreeSet::from_iter(segments.map(|(_, bytes)| offsets_in(bytes)));
    let from = before.max(entry.start);
    let first_unseen = seen.into_iter().fold(from, |next, (base, end)| if base <= next { next.max(end) } else { next });
    if first_unseen < replica.start {
        let own = replica.describe();
        partition.fail("dropped unseen", format_args!("{own}, and has read no object with offset {first_unseen}"));
    }
}

pub(super) fn check_purges(partition: &Partition, log: &PartitionLog, view: &ReplicaView) {
    let replica = &partition.replicas[&view.broker];
    // The image has the start of a tiered partition.
    for purge in view.image.purges.of(log.id()).iter().filter(|it| it.epoch < view.leader_epoch && !view.is_tiered) {
        let first =
            replica.tip.filter(|_| replica.start < replica.end.min(purge.offset)).map(|tip| tip.at(replica.start));
        if first.is_some_and(|first| first.header.leader_epoch <= purge.epoch) {
            partition.fail("purged record returned", format_args!("{} leads after {purge:?}", replica.describe()));
        }
    }
}
