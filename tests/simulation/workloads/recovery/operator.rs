//! The commands of the operator who recovers the cluster, the wrong ones too.

use crate::clients::client::Client;
use crate::cluster::node::Node;
use crate::inside;
use crate::report::{self, fail};
use crate::run::within;
use highwater_proto::admin::recovery_client::RecoveryClient;
use highwater_proto::admin::topics_client::TopicsClient;
use highwater_proto::admin::{
    DescribeLastRecoveryRequest, ElectLeadersRequest, RecordsVerdict, RecoverRequest, RecoveryReport, RecoveryState,
};
use std::error::Error;
use std::rc::Rc;
use std::time::Duration;
use tonic::{Code, Status};

const CALL_TIMEOUT: Duration = Duration::from_secs(30);
const RECOVERY_MAX: Duration = Duration::from_secs(90);

async fn call(node: &Node, lost: &[i32], token: &str) -> Result<RecoveryReport, Status> {
    let request = RecoverRequest { lost: lost.to_vec(), token: token.to_string() };
    Ok(RecoveryClient::new(node.admin(CALL_TIMEOUT)).recover(request).await?.into_inner())
}

/// Fails the run unless the node refuses this command. A call that gets no response is no refusal.
pub async fn expect_refusal(node: &Node, lost: &[i32], token: &str) {
    let command = format!("{lost:?} and {token:?}");
    within(RECOVERY_MAX, format_args!("{} did not refuse {command}", node.host), async || {
        match call(node, lost, token).await {
            Ok(report) => {
                fail("recovery not refused", format_args!("{} has {:?} for {command}", node.host, report.state()))
            }
            Err(status) if status.source().is_some() => Err(status.to_string()),
            Err(status) if status.code() == Code::Internal => fail("internal error", status.message()),
            Err(_) => Ok(()),
        }
    })
    .await;
    report::count("recoveries refused", 1);
}

/// Plans and executes at any survivors, until a recovery other than `earlier` is done. It may be another operator's.
pub async fn recover(client: Rc<Client>, survivors: &[Rc<Node>], lost: &[i32], earlier: &str) -> RecoveryReport {
    let mut token = String::new();
    within(RECOVERY_MAX, "the cluster was not recovered", async || {
        let node = client.chance().choose(survivors).clone();
        match call(&node, lost, &token).await {
            Ok(report) if report.state() == RecoveryState::Done => Ok(report),
            Ok(report) => {
                let state = format!("{:?}: {}", report.state(), report.step);
                token = report.token;
                Err(state)
            }
            Err(status) if matches!(status.code(), Code::Aborted | Code::FailedPrecondition) => {
                client.tell(format_args!("is refused by {}: {}", node.host, status.message()));
                report::count("stale plans", usize::from(status.code() == Code::Aborted));
                let last =
                    RecoveryClient::new(node.admin(CALL_TIMEOUT)).describe_last(DescribeLastRecoveryRequest {}).await;
                token =
                    last.map(|last| last.into_inner().token).ok().filter(|last| last != earlier).unwrap_or_default();
                Err(status.message().to_string())
            }
            Err(status) => Err(status.message().to_string()),
        }
    })
    .await
}

/// Opens the partitions of which no replica has survived, as the plan advises.
pub async fn open_lost_partitions(node: &Node, report: &RecoveryReport) {
    for topic in &report.topics {
        let lost = topic.partitions.iter().filter(|partition| partition.verdict() == RecordsVerdict::Lost);
        let partitions = Vec::from_iter(lost.map(|partition| partition.partition));
        if partitions.is_empty() {
            continue;
        }
        inside::allow_unclean_election(&topic.name);
        let request = ElectLeadersRequest { topic: topic.name.clone(), partitions, unclean: true };
        within(RECOVERY_MAX, format_args!("the lost partitions of {} were not opened", topic.name), async || {
            let elected = TopicsClient::new(node.admin(CALL_TIMEOUT)).elect_leaders(request.clone()).await;
            let results = elected.map_err(|status| status.message().to_string())?.into_inner().results;
            results
                .into_iter()
                .find(|result| result.leader.is_none())
                .map_or(Ok(()), |result| Err(format!("{result:?}")))
        })
        .await;
    }
}
