//! Describes links: their states come from the image, and their progress from the brokers that do the copying.

use super::links::{self, Links};
use super::{settings, time_left};
use crate::context::nodes::{BRIEF_WAIT, CallTerms};
use highwater_ids::{TopicId, TopicPartition};
use highwater_metadata::image::Image;
use highwater_metadata::image::mirrors::{Link, MirrorState, MirrorTopic};
use highwater_mirror::sync::groups::{GroupProgress, GroupState};
use highwater_proto::admin::{
    self as proto, DescribeMirrorsRequest, DescribeMirrorsResponse, MirrorGroup, MirrorGroupState, MirrorLag,
    MirrorLink, MirrorPartition,
};
use highwater_proto::rpc;
use std::collections::{BTreeMap, BTreeSet};
use tonic::Status;

const NODE_CALL: CallTerms = CallTerms::wait(BRIEF_WAIT.saturating_mul(3));

/// The progress of partitions by link, topic and number, as their leaders report it.
type Reported<'a> = BTreeMap<(&'a str, &'a str, i32), &'a MirrorPartition>;

pub(crate) async fn of_cluster(
    links: &Links,
    request: DescribeMirrorsRequest,
) -> Result<DescribeMirrorsResponse, Status> {
    let image = links.image();
    let described = match request.name.as_str() {
        "" => Vec::from_iter(image.mirrors.links.values().cloned()),
        name => vec![links::find(&image, name)?],
    };
    let brokers = image.brokers.keys().copied().filter(|broker| !described.is_empty() && image.is_alive(*broker));
    let requests = brokers.map(|broker| (broker, request.clone()));
    let here = |_| async { Ok(of_node(links, &request)) };
    let reports = links.parts.nodes.ask_all(requests, rpc::mirrors::DESCRIBE_NODE, NODE_CALL, here).await;
    let silent_nodes = reports.iter().filter(|(_, report)| report.is_err()).map(|(id, _)| id.0).collect();
    let reports = Vec::from_iter(reports.iter().flat_map(|(_, report)| report).flat_map(|report| &report.links));
    let mut reported = Reported::new();
    for (link, topic) in reports.iter().flat_map(|link| link.topics.iter().map(move |topic| (link, topic))) {
        for partition in &topic.partitions {
            let leader = image.partition_by_name(&topic.name, partition.partition).and_then(|it| it.leader);
            if leader.map(|leader| leader.0) == partition.leader {
                reported.insert((&link.name, &topic.name, partition.partition), partition);
            }
        }
    }
    let merged = described.iter().map(|link| merge(&image, link, &request, &reports, &reported));
    Ok(DescribeMirrorsResponse { links: merged.collect::<Result<_, _>>()?, silent_nodes })
}

/// Returns the partitions that this node leads, the groups that it coordinates, and its problems.
pub(crate) fn of_node(links: &Links, request: &DescribeMirrorsRequest) -> DescribeMirrorsResponse {
    let (copier, image) = (&links.copier, links.image());
    let progress = copier.engine.progress();
    let names = image.mirrors.links.keys().filter(|name| request.name.is_empty() || request.name == **name);
    let described = names.map(|name| {
        let mut by_topic: BTreeMap<&str, Vec<MirrorPartition>> = BTreeMap::new();
        for one in progress.iter().filter(|one| one.link == *name) {
            let signed = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
            let pace = copier.pace(one.id);
            let lag = MirrorLag {
                records: one.lag_records.map(signed),
                ms: one.lag_ms.map(signed),
                time_left_ms: None,
                copied_per_second: one.records_per_second,
                written_per_second: pace.written,
            };
            by_topic.entry(&one.topic).or_default().push(MirrorPartition {
                partition: one.id.partition,
                leader: Some(links.parts.me().0),
                end: Some(one.high_watermark.0),
                source_end: one.source_end.map(|end| end.0),
                lag: Some(lag),
                average_per_second: pace.copied,
                record_bytes: one.copied_bytes as f64 / one.copied_records.max(1) as f64,
                problem: one.error.clone().unwrap_or_default(),
            });
        }
        let topic =
            |(name, partitions): (&str, _)| proto::MirrorTopic { name: name.into(), partitions, ..<_>::default() };
        MirrorLink {
            name: name.clone(),
            topics: by_topic.into_iter().map(topic).collect(),
            groups: groups(&copier.groups(name), &request.topics),
            problems: copier.problems(name, &progress),
            ..MirrorLink::default()
        }
    });
    DescribeMirrorsResponse { links: described.collect(), silent_nodes: Vec::new() }
}

/// Returns the groups that have offsets in these topics, or in any if there are no names.
pub(crate) fn groups(all: &BTreeMap<String, GroupProgress>, topics: &[String]) -> Vec<MirrorGroup> {
    let topics = BTreeSet::from_iter(topics);
    let groups = all.iter().filter_map(|(name, progress)| {
        let counts = |topic: &String| topics.is_empty() || topics.contains(topic);
        let state = match progress.state(counts)? {
            GroupState::Active => MirrorGroupState::Active,
            GroupState::Behind => MirrorGroupState::Behind,
            GroupState::Copied => MirrorGroupState::Copied,
            GroupState::Moved => MirrorGroupState::Moved,
        };
        let is_ahead = progress.ahead.keys().any(counts);
        Some(MirrorGroup { name: name.clone(), state: state.into(), remark: progress.remark(counts), is_ahead })
    });
    groups.collect()
}

fn merge(
    image: &Image,
    link: &Link,
    request: &DescribeMirrorsRequest,
    reports: &[&MirrorLink],
    reported: &Reported<'_>,
) -> Result<MirrorLink, Status> {
    let topics = links::topics(image, &link.name, &request.topics)?;
    let topics = topics.iter().map(|(name, (id, topic))| describe_topic(image, link, (name, *id), topic, reported));
    let mut topics = Vec::from_iter(topics);
    let lag = add_time_left(image, link, &mut topics, reported);
    topics.iter_mut().filter(|_| !request.with_partitions).for_each(|topic| topic.partitions = Vec::new());
    let reports = Vec::from_iter(reports.iter().filter(|report| report.name == link.name));
    let groups = reports.iter().flat_map(|report| &report.groups).map(|group| (&group.name, group.clone()));
    Ok(MirrorLink {
        name: link.name.clone(),
        settings: Some(settings::encode(&link.settings)),
        source_cluster_id: link.source_cluster_id.clone(),
        paused: link.paused,
        lag: Some(lag),
        topics,
        groups: BTreeMap::from_iter(groups).into_values().collect(),
        problems: Vec::from_iter(BTreeSet::from_iter(reports.iter().flat_map(|report| report.problems.clone()))),
    })
}

fn describe_topic(
    image: &Image,
    link: &Link,
    (name, id): (&str, TopicId),
    topic: &MirrorTopic,
    reported: &Reported<'_>,
) -> proto::MirrorTopic {
    let partitions = (0..).zip(&topic.partitions).map(|(index, stored)| {
        let leader = image.partition(TopicPartition::new(id, index)).and_then(|it| it.leader).map(|leader| leader.0);
        let mut partition = match reported.get(&(link.name.as_str(), name, index)) {
            Some(reported) => (*reported).clone(),
            None => MirrorPartition { partition: index, leader, ..MirrorPartition::default() },
        };
        // The leader may know more about a fault.
        if let Some(fault) = stored.fault.map(|it| it.to_string()).filter(|it| !partition.problem.starts_with(it)) {
            partition.problem = fault;
        }
        if let Some(seal) = stored.seal.filter(|_| stored.is_writable) {
            (partition.end, partition.lag) = (Some(seal.end.0), None);
        }
        partition
    });
    let partitions = Vec::from_iter(partitions);
    let state = match topic.state {
        MirrorState::Mirroring => proto::MirrorState::Mirroring,
        MirrorState::Paused => proto::MirrorState::Paused,
        MirrorState::Promoting => proto::MirrorState::Promoting,
        MirrorState::FailingOver => proto::MirrorState::FailingOver,
        MirrorState::Promoted { .. } => proto::MirrorState::Promoted,
        MirrorState::Stopped(_) => proto::MirrorState::Stopped,
    };
    proto::MirrorTopic {
        name: name.into(),
        state: state.into(),
        reason: topic.trouble(name).unwrap_or_default(),
        lag: Some(total(&Vec::from_iter(partitions.iter().map(|partition| partition.lag.unwrap_or_default())))),
        partition_count: u32::try_from(partitions.len()).unwrap_or(u32::MAX),
        partitions,
    }
}

/// Gives topics and partitions their time left. Returns the lag of all topics that are not promoted.
fn add_time_left(image: &Image, link: &Link, topics: &mut [proto::MirrorTopic], reported: &Reported<'_>) -> MirrorLag {
    let is_copied = |topic: &str, index: i32| {
        let Some(id) = image.topic_ids.get(topic) else { return false };
        image.mirrors.topics.get(id).is_some_and(|topic| topic.is_copying())
            && image.mirrors.partition(TopicPartition::new(*id, index)).is_some_and(|it| it.fault.is_none())
    };
    let copied = reported.iter().filter(|((name, topic, index), _)| *name == link.name && is_copied(topic, *index));
    let whole_ms = time_left::estimate(&Vec::from_iter(copied.map(|(_, partition)| *partition)));
    let mut lags = Vec::new();
    for topic in topics.iter_mut().filter(|topic| topic.state() != proto::MirrorState::Promoted) {
        for partition in &mut topic.partitions {
            let time_left_ms = match partition.lag.and_then(|lag| lag.records) {
                Some(0) => Some(0),
                Some(_) if is_copied(&topic.name, partition.partition) => time_left::of_part(&[&*partition], whole_ms),
                _ => None,
            };
            partition.lag = partition.lag.map(|lag| MirrorLag { time_left_ms, ..lag });
        }
        let sum = total(&Vec::from_iter(topic.partitions.iter().map(|partition| partition.lag.unwrap_or_default())));
        let time_left_ms = sum.time_left_ms.and(time_left::of_part(&Vec::from_iter(&topic.partitions), whole_ms));
        topic.lag = Some(MirrorLag { time_left_ms, ..sum });
        lags.extend(topic.lag);
    }
    if lags.is_empty() { MirrorLag::default() } else { total(&lags) }
}

/// Adds up lags. A figure is unknown if it is unknown for any part.
fn total(lags: &[MirrorLag]) -> MirrorLag {
    MirrorLag {
        records: lags.iter().try_fold(0i64, |sum, lag| Some(sum.saturating_add(lag.records?))),
        ms: lags.iter().try_fold(0, |oldest, lag| Some(lag.ms?.max(oldest))),
        time_left_ms: lags.iter().try_fold(0, |longest, lag| Some(lag.time_left_ms?.max(longest))),
        copied_per_second: lags.iter().map(|lag| lag.copied_per_second).sum(),
        written_per_second: lags.iter().map(|lag| lag.written_per_second).sum(),
    }
}
