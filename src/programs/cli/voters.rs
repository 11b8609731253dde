//! Finds out which members of the metadata quorum answer the controller.

use super::cluster_access::{QuorumClient, call_error};
use highwater_admin_api::can_stop::roll_call::has_majority_responded;
pub(crate) use highwater_admin_api::can_stop::roll_call::is_silent;
use highwater_platform::clock;
use highwater_proto::admin::{DescribeQuorumRequest, DescribeQuorumResponse};
use std::time::Duration;
use tonic::{Code, Response};

/// Several heartbeats of Raft pass between two requests.
const ASK_EVERY: Duration = Duration::from_millis(100);

/// Returns the controller's report once a majority of the voters has answered the controller since this call began.
/// Returns `None` at the timeout. Earlier answers prove nothing, because those voters may have died since.
/// Fails if the caller may not ask, because that says nothing about the quorum.
pub(crate) async fn confirmed_report(
    client: &mut QuorumClient,
    timeout: Duration,
) -> anyhow::Result<Option<DescribeQuorumResponse>> {
    let asking = async {
        let began = clock::now();
        loop {
            let waited = clock::now() - began;
            match client.describe(DescribeQuorumRequest {}).await.map(Response::into_inner) {
                Ok(report) if has_majority_responded(&report, waited) => return Ok(report),
                Err(status) if status.code() == Code::PermissionDenied => return Err(call_error(status)),
                _ => {}
            }
            tokio::time::sleep(ASK_EVERY).await;
        }
    };
    tokio::time::timeout(timeout, asking).await.ok().transpose()
}

/// Returns the nodes of the voters that have not answered the controller lately.
pub(crate) fn silent_voters(report: &DescribeQuorumResponse) -> Vec<i32> {
    let silent = report.members.iter().filter(|member| member.voter && is_silent(report, member));
    silent.map(|member| member.node).collect()
}
