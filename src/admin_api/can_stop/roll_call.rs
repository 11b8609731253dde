//! Finds the nodes that respond to the controller now. Every node is a member of the quorum, as a voter or a learner.

use highwater_metadata::voters::report::CHANGE_UNDER_WAY;
use highwater_metadata::voters::rules::REACHABLE_WITHIN;
use highwater_proto::admin::{DescribeQuorumResponse, QuorumReplica};
use std::time::Duration;
use tonic::Status;

/// Several heartbeats of Raft pass between two requests.
const ASK_EVERY: Duration = Duration::from_millis(100);
/// Covers an election, and the time until a dead member counts as silent.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Returns a report of the controller in which each member is silent, or has responded since this call began. A node
/// that died a moment ago is still in its ISRs, so earlier responses prove nothing. Fails without a majority, because
/// the controller may then be deposed.
pub async fn take<F>(describe: impl Fn() -> F) -> Result<DescribeQuorumResponse, Status>
where
    F: Future<Output = Option<DescribeQuorumResponse>>,
{
    let asking = async move {
        // The term and the time of its controller's first report. Another controller has another clock.
        let mut first: Option<(u64, i64)> = None;
        loop {
            if let Some(report) = describe().await {
                match first {
                    Some((term, since_ms)) if term == report.term && is_complete(&report, since_ms) => return report,
                    Some((term, _)) if term == report.term => {}
                    _ => first = Some((report.term, report.now_ms)),
                }
            }
            tokio::time::sleep(ASK_EVERY).await;
        }
    };
    let report = tokio::time::timeout(TIMEOUT, asking).await;
    let report = report.map_err(|_| Status::unavailable("no majority of the voters responds"))?;
    match report.warning.as_ref().is_some_and(|warning| warning.starts_with(CHANGE_UNDER_WAY)) {
        true => Err(Status::unavailable(CHANGE_UNDER_WAY)),
        false => Ok(report),
    }
}

fn is_complete(report: &DescribeQuorumResponse, since_ms: i64) -> bool {
    let has_responded = |member: &QuorumReplica| member.last_fetch_ms >= Some(since_ms);
    let voters = || report.members.iter().filter(|member| member.voter);
    report.members.iter().all(|member| has_responded(member) || is_silent(report, member))
        && voters().filter(|voter| has_responded(voter)).count() > voters().count() / 2
}

/// Tells whether the member has not answered the controller lately.
pub fn is_silent(report: &DescribeQuorumResponse, member: &QuorumReplica) -> bool {
    member.last_fetch_ms.is_none_or(|at_ms| {
        u64::try_from(report.now_ms - at_ms).is_ok_and(|ago_ms| Duration::from_millis(ago_ms) > REACHABLE_WITHIN)
    })
}
