//! Describes tiered storage in the whole cluster.

use super::cluster::{NODE_CALL, TierCluster};
use super::local::is_start;
use crate::context::errors;
use crate::context::nodes::{CallError, join_each};
use highwater_ids::{BrokerId, TopicPartition};
use highwater_metadata::image::Image;
use highwater_metadata::image::bucket::Ownership;
use highwater_metadata::image::topics::Topic;
use highwater_proto::admin::*;
use highwater_proto::rpc;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tonic::Status;

/// Returns the tiered topics in the order of their names, or only `wanted` unless that is empty.
pub(crate) fn tiered_topics(image: &Image, wanted: &str) -> Result<Vec<Arc<Topic>>, Status> {
    if wanted.is_empty() {
        let names = image.topic_ids.keys().filter(|name| uses_bucket(image, name));
        return Ok(names.filter_map(|name| image.topic_by_name(name).cloned()).collect());
    }
    let topic = errors::find_topic(image, wanted)?;
    if !uses_bucket(image, wanted) {
        return Err(Status::failed_precondition(format!(
            "topic {wanted} is not tiered; set remote.storage.enable=true"
        )));
    }
    Ok(vec![topic.clone()])
}

/// A topic whose tiering was turned off needs the bucket until its replicas are whole.
fn uses_bucket(image: &Image, name: &str) -> bool {
    let is_ending = |topic: &Arc<Topic>| {
        (0..).take(topic.partitions.len()).any(|it| image.tier_ending(TopicPartition::new(topic.id, it)).is_some())
    };
    image.configs.is_tiered(name) || image.topic_by_name(name).is_some_and(is_ending)
}

pub(crate) async fn describe(cluster: &TierCluster, topic: &str) -> Result<DescribeTierResponse, Status> {
    let image = cluster.parts.image();
    let topics = tiered_topics(&image, topic)?;
    let bucket = cluster.local.bucket().ok();
    if bucket.is_none() && topics.is_empty() {
        return Ok(DescribeTierResponse { state: "off".into(), ..DescribeTierResponse::default() });
    }
    let request = DescribeTierRequest { topic: topic.to_string(), with_disks: false };
    let requests = cluster.parts.nodes.all().into_iter().map(|node| (node, request.clone()));
    let here = |request: DescribeTierRequest| cluster.local.describe(request.topic);
    let described =
        cluster.parts.nodes.ask_all(requests, rpc::tier::DESCRIBE_NODE, NODE_CALL.skip_fenced(), here).await;
    let silent = |error: CallError| {
        let (node, problem) = (error.node.0, Status::from(error).message().into());
        TierNode { node, problem, is_silent: true, ..TierNode::default() }
    };
    let mut nodes = Vec::from_iter(described.into_iter().map(|(_, described)| described.unwrap_or_else(silent)));
    let led = nodes.iter_mut().flat_map(|node| std::mem::take(&mut node.partitions));
    let mut led: BTreeMap<_, _> = led.map(|one| ((one.topic.clone(), one.partition, one.leader), one)).collect();
    let mut partitions = Vec::new();
    for topic in &topics {
        for (number, partition) in (0..).zip(&topic.partitions) {
            let leader = partition.leader.map(|leader| leader.0);
            let told = led.remove(&(topic.name.clone(), number, leader));
            partitions.push(told.unwrap_or_else(|| from_image(&image, topic, number, leader)));
        }
    }

    let controller = cluster.controller_node().and_then(|id| nodes.iter().find(|node| node.node == id.0));
    let mut problem = first_problem(controller, &nodes, &partitions);
    let is_starting = nodes.iter().any(|node| is_start(&node.problem) && problem.ends_with(&node.problem));
    if controller.is_none() && problem.is_empty() {
        problem = "the cluster has no controller, so nothing is uploaded".to_string();
    }
    let has_failed = controller.is_some_and(|node| node.errors > 0);
    let state = match image.tiers.bucket.ownership {
        Ownership::Unclaimed if !has_failed => "starting",
        Ownership::Owned if problem.is_empty() => "owner",
        Ownership::Owned if is_starting => "starting",
        Ownership::Unclaimed | Ownership::Owned => "failing",
        Ownership::Foreign { .. } => "foreign",
        Ownership::Restoring if image.tiers.bucket.is_restoring() => "restoring",
        Ownership::Restoring => "read-only",
        Ownership::Lost { .. } => "deposed",
    };
    Ok(DescribeTierResponse {
        url: bucket.map(|bucket| bucket.client().url().to_string()).unwrap_or_default(),
        state: state.into(),
        problem,
        checkpoint: controller.and_then(|node| node.checkpoint),
        has_encryption_key: controller.is_some_and(|node| node.has_encryption_key),
        nodes,
        partitions,
        disks: Vec::new(),
    })
}

/// Asks each replica of a topic where its disk begins.
pub(crate) async fn disks(cluster: &TierCluster, name: &str) -> Result<Vec<TierDisk>, Status> {
    let topic = errors::find_topic(&cluster.parts.image(), name)?.clone();
    let nodes: BTreeSet<BrokerId> = topic.partitions.iter().flat_map(|one| one.replicas.iter().copied()).collect();
    let request = DescribeCopiesRequest { topic: name.to_string(), partition: None };
    let calls = nodes.into_iter().map(|node| (node.0, cluster.describe_copies(node, request.clone())));
    let (mut copies, mut disks) = (BTreeMap::new(), Vec::new());
    for (node, described) in join_each(calls).await {
        copies.extend(described.unwrap_or_default().copies.into_iter().map(|copy| ((copy.partition, node), copy)));
    }
    for (partition, view) in (0..).zip(&topic.partitions) {
        for &BrokerId(node) in &view.replicas {
            let copy = copies.get(&(partition, node));
            let has_last_copy = copy.is_some_and(|copy| copy.has_last_copy);
            let end = copy.and_then(|copy| copy.held.last()).map(|held| held.end);
            disks.push(TierDisk { partition, node, start: copy.map(|copy| copy.log_start), has_last_copy, end });
        }
    }
    Ok(disks)
}

fn from_image(image: &Image, topic: &Topic, number: i32, leader: Option<i32>) -> TierPartition {
    let entry = image.tiers.partitions.get(&TopicPartition::new(topic.id, number)).copied().unwrap_or_default();
    TierPartition {
        topic: topic.name.clone(),
        partition: number,
        leader,
        start: entry.start.0,
        tiered_end: entry.end().0,
        remote_bytes: entry.bytes(),
        log: None,
        problem: String::new(),
    }
}

/// The controller's problem comes first, because it is often the cause of the others. A node that did not respond
/// is the doctor's concern.
fn first_problem(controller: Option<&TierNode>, nodes: &[TierNode], partitions: &[TierPartition]) -> String {
    let responded = nodes.iter().filter(|node| !node.is_silent);
    let troubled = controller.into_iter().chain(responded).filter(|node| !node.problem.is_empty());
    let of_partition = partitions.iter().find(|partition| !partition.problem.is_empty());
    let of_node = troubled.min_by_key(|node| is_start(&node.problem));
    match (of_node.filter(|node| of_partition.is_none() || !is_start(&node.problem)), of_partition) {
        (Some(node), _) => format!("node {}: {}", node.node, node.problem),
        (None, Some(one)) => format!("{}-{}: {}", one.topic, one.partition, one.problem),
        (None, None) => String::new(),
    }
}
