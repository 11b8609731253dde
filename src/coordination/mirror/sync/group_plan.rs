//! Decides which offsets one group gets here, and compares the result with the source.

use super::groups::{CopiedLog, GroupOffset, GroupProgress, OffsetCopy};
use super::selection::Selection;
use super::source_groups::{ListedGroup, SourceOffsets};
use highwater_ids::{TopicId, TopicPartition};
use highwater_metadata::image::Image;
use highwater_metadata::image::mirrors::{Link, MirrorPartition, MirrorState, MirrorTopic};
use std::collections::BTreeMap;

/// A group as the source showed it in one round.
pub(crate) struct FetchedGroup {
    pub listed: ListedGroup,
    pub found: SourceOffsets,
    /// For people, by topic: an offset in `found` that is lower than the source's.
    pub lowered: BTreeMap<String, String>,
}

/// One link in one image.
#[derive(Clone, Copy)]
pub(crate) struct LinkView<'a> {
    pub image: &'a Image,
    pub link: &'a Link,
    pub selection: &'a Selection,
}

impl<'a> LinkView<'a> {
    /// Whether a group needs its offsets in this topic before it may start here.
    pub(crate) fn counts(&self, topic: &str) -> bool {
        match self.mirror(topic) {
            Some((_, mirror)) => !mirror.is_promoted() && mirror.state != MirrorState::FailingOver,
            None => self.selection.has_topic(topic) && !self.link.removed_topics.contains(topic),
        }
    }

    /// Returns the partition of an offset that the link copies now.
    pub(crate) fn copied_partition(&self, offset: &GroupOffset) -> Option<TopicPartition> {
        let (id, _) = self.mirror(&offset.topic).filter(|(_, mirror)| mirror.is_copying() && !self.link.paused)?;
        let id = TopicPartition::new(id, offset.partition);
        self.image.mirrors.partition(id).is_some_and(|partition| !partition.has_parted()).then_some(id)
    }

    /// Lowers the offsets that may count records which the source has lost.
    pub(crate) fn lower(&self, group: &mut FetchedGroup) {
        for theirs in &mut group.found.offsets {
            let Some((topic, _)) = self.mirror(&theirs.topic) else { continue };
            let safe = self.image.before_source_losses(TopicPartition::new(topic, theirs.partition), theirs.offset);
            if safe < theirs.offset {
                group.lowered.insert(theirs.topic.clone(), theirs.lowering(safe));
                theirs.offset = safe;
            }
        }
    }

    /// Returns the time from which members here count as a move of the group.
    fn mirrored_since_ms(&self, group: &FetchedGroup) -> i64 {
        let topics = group.found.offsets.iter().filter(|offset| self.counts(&offset.topic));
        topics.filter_map(|offset| Some(self.mirror(&offset.topic)?.1.since_ms)).min().unwrap_or(i64::MAX)
    }

    /// Chooses the released offsets, capped at the high watermarks. Without a released one the group keeps its offset
    /// here, or gets the log start, because `auto.offset.reset` could make it skip records.
    pub(crate) fn plan(
        &self,
        group: &FetchedGroup,
        (released, here): (&[GroupOffset], &[GroupOffset]),
        readable: &BTreeMap<TopicPartition, CopiedLog>,
    ) -> OffsetCopy {
        let chosen = |newest: &GroupOffset| {
            let range = readable.get(&self.copied_partition(newest)?)?;
            let start = GroupOffset { offset: range.start, metadata: String::new(), ..newest.clone() };
            let safe = same_partition(released, newest).or(same_partition(here, newest));
            let safe = safe.filter(|safe| safe.offset >= range.start).unwrap_or(&start);
            let chosen = if newest.offset <= safe.offset { newest } else { safe };
            Some(GroupOffset { offset: chosen.offset.min(range.end), ..chosen.clone() })
        };
        OffsetCopy {
            group: group.listed.name.clone(),
            is_share: group.listed.is_share,
            offsets: group.found.offsets.iter().filter_map(chosen).collect(),
            mirrored_since_ms: self.mirrored_since_ms(group),
            is_repeat: false,
        }
    }

    /// Compares the offsets that are stored `here` with the source's. `awaited` names a partition that holds them back.
    pub(crate) fn compare(
        &self,
        group: &FetchedGroup,
        here: &[GroupOffset],
        has_moved: bool,
        awaited: Option<&str>,
    ) -> GroupProgress {
        let has_source_members = group.listed.has_members;
        let mut progress = GroupProgress { has_source_members, has_moved, ..GroupProgress::default() };
        progress.behind.extend(group.found.withheld_topics.iter().filter(|topic| self.counts(topic)).cloned());
        progress.topics = progress.behind.clone();
        for theirs in group.found.offsets.iter().filter(|offset| self.counts(&offset.topic)) {
            let GroupOffset { topic, partition, offset, .. } = theirs;
            progress.topics.insert(topic.clone());
            let (mirrored, ours) = (self.partition(theirs), same_partition(here, theirs).map(|ours| ours.offset));
            // A sealed partition has all of the source's records, so an offset beyond its end will never be reached.
            let reachable = mirrored.and_then(|one| one.seal).map_or(*offset, |seal| seal.end.min(*offset));
            let is_equal = ours == Some(reachable) && !mirrored.is_some_and(MirrorPartition::has_parted);
            if !is_equal {
                progress.behind.insert(topic.clone());
            }
            let place = format!("{topic}-{partition}");
            let remark = match ours {
                Some(ours) if has_moved && ours > *offset => {
                    let remark = format!(
                        "it is ahead of the source, at {ours} in {place} here and at {offset} there; after a mere \
                         trial here it would skip records"
                    );
                    progress.ahead.entry(topic.clone()).or_insert(remark);
                    continue;
                }
                _ if is_equal && reachable < *offset => {
                    format!("its offset {offset} in {place} is ahead of the source's end, so it is {reachable} here")
                }
                _ if is_equal => match group.lowered.get(topic) {
                    Some(remark) => remark.clone(),
                    None => continue,
                },
                Some(ours) if has_moved => {
                    format!("it is at {ours} in {place} here and at {offset} at the source, so it repeats records")
                }
                None if has_moved => format!("it has no offset in {place} here, and has {offset} at the source"),
                _ => match self.halt(theirs).or_else(|| awaited.map(|it| format!("its offsets wait for {it}"))) {
                    Some(remark) => remark,
                    None => continue,
                },
            };
            progress.remarks.entry(topic.clone()).or_insert(remark);
        }
        progress
    }

    /// Returns the reason why the link copies no offset for this partition now.
    fn halt(&self, offset: &GroupOffset) -> Option<String> {
        let GroupOffset { topic, partition, .. } = offset;
        match self.mirror(topic) {
            _ if self.link.paused => Some("the link is paused".into()),
            None => Some(format!("the link has no copy of topic {topic}")),
            Some((_, mirror)) if !mirror.is_copying() => Some(format!("topic {topic} is {}", mirror.state.name())),
            Some(_) => self.partition(offset)?.fault.map(|_| format!("{topic}-{partition} is stopped")),
        }
    }

    fn mirror(&self, name: &str) -> Option<(TopicId, &'a MirrorTopic)> {
        let id = *self.image.topic_ids.get(name)?;
        let mirror = self.image.mirrors.topics.get(&id)?;
        (mirror.link.as_ref() == Some(&self.link.name)).then_some((id, mirror.as_ref()))
    }

    fn partition(&self, offset: &GroupOffset) -> Option<&'a MirrorPartition> {
        self.image.mirrors.partition(TopicPartition::new(self.mirror(&offset.topic)?.0, offset.partition))
    }
}

/// Finds the offset for the partition of `wanted` in a sorted list.
pub(crate) fn same_partition<'a>(offsets: &'a [GroupOffset], wanted: &GroupOffset) -> Option<&'a GroupOffset> {
    let found = offsets.binary_search_by(|one| (&one.topic, one.partition).cmp(&(&wanted.topic, wanted.partition)));
    offsets.get(found.ok()?)
}
