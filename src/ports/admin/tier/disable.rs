//! Turns the tiering of a topic off, after all its replicas have got the records back from the bucket.
//!
//! The wish is a topic config. So the downloads go on after an interruption, and no replica drops records between the
//! last look and the switch.

use super::cluster::TierCluster;
use crate::context::errors;
use crate::context::progress::{Progress, refused};
use highwater_config::topic_tiering::{DELETE_ON_DISABLE, DOWNLOAD, ENABLE};
use highwater_ids::{BrokerId, TopicPartition};
use highwater_metadata::command::{ConfigChange, ConfigResource};
use highwater_metadata::image::Image;
use highwater_metadata::image::topics::Topic;
use highwater_metadata::intent::Intent;
use highwater_proto::admin::{DescribeCopiesRequest, DisableTierRequest, DisableTierResponse};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tonic::Status;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) async fn run(
    cluster: TierCluster,
    DisableTierRequest { topic: name }: DisableTierRequest,
    progress: Progress<DisableTierResponse>,
) -> Result<DisableTierResponse, Status> {
    let (mut report, mut has_asked) = (DisableTierResponse::default(), false);
    loop {
        // An old image could show the topic untiered, although it is tiered again.
        let image = if has_asked { cluster.parts.current_image().await? } else { cluster.parts.proven_image().await? };
        let topic = errors::find_topic(&image, &name)?;
        let is_downloading = image.configs.is_on(&name, DOWNLOAD);
        if !image.configs.is_tiered(&name) {
            if is_downloading {
                // The consent to a deletion must not outlive this command.
                configure(&cluster, &name, &[(DOWNLOAD.name(), None), (DELETE_ON_DISABLE.name(), None)]).await?;
            }
            if has_asked && !report.was_tiered {
                return Err(refused(format!(
                    "another command has turned the tiering off meanwhile; `highwater topic describe {name}` shows \
                     where the partitions begin now"
                )));
            }
            let mut numbers = (0..).take(topic.partitions.len());
            if let Some(number) = numbers.find(|it| image.tier_ending(TopicPartition::new(topic.id, *it)).is_some()) {
                let mut waiting = look(&cluster, &image, topic).await;
                if waiting.waiting_for.is_empty() {
                    waiting.waiting_for =
                        format!("{name}-{number} needs the bucket until all its replicas are in sync");
                }
                progress.send(waiting).await;
                tokio::time::sleep(POLL_INTERVAL).await;
                continue;
            }
            return Ok(DisableTierResponse { is_complete: true, ..report });
        }
        if !is_downloading {
            if has_asked {
                return Err(refused(format!("{DOWNLOAD} was unset meanwhile, so topic {name} stays tiered")));
            }
            configure(&cluster, &name, &[(DOWNLOAD.name(), Some("true"))]).await?;
        }
        has_asked = true;
        report = look(&cluster, &image, topic).await;
        if report.replicas_done == report.replicas && is_downloading {
            configure(&cluster, &name, &[(ENABLE.name(), Some("false")), (DELETE_ON_DISABLE.name(), Some("true"))])
                .await?;
            report.was_tiered = true;
        } else {
            progress.send(report.clone()).await;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// Asks each replica whether its log begins at the partition's log start.
async fn look(cluster: &TierCluster, image: &Image, topic: &Topic) -> DisableTierResponse {
    let nodes: BTreeSet<BrokerId> = topic.partitions.iter().flat_map(|one| one.replicas.iter().copied()).collect();
    let (mut report, mut copies, mut problems) = (DisableTierResponse::default(), BTreeMap::new(), BTreeMap::new());
    for node in nodes {
        if !image.is_alive(node) {
            let advice = "the broker is down; start it, or move its replicas away with `highwater topic reassign`";
            problems.insert(node, advice.to_string());
            continue;
        }
        let request = DescribeCopiesRequest { topic: topic.name.clone(), partition: None };
        match cluster.describe_copies(node, request).await {
            Ok(described) => {
                copies.extend(described.copies.into_iter().map(|copy| ((node, copy.partition), copy)));
                problems.insert(node, described.problem)
            }
            Err(status) => problems.insert(node, status.message().to_string()),
        };
    }
    let mut has_problem = false;
    for (number, partition) in (0..).zip(&topic.partitions) {
        let id = TopicPartition::new(topic.id, number);
        let (entry, has_ended) =
            (image.tiers.partitions.get(&id).copied().unwrap_or_default(), image.has_ended_tiering(id));
        // A broker that was removed by force stays among the replicas until its move completes.
        for node in partition.replicas.iter().filter(|it| image.brokers.contains_key(*it) || partition.leader.is_none())
        {
            report.replicas += 1;
            let copy = copies.get(&(*node, number));
            let lacks = |log_start: i64| entry.has_records() && log_start > entry.start.0;
            let is_in_sync = partition.isr.contains(node);
            if has_ended || (copy.is_some_and(|copy| copy.downloads && !lacks(copy.log_start)) && is_in_sync) {
                report.replicas_done += 1;
                continue;
            }
            let problem =
                copy.map(|copy| &copy.problem).into_iter().chain(problems.get(node)).find(|it| !it.is_empty());
            let state = match (problem, copy) {
                (Some(problem), _) => problem.clone(),
                (None, Some(copy)) if lacks(copy.log_start) => {
                    format!("its disk lacks the offsets below {}", copy.log_start)
                }
                (None, _) => "the replica is not in sync yet".to_string(),
            };
            if !has_problem {
                has_problem = problem.is_some();
                report.waiting_for = format!("{}-{number} on node {node}: {state}", topic.name);
            }
        }
    }
    report
}

async fn configure(cluster: &TierCluster, topic: &str, values: &[(&str, Option<&str>)]) -> Result<(), Status> {
    let set = values.iter().map(|(name, value)| (name.to_string(), value.map(str::to_string))).collect();
    let changes = vec![ConfigChange { resource: ConfigResource::Topic(topic.to_string()), set }];
    cluster.parts.submit_one(Intent::SetConfigs { changes, validate_only: false }).await
}
