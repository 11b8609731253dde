//! Takes a removed broker's node out of the metadata quorum, and gives its vote to another node.

use crate::cluster_access::{ClusterAccess, QuorumClient, call_error};
use crate::voters::{confirmed_report, is_silent};
use anyhow::Context;
use highwater_admin_api::vote::{self, VoteOutcome, members_of};
use highwater_proto::admin::{AddVoterRequest, DescribeClusterRequest, DescribeQuorumResponse, RemoveVoterRequest};
use std::time::Duration;

/// Time for a report. It covers an election, because the removed broker may have been the controller.
const REPORT_TIMEOUT: Duration = Duration::from_secs(15);

/// Tells whether the node is a member of the quorum that does not answer, as an interrupted removal leaves it.
pub(crate) async fn is_left_over(access: &ClusterAccess, node: i32) -> anyhow::Result<bool> {
    let report = report(&mut access.quorum().await?).await?;
    Ok(members_of(&report, node).next().is_some() && members_of(&report, node).all(|member| is_silent(&report, member)))
}

/// Removes the node from the quorum once its process has ended.
pub(crate) async fn hand_over(access: &ClusterAccess, node: i32) -> anyhow::Result<VoteOutcome> {
    // Connect again each time, because the node that answered last may be the one that stops.
    let report = vote::wait_until_silent(node, || async { report(&mut access.quorum().await?).await }).await?;
    let cluster = access.cluster().await?.describe(DescribeClusterRequest::default()).await.map_err(call_error)?;
    let outcome = vote::decide(&report, &cluster.get_ref().nodes, node);
    let mut quorum = access.quorum().await?;
    if let Some(successor) = outcome.successor {
        let added = quorum.add(AddVoterRequest { node: successor, ..AddVoterRequest::default() }).await;
        added.map_err(call_error).with_context(|| format!("cannot give node {successor} a vote"))?;
    }
    for _ in 0..outcome.removals {
        quorum.remove(RemoveVoterRequest { node, ..RemoveVoterRequest::default() }).await.map_err(call_error)?;
    }
    Ok(outcome)
}

async fn report(quorum: &mut QuorumClient) -> anyhow::Result<DescribeQuorumResponse> {
    confirmed_report(quorum, REPORT_TIMEOUT).await?.context("no majority of the voters answers")
}
