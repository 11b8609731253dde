//! Brings the group offsets of a checkpoint to their coordinators, and the marks of lost progress.

use crate::context::nodes::CallTerms;
use crate::context::progress::{Progress, refused};
use crate::tier::cluster::TierCluster;
use futures::future::join_all;
use highwater_group::coordinator::Coordinator;
use highwater_group::error::GroupError;
use highwater_ids::BrokerId;
use highwater_metadata::levels::Feature;
use highwater_platform::clock;
use highwater_proto::admin::*;
use highwater_proto::rpc;
use highwater_tier::backup::checkpoint::offsets::{PartitionOffset, TopicOffsets};
use highwater_tier::backup::checkpoint::supplement::MarkedGroup;
use prost::Message;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use tonic::Status;

/// Offsets in one commit. With the largest metadata they stay below 1 MiB.
const OFFSETS_PER_COMMIT: usize = 200;
/// Limits of one round of calls.
const ROUND_COMMITS_MAX: usize = 1_000;
const ROUND_BYTES: usize = 1 << 20;
const COORDINATOR_CALL: CallTerms = CallTerms::wait(Duration::from_secs(30));
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The restore fails if no commit succeeds for this long.
const STALL_MAX: Duration = Duration::from_secs(60);

/// Returns the groups whose offsets were refused, with the reasons. Only the restore of a cluster has `offsets`.
pub(crate) async fn restore(
    cluster: &TierCluster,
    offsets: Vec<TopicOffsets>,
    marked: Vec<MarkedGroup>,
    progress: &Progress<RestoreResponse>,
) -> Result<BTreeMap<String, String>, Status> {
    let mut pending: VecDeque<RestoredOffsets> = offsets.iter().flat_map(encode).collect();
    if cluster.parts.image().allows(Feature::Forks) {
        pending.extend(marked.into_iter().map(encode_mark));
    }
    let (total, mut refusals, mut progressed_at) = (pending.len(), BTreeMap::new(), clock::now());
    while !pending.is_empty() {
        // A second command has completed the restore, and clients may have moved their offsets since.
        if !offsets.is_empty() && !cluster.parts.image().tiers.bucket.is_restoring() {
            break;
        }
        let (left, mut last_error) = (pending.len(), String::new());
        for (node, commits) in next_round(cluster, &mut pending) {
            let request = RestoreOffsetsRequest { offsets: commits.clone() };
            let here = |request| commit_here(cluster, request);
            let response =
                cluster.parts.nodes.ask(node, rpc::tier::RESTORE_OFFSETS, request, COORDINATOR_CALL, here).await;
            let response = response.map_err(|error| last_error = Status::from(error).message().into());
            let mut results = response.unwrap_or_default().results.into_iter();
            for commit in commits {
                match results.next() {
                    Some(result) if result.error.is_empty() => {}
                    Some(result) if !result.is_retriable => drop(refusals.insert(commit.group, result.error)),
                    result => {
                        last_error = result.map_or(last_error, |result| result.error);
                        pending.push_back(commit);
                    }
                }
            }
        }
        if pending.len() < left {
            progressed_at = clock::now();
        } else if clock::now() > progressed_at + STALL_MAX {
            return Err(refused(format!("cannot restore the offsets of groups: {last_error}; run the restore again")));
        } else {
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        progress.step("group offsets", total - pending.len(), total).await;
    }
    Ok(refusals)
}

/// Takes the next commits, by coordinator. Without one, any broker gets the commit, and creates the offsets topic.
fn next_round(
    cluster: &TierCluster,
    pending: &mut VecDeque<RestoredOffsets>,
) -> BTreeMap<BrokerId, Vec<RestoredOffsets>> {
    let image = cluster.parts.image();
    let any_broker =
        image.brokers.keys().copied().find(|broker| image.is_active(*broker)).unwrap_or(cluster.parts.me());
    let (mut round, mut bytes) = (BTreeMap::<BrokerId, Vec<RestoredOffsets>>::new(), 0);
    for _ in 0..ROUND_COMMITS_MAX {
        let Some(commit) = pending.pop_front_if(|_| bytes < ROUND_BYTES) else { break };
        bytes += commit.encoded_len();
        round.entry(image.group_coordinator(&commit.group).unwrap_or(any_broker)).or_default().push(commit);
    }
    round
}

pub(crate) async fn commit_here(
    cluster: &TierCluster,
    request: RestoreOffsetsRequest,
) -> Result<RestoreOffsetsResponse, Status> {
    let groups = cluster.parts.groups.get().ok_or_else(|| Status::unavailable("this node is no running broker"))?;
    if request.offsets.len() > ROUND_COMMITS_MAX {
        return Err(Status::invalid_argument(format!("a call has at most {ROUND_COMMITS_MAX} items")));
    }
    let commits: Vec<_> = request.offsets.into_iter().map(|offsets| commit(groups, offsets)).collect();
    Ok(RestoreOffsetsResponse { results: join_all(commits).await })
}

async fn commit(
    groups: &Coordinator,
    RestoredOffsets { group, topic, partitions, lost_progress }: RestoredOffsets,
) -> RestoredOffsetsResult {
    use GroupError::*;
    let decode = |RestoredOffset { partition, offset, metadata }| PartitionOffset { partition, offset, metadata };
    let offsets = TopicOffsets { group, topic, partitions: partitions.into_iter().map(decode).collect() };
    let committed = match (groups.locate(&offsets.group).await, lost_progress) {
        (Ok(_), None) => groups.restore_offsets(offsets).await,
        (Ok(_), Some(LostProgress { is_share, has_resumed })) => {
            let resumed_ms = if has_resumed { clock::wall_ms() } else { 0 };
            let marked = groups.inherit_lost_progress(&offsets.group, is_share, resumed_ms).await;
            marked.and_then(|is_stored| is_stored.then_some(()).ok_or(NotAvailable))
        }
        (Err(error), _) => Err(error),
    };
    let (error, is_retriable) = match committed {
        Ok(()) => (String::new(), false),
        Err(UnknownMember | RebalanceInProgress) => ("the group has members already".to_string(), false),
        Err(error) => (
            error.to_string(),
            matches!(error, NotCoordinator | Loading | NotAvailable | Shortage(_) | UnknownTopicOrPartition),
        ),
    };
    RestoredOffsetsResult { error, is_retriable }
}

fn encode(offsets: &TopicOffsets) -> Vec<RestoredOffsets> {
    let one = |PartitionOffset { partition, offset, metadata }| RestoredOffset { partition, offset, metadata };
    let partitions = Vec::from_iter(offsets.partitions.iter());
    let commits = partitions.chunks(OFFSETS_PER_COMMIT).map(|chunk| RestoredOffsets {
        group: offsets.group.clone(),
        topic: offsets.topic.clone(),
        partitions: chunk.iter().cloned().map(one).collect(),
        lost_progress: None,
    });
    commits.collect()
}

fn encode_mark(MarkedGroup { name, is_share, has_resumed }: MarkedGroup) -> RestoredOffsets {
    let lost_progress = Some(LostProgress { is_share, has_resumed });
    RestoredOffsets { group: name, lost_progress, ..RestoredOffsets::default() }
}
