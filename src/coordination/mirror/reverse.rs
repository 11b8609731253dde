//! Makes this cluster the mirror of its former mirror. Only the records that were written there since are copied.
//!
//! A mirror whose source has lost records *rejoins* that source in the same way.

use super::common_end::CommonEnd;
use super::cutover::CutoverError;
use super::engine::Engine;
use super::source::metadata::SourceTopic;
use super::source::offsets::{OFFSET_MAX, OffsetQuery};
use super::source::origins::Origins;
use super::sync::selection::Selection;
use highwater_ids::*;
use highwater_metadata::group_partition::is_internal;
use highwater_metadata::history::Position;
use highwater_metadata::image::Image;
use highwater_metadata::image::mirrors::{Fault, LinkSettings, MirrorTopic};
use highwater_metadata::image::topics::Topic;
use highwater_metadata::mirror_change::{MirrorChange, ReversedTopic, TopicOrigin};
use highwater_platform::clock;
use std::collections::{BTreeMap, BTreeSet};

/// The one reason for leaving a topic out that needs no remedy.
pub const MIRROR_ALREADY: &str = "is a mirror of the other cluster already";
const NO_COPY: &str = "has a namesake in the other cluster that is no copy of this one";
const PROMOTED_HERE: &str = "was promoted here last. If production has moved here, send the command to the other \
    cluster. If it has stayed there, as in a drill, copy the topic again: in this cluster, save its own records, \
    delete the link and the topic, and create the link again";

#[derive(Clone, Debug, Default)]
pub struct ReversePlan {
    pub source_cluster_id: String,
    pub topics: Vec<(String, ReversedTopic)>,
    /// The other cluster's log starts.
    pub source_starts: BTreeMap<TopicPartition, Offset>,
    /// Selected topics of both clusters that cannot be reversed, with the reasons.
    pub left_out: Vec<(String, &'static str)>,
    /// Selected topics that are writable here, and that the other cluster does not show.
    pub only_here: Vec<String>,
    /// The partitions whose common ends must be read from the logs, with the ends that seals and forks suggest.
    pub presumed_ends: BTreeMap<TopicPartition, Option<Offset>>,
    /// Mirror partitions that have stopped and need a new common end, each with its `attempt` in the image.
    pub rejoining: BTreeMap<TopicPartition, u32>,
    /// Topics that are still writable here, and that the other cluster has taken over by a planned promotion.
    pub promoted: BTreeSet<TopicId>,
    /// Topics whose origin the other cluster does not know, as after a restore. Only equal records show a copy.
    without_origin: BTreeSet<TopicId>,
    are_named: bool,
}

impl Engine {
    /// Asks the other cluster how much of the named topics it had copied. Without names it takes every selected topic of
    /// this cluster that the other one has promoted. It changes nothing.
    pub async fn plan_reverse(
        &self,
        link: &str,
        settings: &LinkSettings,
        names: &[String],
        selection: &Selection,
    ) -> Result<ReversePlan, CutoverError> {
        if let Some(name) = names.iter().find(|name| !selection.has_topic(name)) {
            return Err(CutoverError::Refused(format!(
                "topic '{name}' is named, but --topics or --exclude-topics leaves it out; correct one of them"
            )));
        }
        let (source, image) = (self.probe(settings), self.context.quorum.image());
        let metadata = source.metadata(None).await?;
        if metadata.cluster_id == image.cluster_id.to_string() {
            return Err(CutoverError::Refused(
                "the source is this cluster itself; send the command to the former source".into(),
            ));
        }
        let pair = |name: &String| {
            let theirs = metadata.topics.get(name).filter(|topic| topic.error == 0 && !is_internal(name))?;
            Some((image.topic_by_name(name)?.as_ref(), theirs))
        };
        if let Some(name) = names.iter().find(|name| pair(name).is_none()) {
            return Err(CutoverError::Refused(format!("topic '{name}' must exist in both clusters")));
        }
        let is_chosen =
            |name: &&String| if names.is_empty() { selection.has_topic(name) } else { names.contains(name) };
        let pairs: Vec<(&Topic, &SourceTopic)> = metadata.topics.keys().filter(is_chosen).filter_map(pair).collect();
        let writable = Vec::from_iter(pairs.iter().map(|it| it.0).filter(|it| !image.mirrors.is_read_only(it.id)));
        let origins = source.origins(&writable, usize::MAX).await?;

        let (source_cluster_id, are_named) = (metadata.cluster_id.clone(), !names.is_empty());
        let own = image.topic_ids.iter().filter(|(name, id)| !is_internal(name) && !image.mirrors.is_read_only(**id));
        let only_here =
            own.map(|(name, _)| name).filter(|name| is_chosen(name) && pair(name).is_none()).cloned().collect();
        let mut plan = ReversePlan { source_cluster_id, only_here, are_named, ..ReversePlan::default() };
        for (ours, theirs) in pairs {
            let added = match image.mirrors.topics.get(&ours.id).filter(|mirror| !mirror.is_promoted()) {
                Some(mirror) if mirror.link.as_deref() != Some(link) => Err("is a mirror of another link"),
                Some(mirror) => plan.add_mirror(ours, mirror, theirs),
                None => plan.add_former_source(&image, ours, theirs, &origins),
            };
            plan.left_out.extend(added.err().map(|reason| (ours.name.clone(), reason)));
        }
        plan.check_selection()?;

        let (mut ids, mut asked) = (Vec::new(), Vec::new());
        for (name, topic) in &plan.topics {
            for index in (0..).take(topic.common_ends.len()) {
                ids.push(TopicPartition::new(topic.topic, index));
                asked.push((name.clone(), index));
            }
        }
        let starts = source.offsets(&metadata, &asked, OffsetQuery::Start).await;
        plan.source_starts = ids.into_iter().zip(starts.into_iter().collect::<Result<Vec<_>, _>>()?).collect();
        Ok(plan)
    }

    /// Creates the link or gives it these settings, and makes the planned topics its mirrors. A partition with records
    /// that the other cluster lacks stops, and keeps them.
    pub async fn reverse(&self, name: &str, settings: LinkSettings, plan: &ReversePlan) -> Result<(), CutoverError> {
        let existing = || self.context.quorum.image().mirrors.links.get(name).cloned();
        if existing().is_none() {
            let (settings, source_cluster_id) = (settings.clone(), plan.source_cluster_id.clone());
            let create = MirrorChange::CreateLink {
                name: name.into(),
                settings,
                source_cluster_id,
                created_ms: clock::wall_ms(),
            };
            // Another call may have been faster.
            self.change(vec![create]).await.or_else(|error| existing().map(drop).ok_or(error))?;
        }
        match existing() {
            Some(link) if link.source_cluster_id != plan.source_cluster_id => {
                return Err(CutoverError::Refused(format!("link '{name}' copies another cluster; use a new name")));
            }
            Some(link) if link.settings != settings => {
                self.change(vec![MirrorChange::AlterLink { name: name.into(), settings }]).await?;
            }
            _ => {}
        }
        match self.change(reversals(name, plan, false, |_| true)).await {
            Err(CutoverError::Refused(reason)) if plan.topics.len() > 1 => Err(CutoverError::Refused(format!(
                "{reason}. The other topics may be read-only mirrors now; repeat the command for them"
            ))),
            outcome => outcome,
        }
    }

    /// Lets the leaders cut off the records that the other cluster lacks, in rejoining partitions and in these `topics`.
    pub async fn cut_tails(&self, link: &str, plan: &ReversePlan, topics: &BTreeSet<&str>) -> Result<(), CutoverError> {
        let mut rejoins = Vec::new();
        for (_, partition, common_end) in plan.partitions() {
            let attempt = plan.rejoining.get(&partition).copied();
            rejoins.extend(attempt.map(|attempt| MirrorChange::Rejoin { partition, attempt, common_end }));
        }
        self.change(rejoins).await?;
        self.change(reversals(link, plan, true, |name| topics.contains(name))).await
    }
}

impl ReversePlan {
    /// Returns each partition with the name of its topic, and with its common end.
    pub fn partitions(&self) -> Vec<(&str, TopicPartition, Offset)> {
        let mut all = Vec::new();
        for (name, topic) in &self.topics {
            let ends = (0..).zip(&topic.common_ends);
            all.extend(ends.map(|(index, end)| (name.as_str(), TopicPartition::new(topic.topic, index), *end)));
        }
        all
    }

    /// Completes the plan with the outcomes of the comparisons for `presumed_ends`.
    pub fn take_common_ends(&mut self, found: &BTreeMap<TopicPartition, CommonEnd>) -> Result<(), CutoverError> {
        for (name, mut topic) in std::mem::take(&mut self.topics) {
            let (mut is_copy, mut is_compared) = (!self.without_origin.contains(&topic.topic), true);
            for (index, end) in (0..).zip(&mut topic.common_ends) {
                let id = TopicPartition::new(topic.topic, index);
                let Some(presumed) = self.presumed_ends.get(&id) else { continue };
                match found.get(&id) {
                    None => is_compared = false,
                    // An earlier run has stored an end that still holds.
                    Some(it) if self.rejoining.contains_key(&id) && presumed.is_some_and(|end| end <= it.offset) => {
                        self.rejoining.remove(&id);
                    }
                    Some(it) => (*end, is_copy) = (it.offset, is_copy || it.has_equal_batch),
                }
            }
            match (is_compared, is_copy) {
                (true, true) => self.topics.push((name, topic)),
                (true, false) => self.left_out.push((name, NO_COPY)),
                (false, _) => self.left_out.push((name, "has a leader that cannot compare it before its upgrade")),
            }
        }
        self.check_selection()
    }

    fn check_selection(&self) -> Result<(), CutoverError> {
        if let Some((name, reason)) = self.left_out.first().filter(|_| self.are_named || self.topics.is_empty()) {
            return Err(CutoverError::Refused(format!("topic '{name}' {reason}")));
        }
        if self.topics.is_empty() {
            let reason = "no topic of both clusters is selected; check --topics and --exclude-topics";
            return Err(CutoverError::Refused(reason.into()));
        }
        Ok(())
    }

    fn add_former_source(
        &mut self,
        image: &Image,
        ours: &Topic,
        theirs: &SourceTopic,
        origins: &Origins,
    ) -> Result<(), &'static str> {
        let first = origins.get(&(ours.name.clone(), 0)).ok_or(NO_COPY)?;
        if first.as_ref().is_some_and(|origin| origin.source_topic_id != ours.id) {
            return Err(NO_COPY);
        }
        if image.mirrors.was_promoted_after(ours.id, theirs.id, theirs.origin().source_epoch) {
            return Err(PROMOTED_HERE);
        }
        check_partitions(ours, theirs)?;
        let mut presumed = BTreeMap::new();
        for partition in (0..).take(ours.partitions.len()).map(|index| TopicPartition::new(ours.id, index)) {
            let origin = origins.get(&(ours.name.clone(), partition.partition)).and_then(Option::as_ref);
            if first.is_some() && origin.is_none_or(|origin| origin.mirrored_end.is_none()) {
                return Err("is still a mirror in the other cluster; promote or fail over there first");
            }
            let sealed = origin.and_then(|origin| origin.intact_end).filter(|(_, end)| *end < OFFSET_MAX);
            let end = sealed.and_then(|(epoch, offset)| image.intact_end(Position { partition, epoch, offset }));
            presumed.insert(partition, end);
        }
        self.add(ours, theirs.origin(), presumed.values().map(|end| end.unwrap_or_default()).collect());
        self.presumed_ends.extend(presumed);
        self.promoted.extend(first.as_ref().filter(|origin| !origin.is_failed_over).map(|_| ours.id));
        self.without_origin.extend(first.is_none().then_some(ours.id));
        Ok(())
    }

    /// Adds a topic that an earlier run has reversed, or whose source has lost records.
    fn add_mirror(&mut self, ours: &Topic, mirror: &MirrorTopic, theirs: &SourceTopic) -> Result<(), &'static str> {
        if !theirs.may_have_id(mirror.source_topic_id) {
            return Err(NO_COPY);
        }
        if !mirror.partitions.iter().any(|partition| partition.reversal.is_some() || partition.has_parted()) {
            return Err(MIRROR_ALREADY);
        }
        check_partitions(ours, theirs)?;
        for (index, partition) in (0..).zip(&mirror.partitions) {
            let stored = match partition.fault {
                Some(Fault::UncopiedTail { common_end, .. }) => Some(common_end),
                Some(Fault::Diverged { .. }) => None,
                _ => continue,
            };
            self.presumed_ends.insert(TopicPartition::new(ours.id, index), stored);
            self.rejoining.insert(TopicPartition::new(ours.id, index), partition.attempt);
        }
        let ends = mirror.partitions.iter().map(|it| it.reversal.map_or(Offset::ZERO, |it| it.common_end));
        self.add(ours, TopicOrigin { source_topic_id: mirror.source_topic_id, ..theirs.origin() }, ends.collect());
        Ok(())
    }

    fn add(&mut self, ours: &Topic, origin: TopicOrigin, common_ends: Vec<Offset>) {
        let topic = ReversedTopic { topic: ours.id, origin, common_ends, at_ms: clock::wall_ms() };
        self.topics.push((ours.name.clone(), topic));
    }
}

fn check_partitions(ours: &Topic, theirs: &SourceTopic) -> Result<(), &'static str> {
    match ours.partitions.len() > theirs.partitions.len() {
        true => Err("has fewer partitions in the other cluster; add them there first"),
        false => Ok(()),
    }
}

fn reversals(link: &str, plan: &ReversePlan, cuts_tail: bool, is_chosen: impl Fn(&str) -> bool) -> Vec<MirrorChange> {
    let chosen = plan.topics.iter().filter(|(name, _)| is_chosen(name));
    chosen.map(|(_, topic)| MirrorChange::Reverse { link: link.into(), topic: topic.clone(), cuts_tail }).collect()
}
