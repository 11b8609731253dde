//! Finds out which members of the metadata quorum answer the controller.

use super::cluster_access::QuorumClient;
pub(crate) use highwater_admin_api::can_stop::roll_call::is_silent;
use highwater_proto::admin::{DescribeQuorumRequest, DescribeQuorumResponse};
use std::time::Duration;

/// Several heartbeats of Raft pass between two requests.
const ASK_EVERY: Duration = Duration::from_millis(100);

/// Returns the controller's report once a majority of the voters has answered the controller since this call began.
/// Returns `None` at the timeout. Earlier answers prove nothing, because those voters may have died since.
pub(crate) async fn confirmed_report(client: &mut QuorumClient, timeout: Duration) -> Option<DescribeQuorumResponse> {
    let asking = async {
        // The term and the time of its controller's first report. Another controller has another clock.
        let mut first: Option<(u64, i64)> = None;
        loop {
            if let Ok(response) = client.describe(DescribeQuorumRequest {}).await {
                let report = response.into_inner();
                let (term, since_ms) =
                    first.filter(|(term, _)| *term == report.term).unwrap_or((report.term, report.now_ms));
                first = Some((term, since_ms));
                let voters = || report.members.iter().filter(|member| member.voter);
                if voters().filter(|voter| voter.last_fetch_ms >= Some(since_ms)).count() > voters().count() / 2 {
                    return report;
                }
            }
            tokio::time::sleep(ASK_EVERY).await;
        }
    };
    tokio::time::timeout(timeout, asking).await.ok()
}

/// Returns the nodes of the voters that have not answered the controller lately.
pub(crate) fn silent_voters(report: &DescribeQuorumResponse) -> Vec<i32> {
    let silent = report.members.iter().filter(|member| member.voter && is_silent(report, member));
    silent.map(|member| member.node).collect()
}
