//! Finds the nodes that respond to the controller now. Every node is a member of the quorum, as a voter or a learner.

use highwater_metadata::voters::report::CHANGE_UNDER_WAY;
use highwater_metadata::voters::rules::REACHABLE_WITHIN;
use highwater_platform::clock;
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
        let began = clock::now();
        loop {
            let waited = clock::now() - began;
            if let Some(report) = describe().await.filter(|report| is_complete(report, waited)) {
                return report;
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

fn is_complete(report: &DescribeQuorumResponse, waited: Duration) -> bool {
    report.members.iter().all(|member| has_responded(report, member, waited) || is_silent(report, member))
        && has_majority_responded(report, waited)
}

/// Tells whether most voters have responded in the time that the caller had `waited` before it asked for the report.
pub fn has_majority_responded(report: &DescribeQuorumResponse, waited: Duration) -> bool {
    let voters = || report.members.iter().filter(|member| member.voter);
    voters().filter(|voter| has_responded(report, voter, waited)).count() > voters().count() / 2
}

/// Compares times of one report only, because the controller's wall clock may jump between two.
fn has_responded(report: &DescribeQuorumResponse, member: &QuorumReplica, within: Duration) -> bool {
    member.last_fetch_ms.is_some_and(|at_ms| i128::from(report.now_ms - at_ms) <= within.as_millis() as i128)
}

/// Tells whether the member has not answered the controller lately.
pub fn is_silent(report: &DescribeQuorumResponse, member: &QuorumReplica) -> bool {
    !has_responded(report, member, REACHABLE_WITHIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_jump_of_the_controllers_clock_does_not_revive_a_dead_voter() {
        let (began, asked) = (clock::now(), std::cell::Cell::new(0));
        let report = take(|| async {
            let count = asked.replace(asked.get() + 1);
            let now_ms = 1_000_000 + 60_000 * count;
            let dead_for_ms = (REACHABLE_WITHIN * 3 / 4 + (clock::now() - began)).as_millis() as i64;
            let members = [(1, 0), (2, 0), (3, dead_for_ms)].map(|(node, ago_ms)| QuorumReplica {
                node,
                voter: true,
                last_fetch_ms: Some(now_ms - ago_ms),
                ..QuorumReplica::default()
            });
            Some(DescribeQuorumResponse { now_ms, members: members.into(), ..DescribeQuorumResponse::default() })
        });
        let report = report.await.unwrap();
        assert!(is_silent(&report, &report.members[2]));
    }
}
