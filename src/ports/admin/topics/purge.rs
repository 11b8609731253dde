//! Purges a topic: the leader of each partition deletes its records, as for Kafka's DeleteRecords.

use crate::context::errors;
use crate::context::nodes::{CallError, CallTerms, join_each};
use crate::context::parts::AdminParts;
use highwater_ids::{BrokerId, Offset};
use highwater_metadata::image::topics::Topic;
use highwater_metadata::losses::{LOSSES_WAIT, LossyChange};
use highwater_platform::{clock, threads};
use highwater_proto::admin::{PurgeResult, PurgeTopicRequest};
use highwater_proto::rpc;
use highwater_replica::deletion::{self, Deletion};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tonic::Status;

/// How long a leader waits for its followers, and how long this node waits for a leader.
const REPLICAS_WAIT: Duration = Duration::from_secs(12);
const LEADER_CALL: CallTerms = CallTerms::wait(Duration::from_secs(13).saturating_add(LOSSES_WAIT));

/// The caller has proven that the image is current.
pub(crate) async fn purge(parts: &AdminParts, request: PurgeTopicRequest) -> Result<Vec<PurgeResult>, Status> {
    if request.before_offset.is_some_and(|offset| offset < 0) {
        return Err(Status::invalid_argument("the offset is negative; leave it out to delete all records"));
    }
    let (image, name) = (parts.image(), &request.name);
    let topic = deletion::deletable_topic(&image, &parts.config, name).map_err(|why| errors::of_purge(name, why))?;
    let mut by_leader: BTreeMap<Option<BrokerId>, Vec<i32>> = BTreeMap::new();
    for number in numbers(topic, &request) {
        let partition = image.partition_by_name(name, number);
        let partition = partition.ok_or_else(|| Status::not_found(format!("there is no partition {name}-{number}")))?;
        let leader = if request.forwarded { Some(parts.me()) } else { partition.leader };
        by_leader.entry(leader).or_default().push(number);
    }
    let before = request.before_offset;
    let purges = by_leader.into_iter().map(|(leader, numbers)| (leader, at(parts, leader, topic, numbers, before)));
    let mut results = Vec::from_iter(join_each(purges).await.into_iter().flat_map(|(_, results)| results));
    results.sort_by_key(|result| result.partition);
    Ok(results)
}

pub(crate) fn lossy_change(topic: &Topic, request: &PurgeTopicRequest) -> LossyChange {
    let before = request.before_offset.map(Offset);
    LossyChange::Purge(topic.id, numbers(topic, request).into_iter().map(|number| (number, before)).collect())
}

fn numbers(topic: &Topic, request: &PurgeTopicRequest) -> BTreeSet<i32> {
    match request.partitions.is_empty() {
        true => (0..).take(topic.partitions.len()).collect(),
        false => request.partitions.iter().copied().collect(),
    }
}

/// Purges the partitions that one broker leads.
async fn at(
    parts: &AdminParts,
    leader: Option<BrokerId>,
    topic: &Topic,
    numbers: Vec<i32>,
    before: Option<i64>,
) -> Vec<PurgeResult> {
    let results = match leader {
        None => Err("the partition has no leader; start the brokers of its replicas".to_string()),
        Some(leader) if leader == parts.me() => here(parts, topic.clone(), numbers.clone(), before).await,
        Some(leader) => {
            let (name, partitions) = (topic.name.clone(), numbers.clone());
            let request = PurgeTopicRequest { name, partitions, before_offset: before, forwarded: true };
            let response = parts.nodes.call(leader, rpc::topics::PURGE, request, LEADER_CALL).await;
            let failure =
                |error: CallError| format!("its leader {leader} has not confirmed: {}", error.reason().message());
            response.map(|response| response.results).map_err(failure)
        }
    };
    results.unwrap_or_else(|reason| numbers.iter().map(|number| refused(*number, reason.clone())).collect())
}

async fn here(
    parts: &AdminParts,
    topic: Topic,
    numbers: Vec<i32>,
    before: Option<i64>,
) -> Result<Vec<PurgeResult>, String> {
    let (local, deadline) = (parts.local_partitions.clone(), clock::now() + REPLICAS_WAIT);
    // Each partition is locked.
    let planned = threads::spawn_blocking(move || {
        let plan = |number| (number, Deletion::plan(&local, &topic, number, before.map(Offset)));
        numbers.into_iter().map(plan).collect::<Vec<_>>()
    });
    let mut deletions = planned.await.map_err(|_| "the partition's leader is stopping; retry")?;
    let pending = deletions.iter_mut().map(|(_, deletion)| deletion).collect();
    deletion::carry_out(&parts.local_partitions, pending, deadline).await;
    let result = |(partition, deletion)| match deletion {
        Deletion::Deleted(Offset(start)) => PurgeResult { partition, log_start: Some(start), refused: None },
        Deletion::Planned(..) => refused(partition, "the controller has not confirmed the purge; retry".into()),
        Deletion::Waiting { .. } => {
            refused(partition, "the leader has deleted the records, but a live follower has not yet".into())
        }
        Deletion::Failed(error) => refused(partition, error.to_string()),
    };
    Ok(deletions.into_iter().map(result).collect())
}

fn refused(partition: i32, reason: String) -> PurgeResult {
    PurgeResult { partition, log_start: None, refused: Some(reason) }
}
