//! Makes this cluster the mirror of its former mirror. Only the records that were written there since are copied.

use super::cutover::CutoverError;
use super::engine::Engine;
use super::source::client::{Source, Target};
use super::source::error::SourceError;
use super::source::metadata::SourceTopic;
use super::source::offsets::{OFFSET_MAX, OffsetQuery};
use super::sync::selection::Selection;
use highwater_client::messages::topic_name;
use highwater_ids::*;
use highwater_metadata::group_partition::is_internal;
use highwater_metadata::image::Image;
use highwater_metadata::image::mirrors::LinkSettings;
use highwater_metadata::image::topics::Topic;
use highwater_metadata::mirror_change::{MirrorChange, ReversedTopic};
use highwater_platform::clock;
use highwater_wire::mirror_origin::MirrorOrigin;
use kafka_protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use kafka_protocol::messages::{self, OffsetForLeaderEpochRequest};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug)]
pub struct ReversePlan {
    pub source_cluster_id: String,
    pub topics: Vec<(String, ReversedTopic)>,
    /// The other cluster's log starts.
    pub source_starts: BTreeMap<TopicPartition, Offset>,
    /// Selected topics of both clusters that cannot be reversed, with the reasons.
    pub left_out: Vec<(String, &'static str)>,
}

type Origins = BTreeMap<(String, i32), MirrorOrigin>;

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
        let origins = origins(&source, &pairs).await?;

        let (mut topics, mut left_out) = (Vec::new(), Vec::new());
        for (ours, theirs) in pairs {
            match reversed(&image, link, ours, theirs, &origins) {
                Ok(topic) => topics.push((ours.name.clone(), topic)),
                Err(reason) => left_out.push((ours.name.clone(), reason)),
            }
        }
        if let Some((name, reason)) = left_out.first().filter(|_| !names.is_empty() || topics.is_empty()) {
            return Err(CutoverError::Refused(format!("topic '{name}' {reason}")));
        }
        if topics.is_empty() {
            let reason = "no topic of both clusters is selected; check --topics and --exclude-topics";
            return Err(CutoverError::Refused(reason.into()));
        }

        let (mut ids, mut asked) = (Vec::new(), Vec::new());
        for (name, topic) in &topics {
            for index in (0..).take(topic.common_ends.len()) {
                ids.push(TopicPartition::new(topic.topic, index));
                asked.push((name.clone(), index));
            }
        }
        let starts = source.offsets(&metadata, &asked, OffsetQuery::Start).await;
        let source_starts = ids.into_iter().zip(starts.into_iter().collect::<Result<Vec<_>, _>>()?).collect();
        Ok(ReversePlan { source_cluster_id: metadata.cluster_id.clone(), topics, source_starts, left_out })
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

    /// Lets the leaders of these reversed topics cut off the records that the other cluster lacks.
    pub async fn cut_tails(&self, link: &str, plan: &ReversePlan, topics: &BTreeSet<&str>) -> Result<(), CutoverError> {
        self.change(reversals(link, plan, true, |name| topics.contains(name))).await
    }
}

fn reversals(link: &str, plan: &ReversePlan, cuts_tail: bool, is_chosen: impl Fn(&str) -> bool) -> Vec<MirrorChange> {
    let chosen = plan.topics.iter().filter(|(name, _)| is_chosen(name));
    chosen.map(|(_, topic)| MirrorChange::Reverse { link: link.into(), topic: topic.clone(), cuts_tail }).collect()
}

async fn origins(source: &Source, pairs: &[(&Topic, &SourceTopic)]) -> Result<Origins, SourceError> {
    let mut request = OffsetForLeaderEpochRequest::default().with_replica_id(messages::BrokerId(-1));
    for (ours, _) in pairs {
        let mut topic = OffsetForLeaderTopic::default().with_topic(topic_name(&ours.name));
        for number in (0..).take(ours.partitions.len()) {
            let mut partition = OffsetForLeaderPartition::default().with_partition(number);
            MirrorOrigin::ask(&mut partition);
            topic.partitions.push(partition);
        }
        request.topics.push(topic);
    }
    let mut origins = Origins::new();
    for topic in source.call(Target::Any, 4..=4, &request).await?.topics {
        for partition in &topic.partitions {
            origins
                .extend(MirrorOrigin::of(partition).map(|it| ((topic.topic.0.to_string(), partition.partition), it)));
        }
    }
    Ok(origins)
}

fn reversed(
    image: &Image,
    link: &str,
    ours: &Topic,
    theirs: &SourceTopic,
    origins: &Origins,
) -> Result<ReversedTopic, &'static str> {
    if origins.get(&(ours.name.clone(), 0)).is_none_or(|origin| origin.source_topic_id != ours.id) {
        return Err("has a namesake in the other cluster that is no copy of this one");
    }
    if image.mirrors.topics.get(&ours.id).is_some_and(|it| !it.is_promoted() && it.link.as_deref() != Some(link)) {
        return Err("is a mirror of another link");
    }
    let origin = theirs.origin();
    if image.mirrors.was_promoted_after(ours.id, theirs.id, origin.source_epoch) {
        return Err("was promoted here last; send the command to the other cluster");
    }
    if ours.partitions.len() > theirs.partitions.len() {
        return Err("has fewer partitions in the other cluster; add them there first");
    }
    let end = |number| origins.get(&(ours.name.clone(), number))?.mirrored_end.filter(|end| *end < OFFSET_MAX);
    let common_ends = (0..).take(ours.partitions.len()).map(end).collect::<Option<Vec<Offset>>>();
    let common_ends = common_ends.ok_or("is still a mirror in the other cluster; promote or fail over there first")?;
    Ok(ReversedTopic { topic: ours.id, origin, common_ends, at_ms: clock::wall_ms() })
}
