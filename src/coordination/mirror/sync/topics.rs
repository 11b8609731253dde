//! Creates the topics that match a link's patterns, and keeps their partition counts and configs equal to the source's.
//!
//! Topics of Kafka before 2.8 have no ids, so the link notices a recreated one only by its records. It stores the ids
//! once the source is upgraded.

use super::configs::{self, ConfigPlan};
use super::context::SyncContext;
use super::error::SyncError;
use super::retention;
use super::selection::Selection;
use crate::source::client::Source;
use crate::source::metadata::SourceTopic;
use highwater_metadata::command::{ConfigChange, ConfigResource, MetadataError};
use highwater_metadata::image::Image;
use highwater_metadata::image::mirrors::Link;
use highwater_metadata::intent::{Intent, IntentError, PartitionsIntent, TopicIntent};
use std::collections::BTreeMap;

/// The reason for each topic that could not be created or brought up to date.
pub(crate) type TopicProblems = BTreeMap<String, String>;

/// The outcome of a round.
#[derive(Debug, Default)]
pub struct MetadataCopy {
    pub problems: TopicProblems,
    /// For people: things that the link does not copy, and that hold up no promotion.
    pub left_behind: Vec<String>,
    /// For people: says that both clusters mirror each other. A promotion ends that.
    pub(crate) mutual: Option<String>,
    /// The copied topics whose deletions are on hold at the source.
    pub held: Vec<String>,
}

/// The topic of this cluster that has the name of one at the source.
enum Namesake {
    None,
    /// The link copies into it.
    Copy {
        partitions: usize,
    },
    /// It is paused, stopped or promoted, or was taken out of the link.
    LeftAlone,
    Foreign,
}

/// Makes one round. The configs of existing copies are compared only `with_configs`, because they are many.
pub(crate) async fn copy(
    context: &SyncContext,
    source: &Source,
    link: &Link,
    selection: &Selection,
    with_configs: bool,
) -> Result<MetadataCopy, SyncError> {
    let metadata = source.metadata(None).await?;
    let image = context.quorum.image();
    let mut problems = TopicProblems::new();
    let (mut new, mut grown, mut described) = (Vec::new(), Vec::new(), Vec::new());
    let mut overlooked = Vec::new();
    for (name, topic) in metadata.topics.iter().filter(|(_, topic)| !topic.is_internal) {
        let is_selected = selection.has_topic(name);
        match namesake(&image, link, name, topic) {
            Namesake::None if selection.overlooks_topic(name) => overlooked.push(name),
            Namesake::None if is_selected && (topic.error != 0 || topic.partitions.is_empty()) => {
                let refusal = SyncError::Refused { action: "describe its partitions", code: topic.error };
                problems.insert(name.clone(), refusal.to_string());
            }
            Namesake::None if is_selected => {
                new.push((name, topic));
                described.push(name.clone());
            }
            Namesake::Copy { partitions } => {
                if partitions < topic.partitions.len() {
                    grown.push(PartitionsIntent { topic: name.clone(), count: count(topic), assignments: None });
                }
                described.extend(with_configs.then(|| name.clone()));
            }
            Namesake::Foreign if is_selected => {
                let problem = "this cluster has another topic of that name, whose records the source may lack; exclude \
                               it, or save its records and delete it here. A former source uses `highwater mirror \
                               reverse`";
                problems.insert(name.clone(), problem.into());
            }
            _ => {}
        }
    }

    let defaults = configs::defaults(&image, &context.config, selection.copies_schemas);
    let mut plans = BTreeMap::new();
    for (name, configs) in configs::describe(source, &described).await? {
        match configs.and_then(|configs| configs::within_level(&image, &name, configs::plan(&configs, &defaults))) {
            Ok(plan) => drop(plans.insert(name, plan)),
            Err(error) => drop(problems.insert(name, error.to_string())),
        }
    }
    // A topic waits for its configs. Without them a compacted topic would get the default retention.
    let mut topics = Vec::new();
    for (name, topic) in new {
        let Some(mut plan) = plans.remove(name) else { continue };
        if metadata.holds(name) {
            retention::keep_everything(&mut plan);
        }
        topics.push((intent(name, topic, selection, plan), topic.origin()));
    }
    let names = topics.iter().map(|(topic, _)| topic.name.clone()).collect();
    submit(context, names, Intent::CreateMirrorTopics { link: link.name.clone(), topics }, &mut problems).await?;

    let names = grown.iter().map(|grown| grown.topic.clone()).collect();
    submit(context, names, Intent::GrowMirrorTopics { topics: grown }, &mut problems).await?;

    problems.extend(retention::hold_back(context, source, &metadata, &mut plans, &defaults).await?);
    // A topic may have been promoted without this node's knowledge, and its configs are then the operator's.
    if plans.iter().any(|(name, plan)| !configs::changes(&image, name, plan).is_empty()) {
        context.catch_up().await?;
    }
    let (image, mut names, mut changes) = (context.quorum.image(), Vec::new(), Vec::new());
    for (name, plan) in plans {
        let set = configs::changes(&image, &name, &plan);
        let here = metadata.topics.get(&name).map(|topic| namesake(&image, link, &name, topic));
        if !set.is_empty() && matches!(here, Some(Namesake::Copy { .. })) {
            changes.push(ConfigChange { resource: ConfigResource::Topic(name.clone()), set });
            names.push(name);
        }
    }
    submit(context, names, Intent::SetConfigs { changes, validate_only: false }, &mut problems).await?;
    let left_behind = overlooked.first().map(|first| {
        format!(
            "topics that begin with __ match and are not copied ({first}, and {} more), because an earlier release \
             created the link; `highwater mirror create --replace` includes them, unless you exclude them",
            overlooked.len() - 1
        )
    });
    let loops = source.mirrors_of_ours(&image, &metadata, &described).await;
    let mutual = loops.first().and_then(|id| image.topic(*id)).map(|first| {
        format!(
            "this cluster and its source mirror each other, directly or around a ring of sites, so neither takes \
             writes ({}, and {} more); a recovery may have undone a promotion. Check that no site is promoted yet, and \
             run `highwater mirror promote` at the one that is to take the writes",
            first.name,
            loops.len() - 1
        )
    });
    let held = described.into_iter().filter(|name| metadata.holds(name)).collect();
    Ok(MetadataCopy { problems, left_behind: Vec::from_iter(left_behind), mutual, held })
}

pub(crate) fn intent(name: &str, topic: &SourceTopic, selection: &Selection, plan: ConfigPlan) -> TopicIntent {
    TopicIntent {
        name: name.into(),
        partitions: count(topic),
        replication_factor: selection.replication_factor,
        assignments: None,
        configs: plan.values,
    }
}

fn count(topic: &SourceTopic) -> i32 {
    i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX)
}

fn namesake(image: &Image, link: &Link, name: &str, original: &SourceTopic) -> Namesake {
    if link.removed_topics.contains(name) {
        return Namesake::LeftAlone;
    }
    let Some(topic) = image.topic_by_name(name) else { return Namesake::None };
    match image.mirrors.topics.get(&topic.id).filter(|copy| copy.link.as_ref() == Some(&link.name)) {
        Some(copy) if copy.is_copying() && original.may_have_id(copy.source_topic_id) => {
            Namesake::Copy { partitions: topic.partitions.len() }
        }
        Some(_) => Namesake::LeftAlone,
        None => Namesake::Foreign,
    }
}

/// Submits an intent with one item for each of the topics, and notes the refusals.
async fn submit(
    context: &SyncContext,
    topics: Vec<String>,
    intent: Intent,
    problems: &mut TopicProblems,
) -> Result<(), SyncError> {
    if topics.is_empty() {
        return Ok(());
    }
    for (topic, result) in topics.into_iter().zip(context.submit(intent).await?) {
        match result {
            // Another node was faster. The next round finds out if the topic is not the link's.
            Ok(()) | Err(IntentError::Metadata(MetadataError::TopicExists(_))) => {}
            Err(error) => drop(problems.insert(topic, error.to_string())),
        }
    }
    Ok(())
}
