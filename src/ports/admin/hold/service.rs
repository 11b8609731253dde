//! Gathers the report from all brokers and the bucket, and ends the hold.
//!
//! A release names the time of the hold that the operator has seen, so it cannot end a later one.
//!
//! The report counts offsets, so a compacted topic has fewer records than it says. With many checkpoints or a slow
//! bucket, the first report may be incomplete. The node reads on, so a second call at the same node gets further.

use super::garbage::{self, CheckpointScan};
use super::node::{self, NAMED_GROUPS_MAX};
use crate::context::errors::Reply;
use crate::context::nodes::CallTerms;
use crate::context::parts::AdminParts;
use crate::context::progress::refused;
use crate::tier::cluster::TierCluster;
use highwater_admin_api::caller_acls::CallerAcls;
use highwater_metadata::access::acl::Operation;
use highwater_metadata::group_partition::OFFSETS_TOPIC;
use highwater_metadata::image::Image;
use highwater_metadata::image::hold::{HoldPart, PARTS_PER_CHANGE};
use highwater_metadata::intent::Intent;
use highwater_proto::admin::hold_server::Hold;
use highwater_proto::admin::{DescribeHoldRequest, HeldTopic, HoldReport, ReleaseHoldRequest};
use highwater_proto::rpc;
use highwater_text::words::named;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tonic::{Request, Response, Status};

/// The time for the brokers, and for the bucket. It is shorter than the deadline of a call from the command line.
const REPORT_WAIT: Duration = Duration::from_secs(12);

pub(crate) struct HoldService {
    cluster: TierCluster,
    scan: Mutex<CheckpointScan>,
}

impl Hold for HoldService {
    async fn describe(&self, request: Request<DescribeHoldRequest>) -> Reply<HoldReport> {
        let image = self.cluster.parts.current_image().await?;
        let acls = CallerAcls::of(&request);
        Ok(visible_part(&acls, self.report(&image, request.into_inner().topics).await?))
    }

    async fn release(&self, request: Request<ReleaseHoldRequest>) -> Reply<HoldReport> {
        let acls = CallerAcls::of(&request);
        let ReleaseHoldRequest { topics, since_ms, allow_unknown } = request.into_inner();
        let image = self.cluster.parts.proven_image().await?;
        if image.tiers.bucket.is_restoring() {
            return Err(refused("a restore is not complete; run `highwater cluster restore` again"));
        }
        let parts = Vec::from_iter(node::selected(&image, &topics)?.into_iter().map(|(part, _)| part));
        let report = self.report(&image, topics).await?;
        if !report.topics.iter().all(|topic| acls.allows_operator(Operation::Delete, &topic.name)) {
            return Err(Status::permission_denied(
                "the ACLs do not let you delete the records of some held topics; name the topics to release",
            ));
        }
        if report.since_ms.is_some_and(|present| present != since_ms) {
            return Err(Status::aborted("the hold has changed since your report; look at the new one"));
        }
        if let Some(unknown) = report.unknown.first().filter(|_| !allow_unknown) {
            return Err(refused(format!("{unknown}; mend that, or give --allow-unknown")));
        }
        // The cluster's part ends last, so the older checkpoints outlast an interruption.
        for parts in parts.rchunks(PARTS_PER_CHANGE) {
            self.cluster.parts.submit(Intent::EndHold(parts.to_vec())).await?;
        }
        if parts.contains(&HoldPart::Cluster) {
            *self.scan.lock().await = CheckpointScan::default();
        }
        if !parts.is_empty() {
            let records: u64 = report.topics.iter().map(|topic| topic.expired_records).sum();
            logging::info!(topics = report.topics.len(), records, "released the hold; expired records are deleted now");
        }
        Ok(visible_part(&acls, HoldReport { released: !parts.is_empty(), ..report }))
    }

    async fn describe_node(&self, request: Request<DescribeHoldRequest>) -> Reply<HoldReport> {
        let acls = CallerAcls::of(&request);
        Ok(visible_part(&acls, node::describe(&self.cluster, request.into_inner()).await?))
    }
}

fn visible_part(acls: &CallerAcls, mut report: HoldReport) -> Response<HoldReport> {
    report.topics.retain(|topic| acls.sees_topic(&topic.name));
    report.topics_with_garbage.retain(|topic| acls.sees_topic(topic));
    report.expired_groups.retain(|group| acls.sees_group(group));
    Response::new(report)
}

impl HoldService {
    pub(crate) fn new(parts: Arc<AdminParts>) -> HoldService {
        HoldService { cluster: TierCluster::new(parts), scan: Mutex::default() }
    }

    async fn report(&self, image: &Image, topics: Vec<String>) -> Result<HoldReport, Status> {
        let (cluster, parts) = (&self.cluster, node::selected(image, &topics)?);
        let Some(since_ms) = parts.iter().map(|(_, since_ms)| *since_ms).max() else {
            return Ok(HoldReport::default());
        };
        let _turn = cluster.parts.listings.acquire().await;
        let is_whole = parts.iter().any(|(part, _)| *part == HoldPart::Cluster);
        let brokers = image.brokers.keys().copied().filter(|broker| image.is_alive(*broker));
        let requests = Vec::from_iter(brokers.map(|broker| (broker, DescribeHoldRequest { topics: topics.clone() })));
        let here = |request| node::describe(cluster, request);
        let asking =
            cluster.parts.nodes.ask_all(requests, rpc::hold::DESCRIBE_NODE, CallTerms::wait(REPORT_WAIT), here);
        let reading = async {
            if is_whole {
                garbage::describe(cluster, &self.scan, image, REPORT_WAIT).await
            } else {
                HoldReport::default()
            }
        };
        let (responses, mut report) = tokio::join!(asking, reading);

        let empty = |name: &String| (name.clone(), HeldTopic { name: name.clone(), ..HeldTopic::default() });
        let mut held = BTreeMap::from_iter(node::topics(image, &parts).iter().map(|topic| empty(&topic.name)));
        for (broker, response) in responses {
            match response.map_err(Status::from) {
                Ok(part) => add(&mut report, &mut held, part),
                Err(status) => report.unknown.push(format!("broker {broker} does not report: {}", status.message())),
            }
        }
        let is_partial = |topic: &&HeldTopic| {
            image.topic_by_name(&topic.name).is_some_and(|it| it.partitions.len() != topic.counted_partitions as usize)
        };
        let mut partial = Vec::from_iter(held.values().filter(is_partial).map(|topic| topic.name.as_str()));
        let offsets = image.topic_by_name(OFFSETS_TOPIC).filter(|_| is_whole);
        if offsets.is_some_and(|topic| topic.partitions.iter().any(|partition| partition.leader.is_none())) {
            partial.push(OFFSETS_TOPIC);
        }
        if !partial.is_empty() {
            let topics = named("topic", &partial);
            report.unknown.push(format!("some partitions of {topics} have no leader that can count their records"));
        }
        Ok(HoldReport { since_ms: Some(since_ms), topics: held.into_values().collect(), ..report })
    }
}

fn add(report: &mut HoldReport, held: &mut BTreeMap<String, HeldTopic>, part: HoldReport) {
    report.expired_offsets += part.expired_offsets;
    report.expired_groups.extend(part.expired_groups);
    report.expired_groups.truncate(NAMED_GROUPS_MAX);
    report.stray_directories += part.stray_directories;
    report.stray_bytes += part.stray_bytes;
    report.unknown.extend(part.unknown);
    for topic in part.topics {
        let Some(sum) = held.get_mut(&topic.name) else { continue };
        sum.expired_records += topic.expired_records;
        sum.records += topic.records;
        sum.compacts |= topic.compacts;
        sum.counted_partitions += topic.counted_partitions;
    }
}
