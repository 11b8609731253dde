//! Copies the offsets of the groups that this broker coordinates, and compares them with the source's.
//!
//! A paused link or topic gets no offsets. The rounds go on, so that the states of groups stay true, and so that
//! the offsets which were copied before do not expire.

use super::context::SyncContext;
use super::error::SyncError;
use super::group_plan::{FetchedGroup, LinkView, same_partition};
use super::groups::{CopiedLog, GroupProgress, GroupState};
use super::held_offsets::{HeldOffsets, OffsetsByGroup};
use super::selection::Selection;
use super::source_groups::{self, ListedGroup};
use crate::source::client::Source;
use futures::future::join_all;
use highwater_ids::{BrokerId, TopicPartition};
use highwater_metadata::image::mirrors::{Link, StopReason};
use highwater_platform::clock;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::{Duration, Instant};

const WRITES_AT_ONCE: usize = 64;
/// The time between two searches for old offsets. The shortest retention of offsets is a minute.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(15);
/// No broker of the source lists a group for a moment while its coordinator changes. For this long it counts as behind.
const UNLISTED_WAIT: Duration = Duration::from_secs(3);
/// Offsets that are held back for longer are a problem of the link.
const HELD_PATIENCE: Duration = Duration::from_secs(60);
/// Coordinators store new marks of lost progress once a second.
const MARKS_WAIT: Duration = Duration::from_secs(3);
const MARKS_PAUSE: Duration = Duration::from_millis(100);

/// The groups of one link as of its last round. Bound: the groups of the source that this broker coordinates.
#[derive(Debug, Default)]
pub(crate) struct OffsetCopier {
    groups: BTreeMap<String, KnownGroup>,
    held: HeldOffsets,
    renewed_at: Option<Instant>,
}

#[derive(Debug)]
struct KnownGroup {
    progress: GroupProgress,
    /// A hash of the offsets that were stored last.
    stored: Option<u64>,
    listed_at: Instant,
}

impl OffsetCopier {
    pub(crate) fn progress(&self) -> BTreeMap<String, GroupProgress> {
        self.groups.iter().map(|(name, group)| (name.clone(), group.progress.clone())).collect()
    }

    /// Tells the operator about offsets that have been held back for long.
    pub(crate) fn held_problem(&self) -> Option<String> {
        let (partition, _) = self.held.obstacle().filter(|(_, waited)| *waited > HELD_PATIENCE)?;
        Some(format!(
            "newer ones wait until the transactions or dead letters in {partition} are complete and copied, so a \
             failover now would repeat more work"
        ))
    }

    /// Copies all offsets that it can get, and then returns the first failure. The last round before a promotion names
    /// its `sealed_topics`. It accepts no offset that an open transaction may change.
    pub(crate) async fn round(
        &mut self,
        context: &SyncContext,
        source: &Source,
        link: &Link,
        selection: &Selection,
        sealed_topics: Option<&[String]>,
    ) -> Result<(), SyncError> {
        let is_over = context.quorum.image().mirrors.topics_of(&link.name).all(|(_, topic)| topic.is_promoted());
        if !selection.copies_groups() || is_over {
            *self = OffsetCopier::default();
            return Ok(());
        }
        context.groups.prepare().await;
        let began = clock::now();
        let outcome = self.copy(context, source, link, selection, sealed_topics).await;
        let is_complete = outcome.is_ok();
        self.groups.retain(|name, group| {
            if group.listed_at < began {
                group.progress.mark_unchecked();
            }
            let is_gone = is_complete && began.saturating_duration_since(group.listed_at) > UNLISTED_WAIT;
            !is_gone && context.groups.is_coordinated_here(name)
        });
        self.held.released.retain(|name, _| self.groups.contains_key(name));
        if sealed_topics.is_none() && self.renewed_at.is_none_or(|at| clock::now() >= at + RENEWAL_INTERVAL) {
            self.renewed_at = Some(clock::now());
            return outcome.and(self.renew(context, link, selection, is_complete).await);
        }
        outcome
    }

    /// Renews the offsets that the round could not store again. Only those that the source was seen to lack may expire.
    async fn renew(
        &self,
        context: &SyncContext,
        link: &Link,
        selection: &Selection,
        is_complete: bool,
    ) -> Result<(), SyncError> {
        let (image, mut are_halted) = (context.quorum.image(), BTreeMap::new());
        for (id, mirror) in image.mirrors.topics_of(&link.name).filter(|(_, mirror)| !mirror.is_promoted()) {
            let Some(topic) = image.topic(id) else { continue };
            are_halted
                .insert(topic.name.clone(), !is_complete || link.paused || mirror.obstacle(&topic.name).is_some());
        }
        let is_chosen = |group: &str, topic: &str| {
            let is_at_source = || self.groups.get(group).is_some_and(|known| known.progress.topics.contains(topic));
            are_halted.get(topic).is_some_and(|is_halted| is_at_source() || (*is_halted && selection.has_group(group)))
        };
        let renewed = context.groups.renew(&is_chosen).await;
        renewed.map_err(|reason| SyncError::Local(format!("cannot keep the copied offsets from expiring: {reason}")))
    }

    async fn copy(
        &mut self,
        context: &SyncContext,
        source: &Source,
        link: &Link,
        selection: &Selection,
        sealed_topics: Option<&[String]>,
    ) -> Result<(), SyncError> {
        let is_final = sealed_topics.is_some();
        let metadata = source.metadata(if is_final { None } else { Some(&[]) }).await?;
        if is_final {
            source_groups::confirm_coordinators(source, &metadata).await?;
        }
        let is_wanted = |name: &str| selection.has_group(name) && context.groups.is_coordinated_here(name);
        let asked =
            Vec::from_iter(metadata.brokers.keys().map(|broker| self.fetch(source, *broker, &is_wanted, is_final)));
        let (mut fetched, mut failure) = (Vec::new(), None);
        for result in join_all(asked).await.into_iter().flat_map(|all| all.unwrap_or_else(|error| vec![Err(error)])) {
            match result {
                Ok(group) => fetched.push(group),
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        if let Some(topics) = sealed_topics {
            source_groups::confirm_coordinators(source, &metadata).await?;
            let (after, image) = (source.metadata(Some(topics)).await?, context.quorum.image());
            if let Some(name) = topics.iter().find(|name| after.has_replaced(&image, name)) {
                return Err(SyncError::Local(format!("topic {name}: {}", StopReason::TopicReplaced)));
            }
        }

        if !link.paused {
            failure = failure.or(copy_marks(context, &fetched, is_final).await.err());
        }

        let image = context.quorum.image();
        let view = LinkView { image: &image, link, selection };
        let newest = counted_offsets(view, &fetched);
        let partitions = BTreeSet::from_iter(newest.values().flatten().filter_map(|it| view.copied_partition(it)));
        match sealed_topics {
            Some(topics) => self.held.release_topics(newest, topics),
            None if link.paused => self.held = HeldOffsets::default(),
            None => failure = failure.or(self.held.advance(context, source, (link, selection), newest).await.err()),
        }
        let readable = context.groups.readable(Vec::from_iter(partitions)).await;
        if !readable.is_empty() {
            // After a failover the high watermark also counts new records, which the source's offsets must not skip.
            context.catch_up().await?;
        }
        let image = context.quorum.image();
        let Some(link) = image.mirrors.links.get(&link.name) else { return Ok(()) };
        let view = LinkView { image: &image, link, selection };
        fetched.iter_mut().for_each(|group| view.lower(group));
        for groups in fetched.chunks(WRITES_AT_ONCE) {
            let writes = Vec::from_iter(groups.iter().map(|group| self.store(context, view, group, &readable)));
            for (group, result) in groups.iter().zip(join_all(writes).await) {
                let name = &group.listed.name;
                let known = result.unwrap_or_else(|reason| {
                    let error = SyncError::Local(format!("cannot store the offsets of group {name}: {reason}"));
                    failure.get_or_insert(error);
                    // The write may still take effect, so the next one must not count as a repeat.
                    KnownGroup {
                        progress: view.compare(group, &[], false, None),
                        stored: None,
                        listed_at: clock::now(),
                    }
                });
                match known.progress.topics.is_empty() {
                    true => self.groups.remove(name),
                    false => self.groups.insert(name.clone(), known),
                };
            }
        }
        failure.map_or(Ok(()), Err)
    }

    /// Reads the groups of one broker. It lists them first, so the offsets of a group without members are its last.
    async fn fetch(
        &self,
        source: &Source,
        broker: BrokerId,
        is_wanted: &(impl Fn(&str) -> bool + Sync),
        is_final: bool,
    ) -> Result<Vec<Result<FetchedGroup, SyncError>>, SyncError> {
        let mut listed = source_groups::list(source, broker).await?;
        listed.retain(|group| is_wanted(&group.name));
        // Stable offsets cost a Highwater source a write, so ask for them only until a stopped group is copied.
        let needs_stable = |group: &ListedGroup| {
            let state = self.groups.get(&group.name).and_then(|known| known.progress.state(|_| true));
            is_final || (!group.has_members && matches!(state, Some(GroupState::Active | GroupState::Behind)))
        };
        let (stable, others): (Vec<ListedGroup>, Vec<ListedGroup>) = listed.into_iter().partition(needs_stable);
        let mut fetched = Vec::new();
        for (groups, is_stable) in [(others, false), (stable, true)] {
            let found = source_groups::positions(source, broker, &groups, is_stable).await?;
            let both = groups.into_iter().zip(found);
            fetched.extend(both.map(|(listed, found)| Ok(FetchedGroup { listed, found: found?, lowered: [].into() })));
        }
        Ok(fetched)
    }

    /// Stores the offsets of one group, and reads them back.
    async fn store(
        &self,
        context: &SyncContext,
        view: LinkView<'_>,
        group: &FetchedGroup,
        readable: &BTreeMap<TopicPartition, CopiedLog>,
    ) -> Result<KnownGroup, String> {
        let ListedGroup { name, is_share, .. } = &group.listed;
        let (known, mut here) = (self.groups.get(name), context.groups.offsets(name, *is_share)?);
        let released = self.held.released.get(name).map_or(&[][..], Vec::as_slice);
        let mut copy = view.plan(group, (released, &here), readable);
        let mut stored = known.and_then(|known| known.stored);
        let has_moved = if copy.offsets.is_empty() {
            let has_run = view.image.groups.groups.get(name).is_some_and(|it| it.has_run_since(copy.mirrored_since_ms));
            has_run || (!here.is_empty() && known.is_some_and(|known| known.progress.has_moved))
        } else {
            let mut hasher = DefaultHasher::new();
            copy.offsets.hash(&mut hasher);
            let (hash, planned) = (hasher.finish(), copy.offsets.clone());
            copy.is_repeat = stored == Some(hash);
            let is_stored = context.groups.store(copy).await?;
            stored = if is_stored { Some(hash) } else { stored };
            here = context.groups.offsets(name, *is_share)?;
            // Another offset than the planned one is a client's or an operator's.
            !is_stored || planned.iter().any(|one| same_partition(&here, one).is_some_and(|it| it.offset != one.offset))
        };
        let awaited = self.held.obstacle().map(|(partition, _)| partition);
        let progress = view.compare(group, &here, has_moved, awaited.as_deref());
        Ok(KnownGroup { progress, stored, listed_at: clock::now() })
    }
}

/// Marks the groups that have lost progress at the source. The last round before a promotion waits for the marks.
async fn copy_marks(context: &SyncContext, groups: &[FetchedGroup], is_final: bool) -> Result<(), SyncError> {
    let mut pending = Vec::from_iter(groups.iter().map(|group| &group.listed).filter(|it| it.resumed_ms.is_some()));
    let deadline = clock::now() + MARKS_WAIT;
    loop {
        let (mut left, mut failure) = (Vec::new(), None);
        for group in pending {
            // Every group counts as resumed here. Only a consumer at the source could end the doctor's finding.
            let now_ms = clock::wall_ms();
            let resumed_ms = group.resumed_ms.filter(|ms| (1..now_ms).contains(ms)).unwrap_or(now_ms);
            match context.groups.mark_lost(&group.name, group.is_share, resumed_ms).await {
                Ok(true) => {}
                Ok(false) if clock::now() < deadline || !is_final => left.push(group),
                Ok(false) => failure = Some((group, "the controller has not stored it yet".to_string())),
                Err(reason) => failure = Some((group, reason)),
            }
        }
        if let Some((ListedGroup { name, .. }, reason)) = failure {
            return Err(SyncError::Local(format!("cannot note that group {name} has lost progress: {reason}")));
        }
        if left.is_empty() || !is_final {
            return Ok(());
        }
        pending = left;
        tokio::time::sleep(MARKS_PAUSE).await;
    }
}

/// Leaves out the offsets in topics that are not the link's, and the groups that have no others.
fn counted_offsets(view: LinkView<'_>, groups: &[FetchedGroup]) -> OffsetsByGroup {
    let counted = groups.iter().map(|group| {
        let offsets = group.found.offsets.iter().filter(|offset| view.counts(&offset.topic));
        (group.listed.name.clone(), Vec::from_iter(offsets.cloned()))
    });
    counted.filter(|(_, offsets)| !offsets.is_empty()).collect()
}
