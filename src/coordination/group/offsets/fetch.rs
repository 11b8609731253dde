//! Handles OffsetFetch.

use super::requests::{Committed, FallbackOffsets, FetchedOffsets, WantedOffsets};
use crate::coordinator::Coordinator;
use crate::error::GroupError;
use crate::log_ends::Question;
use crate::timers::Millis;
use highwater_ids::{Offset, TopicPartition};
use highwater_metadata::group_partition::{TRANSACTIONS_TOPIC, is_internal};
use highwater_metadata::image::Image;
use std::collections::{BTreeMap, BTreeSet};

/// The time for which an open fork may hold up the other partitions of a request.
///
/// After it, only a request for all offsets, or a consumer that finds the fork itself, gets the stored offset. No other
/// response is safe: a guessed offset may lie above the fork, none lets `auto.offset.reset` apply, and other errors
/// make Java's consumer throw and librdkafka drop the partition.
const FORK_WAIT_MS: Millis = 30_000;

impl Coordinator {
    /// Waits until the group's offsets may be fetched. `is_leader` proves through the controller that this broker has
    /// not been deposed. It is awaited only if the group's partition takes no write, such as below its minimum ISR.
    pub async fn wait_for_current_offsets(
        &self,
        group: &str,
        require_stable: bool,
        is_leader: impl Future<Output = bool>,
    ) -> Result<(), GroupError> {
        // Without transactions an old offset only repeats records, which consumers must expect anyway.
        if require_stable && self.runtime.image().topic_by_name(TRANSACTIONS_TOPIC).is_some() {
            // A broker that is cut off does not hear of its successor, and old offsets would repeat a job's output.
            let partition = self.runtime.partition_of(group)?;
            match self.runtime.confirm_leadership(&partition).await {
                // A consumer of librdkafka would give up after a few errors, and then read nothing.
                Err(GroupError::NotAvailable) if is_leader.await => {}
                confirmed => confirmed?,
            }
        }
        self.wait_for_markers(group).await
    }

    /// Checks that this member may fetch offsets; `None` if the request names no member.
    pub fn check_offset_fetch(&self, group: &str, member: Option<&str>, epoch: i32) -> Result<(), GroupError> {
        match self.find(group)? {
            Some((_, handle)) => self.runtime.inspect(&handle, |machine| machine.check_offset_fetch(member, epoch)),
            None => Ok(()),
        }
    }

    /// Returns the log starts of the `wanted` partitions, where the group may have lost commits or was set back. With a
    /// missing offset, or one below the start, a consumer with `auto.offset.reset=latest` would skip all waiting records.
    pub async fn fallback_offsets(
        &self,
        group: &str,
        wanted: impl FnOnce() -> Vec<TopicPartition>,
    ) -> Result<FallbackOffsets, GroupError> {
        let (image, mut wanted) = (self.runtime.image(), wanted());
        if !self.runtime.has_lost_progress(&*self.runtime.partition_of(group)?, group) {
            let found = self.find(group)?;
            let stored = |id: TopicPartition| {
                found.as_ref()?.1.lock().offsets.get_current(&image, &image.topic(id.topic)?.name, id.partition)
            };
            wanted.retain(|id| {
                let is_restored =
                    image.history.restored_for(id.topic, group).is_some_and(|ms| self.runtime.is_retained(ms));
                (is_restored && stored(*id).is_none())
                    || set_back_end(&image, *id)
                        .is_some_and(|end| stored(*id).is_some_and(|it| (0..=end.0).contains(&it.offset)))
            });
        }
        if wanted.is_empty() {
            return Ok(FallbackOffsets::new());
        }
        let wanted = BTreeSet::from_iter(wanted);
        let ends = self.log_ends(wanted.iter().copied().map(Question::of).collect()).await;
        // An offline partition does not hold up the consumer's other ones if the image tells where it will begin.
        let offline_start = |id: TopicPartition| {
            let offline = image.partition(id).filter(|it| it.leader.is_none())?;
            let is_lost = offline.isr.is_empty() && offline.elr.is_empty();
            match image.tiers.partitions.get(&id) {
                Some(tiered) => (is_lost || tiered.stored.is_some()).then_some(tiered.start),
                None => is_lost.then_some(Offset::ZERO),
            }
        };
        let start = |id| ends.get(&id).map(|ends| ends.log_start).or_else(|| offline_start(id));
        Ok(wanted.into_iter().map(|id| (id, start(id))).collect())
    }

    /// Returns committed offsets. With `require_stable`, a partition gives an error instead of the older offset while
    /// a commit waits for its replication, or for the end of its transaction.
    pub fn fetch_offsets(
        &self,
        group: &str,
        wanted: WantedOffsets<'_>,
        require_stable: bool,
    ) -> Result<FetchedOffsets, GroupError> {
        self.fetch_offsets_or(group, wanted, require_stable, &FallbackOffsets::new())
    }

    /// Like [`Coordinator::fetch_offsets`], with the result of [`Coordinator::fallback_offsets`].
    pub fn fetch_offsets_or(
        &self,
        group: &str,
        wanted: WantedOffsets<'_>,
        require_stable: bool,
        fallbacks: &FallbackOffsets,
    ) -> Result<FetchedOffsets, GroupError> {
        let found = self.find(group)?;
        let mut state = found.as_ref().map(|(_, handle)| handle.lock());
        let (offsets, image) = (state.as_ref().map(|state| &state.offsets), self.runtime.image());
        let has_others = !matches!(wanted, Some([(_, partitions)]) if partitions.len() == 1);
        let fetch = |topic: &str, partition: i32| {
            if self.awaits_restore(&image, topic)
                && offsets.is_none_or(|offsets| offsets.current(&image, topic, partition).is_none())
            {
                return Err(GroupError::UnstableOffset);
            }
            let id = image.topic_ids.get(topic).map(|id| TopicPartition::new(*id, partition));
            let stored = offsets.and_then(|it| it.get_current(&image, topic, partition));
            let may_pass = |id| {
                // Only tools ask for all offsets.
                let is_safe = wanted.is_none()
                    || (require_stable && stored.as_ref().is_some_and(|stored| reveals_fork(stored, id, &image)));
                has_others && is_safe && self.runtime.open_fork_age(id) >= FORK_WAIT_MS
            };
            if (require_stable && offsets.is_some_and(|it| it.is_unstable(topic, partition)))
                || (offsets.is_some_and(|it| it.awaits_fork(&image, topic, partition)) && !id.is_some_and(may_pass))
            {
                return Err(GroupError::UnstableOffset);
            }
            let fallback = id.and_then(|id| fallbacks.get(&id));
            match (stored, fallback) {
                (None, Some(None)) => Err(GroupError::UnstableOffset),
                (stored, Some(Some(start))) if stored.as_ref().is_none_or(|stored| stored.offset < start.0) => {
                    Ok(Some(Committed { offset: start.0, leader_epoch: -1, ..stored.unwrap_or_default() }))
                }
                (stored, _) => Ok(stored),
            }
        };
        let Some(wanted) = wanted else {
            let mut all: BTreeMap<&str, Vec<_>> = BTreeMap::new();
            for (topic, partition, _) in offsets.into_iter().flat_map(|offsets| offsets.all_current(&image)) {
                match fetch(topic, partition) {
                    Err(_) if !require_stable => return Err(GroupError::Loading),
                    outcome => all.entry(topic).or_default().push((partition, outcome)),
                }
            }
            return Ok(all.into_iter().map(|(topic, partitions)| (topic.to_string(), partitions)).collect());
        };
        let fetched: FetchedOffsets = wanted
            .iter()
            .map(|(topic, partitions)| (topic.clone(), partitions.iter().map(|p| (*p, fetch(topic, *p))).collect()))
            .collect();
        // Clients drop the whole response if one partition fails, so none of its offsets counts as fetched.
        if fetched.iter().flat_map(|(_, partitions)| partitions).any(|(_, outcome)| outcome.is_err()) {
            // Only a client that asks for stable offsets knows that error.
            return if require_stable { Ok(fetched) } else { Err(GroupError::Loading) };
        }
        for (topic, partitions) in &fetched {
            for (partition, outcome) in partitions {
                if let (Ok(Some(_)), Some(state)) = (outcome, &mut state) {
                    state.offsets.note_fetched(&image, topic, *partition);
                }
            }
        }
        Ok(fetched)
    }

    /// Tells whether a restore may still bring offsets for this topic. A consumer asks only once, and would otherwise
    /// begin where `auto.offset.reset` says.
    fn awaits_restore(&self, image: &Image, topic: &str) -> bool {
        let bucket = &image.tiers.bucket;
        let may_begin = self.runtime.settings.has_bucket && bucket.ownership.is_new();
        // A cluster with topics may never be restored, and one missing topic would hold up a consumer's others for ever.
        bucket.is_restoring() || (may_begin && !is_internal(topic) && image.topic_ids.keys().all(|it| is_internal(it)))
    }
}

/// Returns the highest offset to which a fork or a switch of sites may have set a group back.
fn set_back_end(image: &Image, id: TopicPartition) -> Option<Offset> {
    let copied_end = image.mirrors.partition(id).and_then(|mirror| mirror.seal).map(|seal| seal.end);
    image.forks(id).into_iter().filter_map(|fork| fork.offset).chain(copied_end).max()
}

/// Tells whether a consumer finds the open forks itself, when it checks this offset's epoch at the leader (KIP-320).
fn reveals_fork(stored: &Committed, id: TopicPartition, image: &Image) -> bool {
    let own_epoch_min = image.mirrors.topics.get(&id.topic).map_or(0, |mirror| mirror.epoch_floor.0);
    let is_before_forks = image.forks(id).iter().all(|it| it.offset.is_some() || stored.leader_epoch < it.epoch.0);
    stored.leader_epoch >= own_epoch_min && is_before_forks
}
