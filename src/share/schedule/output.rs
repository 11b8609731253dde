//! Decides when delivered records may leave the schedule's log, and when their steps must be sent again.
//!
//! The target may go back to an older copy: a replica that was behind, or the bucket. So a step is *settled* only once
//! all those copies have its records. Until then the log keeps them, and a backup of the log has them too.

use crate::transfer::{self, settling_time};
use highwater_client::inter_broker::Peers;
use highwater_config::node::NodeConfig;
use highwater_config::topic::TopicConfig;
use highwater_ids::{LeaderEpoch, Offset, TopicPartition};
use highwater_metadata::image::Image;
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_metadata::image::copies::ONLY_BACKUP_MS_MAX;
use highwater_metadata::levels::Feature;
use highwater_metadata::share_state::{key_of, partition_of};
use highwater_platform::clock;
use highwater_proto::metadata::{OutputMark, ScheduleOutput, TargetEnd};
use kafka_protocol::messages::fetch_response::PartitionData;
use std::time::{Duration, Instant};
use tokio::time::timeout;

/// The most targets that steps have had since the last settled one. Only an operator changes the target.
const TARGETS_MAX: usize = 8;
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
const UNKNOWN_END: Offset = Offset(i64::MAX);

#[derive(Default)]
pub(super) struct Output {
    stored: ScheduleOutput,
    /// The partitions of the unsettled steps, that of the newest step first.
    targets: Vec<TopicPartition>,
    /// The newest mark, and the time from which it may be judged.
    aging: Option<(OutputMark, Instant)>,
}

impl Output {
    /// `target` is that of the newest step.
    pub(super) fn load(stored: Option<ScheduleOutput>, target: Option<TopicPartition>, image: &Image) -> Output {
        let stored = stored.unwrap_or_else(|| {
            // Below the level no repetition can be noted, so every leader would begin one.
            let known = target.filter(|_| !image.allows(Feature::JobPositions));
            let target_epoch = known.map_or(LeaderEpoch::NONE, |target| epoch_of(image, target)).0;
            ScheduleOutput { target_epoch, ..ScheduleOutput::default() }
        });
        let earlier = stored.waiting.iter().flat_map(|mark| &mark.targets).filter_map(|it| partition_of(&it.partition));
        let targets = target.into_iter().chain(earlier.filter(|id| Some(*id) != target)).collect();
        Output { stored, targets, aging: None }
    }

    pub(super) fn stored(&self, image: &Image) -> Option<ScheduleOutput> {
        image.allows(Feature::JobPositions).then(|| self.stored.clone())
    }

    /// Steps that a link's source has settled count only as long as the target here has lost no records.
    pub(super) fn settled_end(&self, has_target_forked: bool) -> Offset {
        if self.stored.is_copied && has_target_forked { Offset::ZERO } else { Offset(self.stored.settled_end) }
    }

    /// Whether the newest step's target is a copy of this partition.
    pub(super) fn is_former_target(&self, id: Option<TopicPartition>) -> bool {
        id.is_some_and(|id| self.stored.former_targets.contains(&key_of(id)))
    }

    /// Notes the target of the next step.
    pub(super) fn aim_at(&mut self, target: TopicPartition, image: &Image) {
        if self.targets.first() != Some(&target) {
            self.targets.retain(|id| *id != target);
            self.targets.insert(0, target);
            self.targets.truncate(TARGETS_MAX);
            self.stored.former_targets.clear();
            self.stored.target_epoch = epoch_of(image, target).0;
        }
    }

    /// Whether the target may lack delivered records. It must then get no new step, which would hide the gap.
    pub(super) fn is_in_doubt(&self, image: &Image) -> bool {
        self.targets.first().is_some_and(|target| has_forked(image, *target, LeaderEpoch(self.stored.target_epoch)))
    }

    /// Notes that all unsettled steps were sent again while `target` had this epoch. Their records have new offsets.
    pub(super) fn note_repeated(&mut self, target: TopicPartition, epoch: LeaderEpoch, image: &Image) {
        let last = self.targets.first().copied().filter(|last| *last != target).map(key_of);
        let former = last.into_iter().chain(std::mem::take(&mut self.stored.former_targets));
        self.aim_at(target, image);
        if image.mirrors.topics.contains_key(&target.topic) || !image.forks(target).is_empty() {
            self.stored.former_targets = former.take(TARGETS_MAX).collect();
        }
        if std::mem::take(&mut self.stored.is_copied) {
            self.stored.settled_end = 0;
        }
        (self.stored.target_epoch, self.stored.waiting, self.aging) = (epoch.0, None, None);
    }

    /// Settles the steps whose records are safe, and returns the offset at which the log may then start. At present the
    /// steps below `steps_end` are done, and the others need the log from `log_start` on.
    pub(super) async fn settle(
        &mut self,
        (peers, node): (&Peers, &NodeConfig),
        schedule: &str,
        (steps_end, log_start): (Offset, Offset),
    ) -> Option<Offset> {
        let Some(&target) = self.targets.first() else { return Some(log_start) };
        let now = clock::now();
        let aged = self.aging.take_if(|(_, at)| *at <= now).map(|(mark, _)| mark);
        let mut start = None;
        // Under steady deliveries the newest mark is never uploaded, so the oldest one is kept until it is.
        for mut mark in [self.stored.waiting.take(), aged].into_iter().flatten() {
            let is_settled = mark.steps_end <= self.stored.settled_end
                || (self.stored.waiting.is_none()
                    && is_mark_safe(&mut mark, (peers, node), schedule).await
                    && !self.is_in_doubt(&peers.image()));
            if is_settled {
                let is_covered = |id| mark.targets.iter().skip(1).any(|it| partition_of(&it.partition) == Some(id));
                self.targets.retain(|id| *id == target || !is_covered(*id));
                self.stored.settled_end = self.stored.settled_end.max(mark.steps_end);
                start = Some(Offset(mark.log_start));
            } else {
                self.stored.waiting.get_or_insert(mark);
            }
        }
        let targets = self.targets.iter().map(|id| TargetEnd { partition: Some(key_of(*id)), end: None }).collect();
        let mark = OutputMark { steps_end: steps_end.0, log_start: log_start.0, targets, time_ms: clock::wall_ms() };
        self.aging.get_or_insert((mark, now + settling_time(&peers.image(), node, target)));
        start
    }
}

/// Whether the partition is gone, or may have lost records since `epoch`.
pub(super) fn has_forked(image: &Image, id: TopicPartition, epoch: LeaderEpoch) -> bool {
    image.partition(id).is_none() || image.forks(id).iter().any(|fork| fork.epoch > epoch)
}

fn epoch_of(image: &Image, id: TopicPartition) -> LeaderEpoch {
    image.position(id, Offset::ZERO).map_or(LeaderEpoch::NONE, |position| position.epoch)
}

/// Whether each target has the mark's records in all its copies, or has deleted them. Fills in the ends that it needs.
async fn is_mark_safe(mark: &mut OutputMark, (peers, node): (&Peers, &NodeConfig), schedule: &str) -> bool {
    let (image, age_ms) = (peers.image(), clock::wall_ms().saturating_sub(mark.time_ms));
    let layers = ConfigLayers::new(&image.configs, &node.kafka, node.node_id);
    for TargetEnd { partition, end } in &mut mark.targets {
        let Some((id, topic)) = partition_of(partition).and_then(|id| Some((id, image.topic(id.topic)?))) else {
            continue;
        };
        let is_only_backup = image.configs.is_uploading(schedule)
            && !image.configs.is_uploading(&topic.name)
            && stands_in_for(&layers.topic_config(&topic.name), age_ms);
        let has_copies = |end| !is_only_backup && image.is_in_all_copies(id, end);
        if has_copies(end.map_or(UNKNOWN_END, Offset)) {
            continue;
        }
        // The refusal of an offset below the log tells its start, and only a fetch within it tells its end.
        let refusal = probe(peers, id, Offset(-1)).await;
        let Some(start) = refusal.map(|data| Offset(data.log_start_offset)) else { return false };
        if end.is_none() {
            *end = probe(peers, id, start).await.filter(|data| data.error_code == 0).map(|data| data.high_watermark);
        }
        if !end.map(Offset).is_some_and(|end| end <= start || has_copies(end)) {
            return false;
        }
    }
    true
}

/// Whether the schedule still keeps records of this age for a target that has no backup.
fn stands_in_for(target: &TopicConfig, age_ms: i64) -> bool {
    age_ms < ONLY_BACKUP_MS_MAX || (target.delete && (target.retention_ms >= 0 || target.retention_bytes >= 0))
}

async fn probe(peers: &Peers, id: TopicPartition, offset: Offset) -> Option<PartitionData> {
    timeout(PROBE_TIMEOUT, transfer::fetch(peers, id, offset, 1)).await.ok()?.ok()?.1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_that_never_deletes_holds_its_schedule_for_a_week() {
        let mut target =
            ConfigLayers::new(&Default::default(), &Default::default(), highwater_ids::BrokerId(1)).topic_config("t");
        for (delete, retention_ms, waits) in [(true, i64::MAX / 2, true), (true, -1, false), (false, 1, false)] {
            (target.delete, target.retention_ms) = (delete, retention_ms);
            assert!(stands_in_for(&target, ONLY_BACKUP_MS_MAX - 1));
            assert_eq!(stands_in_for(&target, ONLY_BACKUP_MS_MAX), waits);
        }
    }
}
