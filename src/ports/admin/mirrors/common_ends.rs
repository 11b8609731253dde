//! Lets the leaders find the offsets at which the two clusters of a reversal part.

use super::links::Links;
use super::retries::{not_led, retried};
use super::settings;
use crate::context::errors;
use crate::context::nodes::CallTerms;
use futures::future::try_join_all;
use highwater_ids::{BrokerId, Offset, TopicPartition};
use highwater_metadata::image::Image;
use highwater_metadata::image::mirrors::LinkSettings;
use highwater_mirror::common_end::{CommonEnd, find_common_end};
use highwater_mirror::reverse::ReversePlan;
use highwater_proto::admin::{FindMirrorCommonEndsRequest, FindMirrorCommonEndsResponse, MirrorCommonEnd};
use highwater_proto::rpc;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::sync::Semaphore;
use tonic::Status;

const PARTITIONS_PER_CALL: usize = 16;
const LEADER_CALL: CallTerms = CallTerms::wait(Duration::from_secs(120));

/// Replaces the presumed ends of a plan by those that the records show. `turns` bounds the comparisons on this node.
pub(super) async fn prove(
    links: &Links,
    turns: &Semaphore,
    settings: &LinkSettings,
    plan: &mut ReversePlan,
) -> Result<(), Status> {
    let (presumed, mut found) = (Vec::from_iter(plan.presumed_ends.clone()), BTreeMap::new());
    let request = FindMirrorCommonEndsRequest {
        settings: Some(settings::encode(settings)),
        source_cluster_id: plan.source_cluster_id.clone(),
        partitions: Vec::new(),
    };
    for partitions in presumed.chunks(PARTITIONS_PER_CALL) {
        found.extend(retried(|| ask_leaders(links, turns, &request, partitions)).await?);
    }
    plan.take_common_ends(&found).map_err(errors::of_cutover)
}

async fn ask_leaders(
    links: &Links,
    turns: &Semaphore,
    empty: &FindMirrorCommonEndsRequest,
    partitions: &[(TopicPartition, Option<Offset>)],
) -> Result<BTreeMap<TopicPartition, CommonEnd>, Status> {
    let (image, mut requests) = (links.image(), BTreeMap::<BrokerId, FindMirrorCommonEndsRequest>::new());
    for (id, presumed) in partitions {
        let deleted = || Status::failed_precondition("a topic was deleted meanwhile; repeat the command");
        let topic = image.topic(id.topic).ok_or_else(deleted)?.name.clone();
        let leader = image.partition(*id).and_then(|it| it.leader).ok_or_else(|| not_led(&topic, id.partition))?;
        let row =
            MirrorCommonEnd { topic, partition: id.partition, offset: presumed.map(|it| it.0), has_equal_batch: false };
        requests.entry(leader).or_insert_with(|| empty.clone()).partitions.push(row);
    }
    let (here, mut found) = (|request| find(links, turns, request), BTreeMap::new());
    let responses =
        links.parts.nodes.ask_all(requests.clone(), rpc::mirrors::FIND_COMMON_ENDS, LEADER_CALL, here).await;
    for ((leader, response), request) in responses.into_iter().zip(requests.into_values()) {
        let rows = match response {
            Ok(response) => response.partitions,
            Err(error) if error.is_older_release() => unread(&image, leader, request.partitions)?,
            Err(error) => return Err(Status::unavailable(format!("broker {leader}: {}", error.reason().message()))),
        };
        for row in rows {
            let end = row.offset.map(|at| CommonEnd { offset: Offset(at), has_equal_batch: row.has_equal_batch });
            found.extend(id_of(&image, &row).zip(end));
        }
    }
    Ok(found)
}

/// A leader of release 0.5 cannot compare the logs. The presumed ends stand if its logs have lost no records.
fn unread(image: &Image, leader: BrokerId, rows: Vec<MirrorCommonEnd>) -> Result<Vec<MirrorCommonEnd>, Status> {
    let has_lost = |id| {
        let has_only_cut = image.mirrors.partition(id).and_then(|it| it.reversal).is_some_and(|it| {
            it.cuts_tail && image.partition(id).and_then(|state| state.unclean_epoch) == Some(it.epoch.next())
        });
        !image.forks(id).is_empty() && !has_only_cut
    };
    match rows.iter().find(|row| row.offset.is_some() && id_of(image, row).is_some_and(has_lost)) {
        Some(MirrorCommonEnd { topic, partition, .. }) => Err(Status::failed_precondition(format!(
            "{topic}-{partition} may have lost records here, and its leader cannot compare it with the other cluster; \
             upgrade broker {leader} first"
        ))),
        None => Ok(rows),
    }
}

/// Compares partitions that this node leads.
pub(super) async fn find(
    links: &Links,
    turns: &Semaphore,
    request: FindMirrorCommonEndsRequest,
) -> Result<FindMirrorCommonEndsResponse, Status> {
    if request.partitions.len() > PARTITIONS_PER_CALL {
        return Err(Status::invalid_argument(format!("name {PARTITIONS_PER_CALL} partitions at most")));
    }
    let (settings, _) = settings::decode(request.settings.unwrap_or_default())?;
    let (source, image) = (&links.copier.engine.probe(&settings), &links.image());
    let topics = Vec::from_iter(BTreeSet::from_iter(request.partitions.iter().map(|row| row.topic.clone())));
    let metadata = &source.metadata(Some(&topics)).await.map_err(|error| Status::unavailable(error.to_string()))?;
    if metadata.cluster_id != request.source_cluster_id {
        return Err(Status::failed_precondition("it reaches another cluster at the source's address"));
    }
    let mut searches = Vec::new();
    for row in request.partitions {
        let partition = id_of(image, &row).and_then(|id| links.parts.local_partitions.get(id));
        let partition = partition.ok_or_else(|| not_led(&row.topic, row.partition))?;
        searches.push(async move {
            let _turn = turns.acquire().await;
            let presumed = row.offset.map(|offset| Offset(offset.max(0)));
            match find_common_end(image, (source, metadata), partition, presumed).await {
                Ok(CommonEnd { offset, has_equal_batch }) => {
                    Ok(MirrorCommonEnd { offset: Some(offset.0), has_equal_batch, ..row })
                }
                Err(error) => {
                    Err(Status::unavailable(format!("cannot compare {}-{}: {error}", row.topic, row.partition)))
                }
            }
        });
    }
    Ok(FindMirrorCommonEndsResponse { partitions: try_join_all(searches).await? })
}

fn id_of(image: &Image, row: &MirrorCommonEnd) -> Option<TopicPartition> {
    Some(TopicPartition::new(*image.topic_ids.get(&row.topic)?, row.partition))
}
