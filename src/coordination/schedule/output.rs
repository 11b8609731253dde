//! Decides when delivered records may leave the schedule's log, and when their steps must be sent again.
//!
//! The target may go back to an older copy: a replica that was behind, or the bucket. So a step is *settled* only once
//! all those copies have its records. Until then the log keeps them, and a backup of the log has them too.
//!
//! The leader takes a *mark* every few seconds, and judges it later. No upload is needed if neither topic uploads. A
//! checkpoint is taken from one image, so if it has the schedule's new log start, it has the target's upload too.
//!
//! If the target is changed while the old one is failing, the last batch may reach both. A recreated target gets only
//! the pending records. In a link's copy, the week for a target without uploads begins again with each leader, so
//! frequent changes of leader can keep all delivered records.

use highwater_client::inter_broker::Peers;
use highwater_config::node::NodeConfig;
use highwater_config::topic::TopicConfig;
use highwater_ids::{LeaderEpoch, Offset, TopicPartition};
use highwater_metadata::history::Position;
use highwater_metadata::image::Image;
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_metadata::image::copies::ONLY_BACKUP_MS_MAX;
use highwater_metadata::image::mirrors::MirrorState;
use highwater_metadata::levels::Feature;
use highwater_metadata::share_state::{key_of, partition_of};
use highwater_platform::clock;
use highwater_proto::metadata::{FormerTarget, OutputMark, ScheduleOutput, StepReceipt, TargetEnd, Transfer};
use highwater_transfer::calls;
use highwater_transfer::settling::settling_time;
use kafka_protocol::messages::fetch_response::PartitionData;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tokio::time::timeout;

/// The most targets that steps have had since the last settled one. Only an operator changes the target.
const TARGETS_MAX: usize = 8;
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
const UNKNOWN_END: Offset = Offset(i64::MAX);

#[derive(Default)]
pub(crate) struct Output {
    stored: ScheduleOutput,
    /// The partition of the newest step.
    target: Option<TopicPartition>,
    /// The newest mark, and the time from which it may be judged.
    aging: Option<(OutputMark, Instant)>,
}

/// By the target that a step names: the partition that must get it again.
pub(crate) type Routes = BTreeMap<TopicPartition, TopicPartition>;

impl Output {
    /// `target` is that of the newest step.
    pub(crate) fn load(stored: Option<ScheduleOutput>, target: Option<TopicPartition>, image: &Image) -> Output {
        let stored = stored.unwrap_or_else(|| {
            // Below the level no repetition can be noted, so every leader would begin one.
            let known = target.filter(|_| !image.allows(Feature::JobPositions));
            let target_epoch = known.map_or(LeaderEpoch::NONE, |target| epoch_of(image, target)).0;
            ScheduleOutput { target_epoch, ..ScheduleOutput::default() }
        });
        Output { stored, target, aging: None }
    }

    pub(crate) fn stored(&self, image: &Image) -> Option<ScheduleOutput> {
        image.allows(Feature::JobPositions).then(|| self.stored.clone())
    }

    /// Steps that a link's source has settled count only as long as the target here has lost no records.
    pub(crate) fn settled_end(&self, has_target_forked: bool) -> Offset {
        if self.stored.is_copied && has_target_forked { Offset::ZERO } else { Offset(self.stored.settled_end) }
    }

    pub(crate) fn last_receipt(&self) -> Option<StepReceipt> {
        self.stored.last_receipt
    }

    /// Notes that the `count` records of a step have `landed`.
    pub(crate) fn note_sent(&mut self, step: &Transfer, landed: Option<Position>, count: usize) {
        self.stored.last_receipt = landed.filter(|it| it.offset >= Offset::ZERO).map(|landed| StepReceipt {
            producer_id: step.producer_id,
            sequence: step.sequence,
            epoch: landed.epoch.0,
            end: landed.offset.0 + count as i64,
        });
    }

    /// Whether the next step needs a new producer id, because `schedule` has forked. A mirror may still have the lost
    /// steps, and repeats them after a failover. Its target would drop them if it had later sequences of their producer.
    pub(crate) fn take_new_fork(&mut self, schedule: TopicPartition, image: &Image) -> bool {
        let fork = image.partition(schedule).and_then(|state| state.unclean_epoch);
        let fork = fork.filter(|_| image.allows(Feature::JobPositions));
        fork.is_some_and(|fork| self.stored.id_fork.replace(fork.0) != Some(fork.0))
    }

    /// Notes the target of the step after `last_entry`.
    pub(crate) fn aim_at(&mut self, target: TopicPartition, last_entry: Option<Offset>, image: &Image) {
        let (stored, last) = (&mut self.stored, self.target.replace(target));
        if last != Some(target) {
            let known = stored.former.iter().position(|it| partition_of(&it.partition) == Some(target));
            let known = known.map(|place| stored.former.remove(place)).filter(|it| it.successor.is_none());
            let epoch = known.map_or(epoch_of(image, target).0, |it| it.epoch);
            let steps_end = last_entry.map_or(0, |entry| entry.0 + 1);
            let former = FormerTarget {
                partition: last.map(key_of),
                epoch: std::mem::replace(&mut stored.target_epoch, epoch),
                steps_end,
                has_backup: stored.target_has_backup && steps_end > stored.settled_end,
                successor: None,
            };
            if last.is_some() {
                stored.former.insert(0, former);
                stored.former.truncate(TARGETS_MAX);
            }
        }
        if let Some(topic) = image.topic(target.topic) {
            stored.target_has_backup = image.configs.is_uploading(&topic.name);
        }
    }

    /// Whether a target may lack delivered records. No step may then begin, because it would hide the gap.
    pub(crate) fn is_in_doubt(&self, image: &Image) -> bool {
        self.forked(image).next().is_some()
    }

    /// A former target counts only while it takes records, so that it cannot hold up the present one.
    fn forked(&self, image: &Image) -> impl Iterator<Item = TopicPartition> {
        let former = self.former().filter(move |(id, it)| {
            it.successor.is_none() && is_writable(image, *id) && led_epoch(image, *id).is_some()
        });
        let present = self.target.map(|id| (id, self.stored.target_epoch));
        let all = former.map(|(id, it)| (id, it.epoch)).chain(present);
        all.filter(move |(id, epoch)| has_forked(image, *id, LeaderEpoch(*epoch))).map(|(id, _)| id)
    }

    fn former(&self) -> impl Iterator<Item = (TopicPartition, &FormerTarget)> {
        self.stored.former.iter().filter_map(|it| Some((partition_of(&it.partition)?, it)))
    }

    fn targets(&self) -> impl Iterator<Item = TopicPartition> {
        self.target.into_iter().chain(self.former().filter(|(_, it)| it.successor.is_none()).map(|(id, _)| id))
    }

    /// Returns the deleted targets of which a restore would lack some records.
    fn restorable(&self, image: &Image) -> impl Iterator<Item = TopicPartition> {
        let is_gone = move |id: TopicPartition| image.partition(id).is_none();
        let deleted = self.former().filter(move |(id, it)| it.has_backup && is_gone(*id));
        deleted.filter(move |(_, it)| partition_of(&it.successor).is_none_or(is_gone)).map(|(id, _)| id)
    }

    /// Whether `configured` is new to the schedule, and may be the restored copy of a former target.
    pub(crate) fn is_restored_as(&self, configured: TopicPartition, image: &Image) -> bool {
        self.restorable(image).next().is_some()
            && self.targets().all(|id| id.topic != configured.topic)
            && !image.mirrors.topics.contains_key(&configured.topic)
            && !image.forks(configured).is_empty()
    }

    /// Returns the target of the newest step after a repetition, and the routes of that repetition.
    pub(crate) fn plan_repetition(&self, configured: TopicPartition, image: &Image) -> (TopicPartition, Routes) {
        let mut routes = Routes::from_iter(self.forked(image).filter(|id| is_writable(image, *id)).map(|id| (id, id)));
        // A restore and a failover give an older copy another id. A promotion loses nothing, and a deletion is meant.
        let is_older_copy = is_failed_over(image, configured) || has_lost_records(image, configured);
        routes.extend(self.target.filter(|id| is_older_copy && !is_writable(image, *id)).map(|id| (id, configured)));
        let is_restored = self.is_restored_as(configured, image);
        routes.extend(self.restorable(image).filter(|_| is_restored).map(|id| (id, configured)));
        for (id, former) in self.former() {
            let route = partition_of(&former.successor).and_then(|successor| routes.get(&successor).copied());
            routes.extend(route.map(|to| (id, to)));
        }
        (self.target.filter(|id| is_writable(image, *id) && !is_restored).unwrap_or(configured), routes)
    }

    /// Notes that the steps were sent again while their destinations had these epochs. Their records have new offsets.
    pub(crate) fn note_repeated(
        &mut self,
        (target, last_entry): (TopicPartition, Option<Offset>),
        routes: &Routes,
        epochs: &BTreeMap<TopicPartition, LeaderEpoch>,
        image: &Image,
    ) {
        if std::mem::take(&mut self.stored.is_copied) {
            self.stored.settled_end = 0;
        }
        let promoted = self.target.filter(|last| *last != target && image.mirrors.topics.contains_key(&target.topic));
        self.aim_at(target, last_entry, image);
        for former in &mut self.stored.former {
            let Some(id) = partition_of(&former.partition) else { continue };
            former.epoch = epochs.get(&id).map_or(former.epoch, |epoch| epoch.0);
            if promoted == partition_of(&former.successor).or(Some(id)) {
                former.successor = Some(key_of(target));
            }
            // The targets of the other site are not deleted, so no restore will follow.
            former.has_backup &= promoted.is_none() || image.partition(id).is_some();
            if let Some(successor) = routes.get(&id).filter(|to| **to != id) {
                former.successor = Some(key_of(*successor));
            }
        }
        self.stored.target_epoch = epochs.get(&target).map_or(self.stored.target_epoch, |it| it.0);
        (self.stored.waiting, self.aging) = (None, None);
    }

    /// Settles the steps whose records are safe, and returns the offset at which the log may then start. At present the
    /// steps below `steps_end` are done, and the others need the log from `log_start` on.
    pub(crate) async fn settle(
        &mut self,
        (peers, node): (&Peers, &NodeConfig),
        schedule: &str,
        (steps_end, log_start): (Offset, Offset),
    ) -> Option<Offset> {
        let Some(target) = self.target else { return Some(log_start) };
        let now = clock::now();
        let aged = self.aging.take_if(|(_, at)| *at <= now).map(|(mark, _)| mark);
        let mut start = None;
        // Under steady deliveries the newest mark is never uploaded, so the oldest one is kept until it is.
        for mut mark in [self.stored.waiting.take(), aged].into_iter().flatten() {
            let is_settled = mark.steps_end <= self.stored.settled_end
                || (self.stored.waiting.is_none()
                    && is_mark_safe(&mut mark, (peers, node), schedule).await
                    && self.may_settle(&mark, &peers.image()));
            if is_settled {
                self.stored.former.retain_mut(|former| {
                    former.has_backup &= former.steps_end > mark.steps_end;
                    // A link's copy of the journal may still have the steps.
                    former.steps_end > mark.steps_end || former.successor.is_some()
                });
                self.stored.settled_end = self.stored.settled_end.max(mark.steps_end);
                start = Some(Offset(mark.log_start));
            } else {
                self.stored.waiting.get_or_insert(mark);
            }
        }
        let targets = self.targets().map(|id| TargetEnd { partition: Some(key_of(id)), end: None }).collect();
        let mark = OutputMark { steps_end: steps_end.0, log_start: log_start.0, targets, time_ms: clock::wall_ms() };
        self.aging.get_or_insert((mark, now + settling_time(&peers.image(), node, target)));
        start
    }

    fn may_settle(&self, mark: &OutputMark, image: &Image) -> bool {
        let is_old = clock::wall_ms().saturating_sub(mark.time_ms) >= ONLY_BACKUP_MS_MAX;
        !self.is_in_doubt(image) && (is_old || self.restorable(image).next().is_none())
    }
}

fn is_failed_over(image: &Image, id: TopicPartition) -> bool {
    image.mirrors.topics.get(&id.topic).is_some_and(|it| it.state != MirrorState::Promoted { by_failover: false })
}

/// Whether the partition has a fork. Those before a planned promotion do not count.
pub(crate) fn has_lost_records(image: &Image, id: TopicPartition) -> bool {
    let seal = image.mirrors.partition(id).and_then(|it| it.seal).filter(|_| !is_failed_over(image, id));
    has_forked(image, id, seal.map_or(LeaderEpoch::NONE, |seal| seal.leader_epoch))
}

fn is_writable(image: &Image, id: TopicPartition) -> bool {
    image.partition(id).is_some() && !image.mirrors.is_read_only(id.topic)
}

/// Returns the partition's epoch, if it has a leader.
pub(crate) fn led_epoch(image: &Image, id: TopicPartition) -> Option<LeaderEpoch> {
    image.partition(id).filter(|it| it.leader.is_some()).map(|it| it.leader_epoch)
}

/// Whether the partition is gone, or may have lost records since `epoch`.
pub(crate) fn has_forked(image: &Image, id: TopicPartition, epoch: LeaderEpoch) -> bool {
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
    timeout(PROBE_TIMEOUT, calls::fetch(peers, id, offset, 1)).await.ok()?.ok()?.1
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
