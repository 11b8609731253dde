//! `highwater cluster status`.

use crate::cluster_access::{AdminChannel, ClusterAccess, ClusterClient, MESSAGE_BYTES_MAX, QuorumClient, call_error};
use crate::output::{self, Format, Table, or_dash};
use crate::{cells, doctor, json, staleness, voters};
use highwater_proto::admin::{
    DescribeClusterRequest, DescribeClusterResponse, DescribeQuorumResponse, FindProblemsResponse, Liveness, Node,
};
use highwater_text::amounts;
use serde_json::{Value, json};
use std::time::Duration;

/// Time for a majority of the voters to show that it runs. It covers an election.
const CONFIRMATION_TIMEOUT_MS: u64 = 5_000;

/// Prints the status. Fails afterwards if the node has no quorum, so that no script takes an old view for the present.
pub(crate) async fn run(access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let channel = access.admin().await?;
    let mut cluster = describe(channel.clone()).await?;
    let examining = tokio::spawn(doctor::health(channel.clone()));
    let mut report = None;
    // A node needs some seconds to notice that it has lost the quorum, so ask for proof.
    if cluster.stale_ms.is_none() {
        let timeout = Duration::from_millis(CONFIRMATION_TIMEOUT_MS);
        report = voters::confirmed_report(&mut QuorumClient::new(channel.clone()), timeout).await?;
        cluster = describe(channel.clone()).await?;
        cluster.stale_ms = cluster.stale_ms.or(report.is_none().then_some(CONFIRMATION_TIMEOUT_MS));
    }
    let mut health = examining.await?;
    if cluster.stale_ms.is_some() {
        // The quorum may have been lost since the examination.
        health = doctor::health(channel).await;
    }
    match format {
        Format::Json => output::json(&to_json(&cluster, report.as_ref(), &health))?,
        Format::Table => print(&cluster, report.as_ref(), &health)?,
    }
    // The error below replaces the usual warning.
    access.staleness.take();
    match cluster.stale_ms {
        Some(stale_ms) => anyhow::bail!(staleness::explanation(&format!("node {}", cluster.answered_by), stale_ms)),
        None => Ok(()),
    }
}

pub async fn describe(channel: AdminChannel) -> anyhow::Result<DescribeClusterResponse> {
    let mut client = ClusterClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
    Ok(client.describe(DescribeClusterRequest::default()).await.map_err(call_error)?.into_inner())
}

fn print(
    cluster: &DescribeClusterResponse,
    report: Option<&DescribeQuorumResponse>,
    health: &FindProblemsResponse,
) -> anyhow::Result<()> {
    output::line(format!("cluster     {}", cluster.cluster_id))?;
    let reason = health.reason().map(|reason| format!(": {reason} See `highwater doctor`.")).unwrap_or_default();
    output::line(format!("health      {}{reason}", health.verdict().name()))?;
    output::line(format!("controller  {} (term {})", or_dash(controller(cluster)), cluster.term))?;
    output::line(format!("quorum      {}", quorum_words(cluster, report)))?;
    output::line(format!(
        "metadata    committed {}, applied {} (on node {})",
        cluster.commit_index, cluster.applied_index, cluster.answered_by
    ))?;
    if let Some(partitions) = &cluster.partitions {
        output::line(match cluster.stale_ms {
            Some(_) => format!("partitions  {}, in an unknown state", partitions.total),
            None => format!(
                "partitions  {}, without leader {}, under-replicated {}",
                partitions.total, partitions.without_leader, partitions.under_replicated
            ),
        })?;
        if partitions.damaged > 0 {
            output::line(format!(
                "damaged     {} replicas on node {}, under repair; its log names them (--admin asks another node)",
                partitions.damaged, cluster.answered_by
            ))?;
        }
    }
    output::line("")?;
    let mut table =
        Table::new(&["node", "state", "roles", "leaders", "replicas", "in sync", "kafka", "admin", "epoch", "rack"]);
    for node in &cluster.nodes {
        let kafka: Vec<&str> = node.kafka_listeners.iter().map(|listener| listener.address.as_str()).collect();
        table.row(cells![
            node.id,
            if node.draining { format!("{}, drained", state(cluster, node)) } else { state(cluster, node).to_string() },
            roles(node, controller(cluster)),
            node.leaders,
            node.replicas,
            node.in_sync,
            kafka.join(" "),
            node.admin_address,
            or_dash(node.broker_epoch),
            or_dash(node.rack.as_ref())
        ]);
    }
    table.print()
}

fn quorum_words(cluster: &DescribeClusterResponse, report: Option<&DescribeQuorumResponse>) -> String {
    let voters: Vec<i32> = cluster.quorum.iter().filter(|member| member.voter).map(|member| member.node).collect();
    let silent = report.map(voters::silent_voters).unwrap_or_default();
    let condition = match cluster.stale_ms {
        Some(stale_ms) => format!("NO QUORUM, so this view is at least {} old", amounts::duration(stale_ms)),
        None if silent.is_empty() => "all answer".to_string(),
        None => format!("NOT ANSWERING: {}", output::list(&silent)),
    };
    format!("voters {}; {condition}", output::list(&voters))
}

/// Returns the active controller. A node without a quorum knows only a former one.
pub fn controller(cluster: &DescribeClusterResponse) -> Option<i32> {
    cluster.controller.filter(|_| cluster.stale_ms.is_none())
}

pub fn state(cluster: &DescribeClusterResponse, node: &Node) -> &'static str {
    match node.liveness() {
        Liveness::Unspecified => "-",
        _ if cluster.stale_ms.is_some() => "unknown",
        Liveness::Alive => "alive",
        Liveness::Fenced => "fenced",
        Liveness::ShuttingDown => "stopping",
    }
}

/// Returns a node's roles, such as "broker,controller*". The star marks the active controller.
fn roles(node: &Node, controller: Option<i32>) -> String {
    let in_charge = if controller == Some(node.id) { "controller*" } else { "controller" };
    match (node.broker, node.controller) {
        (true, true) => format!("broker,{in_charge}"),
        (true, false) => "broker".to_string(),
        (false, true) => in_charge.to_string(),
        (false, false) => "learner".to_string(),
    }
}

fn to_json(
    cluster: &DescribeClusterResponse,
    report: Option<&DescribeQuorumResponse>,
    health: &FindProblemsResponse,
) -> Value {
    let nodes = cluster.nodes.iter().map(|node| {
        let roles =
            Vec::from_iter(node.broker.then_some("broker").into_iter().chain(node.controller.then_some("controller")));
        let listeners = Value::from_iter(node.kafka_listeners.iter().map(|one| (&one.name, one.address.as_str())));
        json::with(node, json!({ "roles": roles, "state": state(cluster, node), "kafka_listeners": listeners }))
    });
    let more = json!({
        "controller_id": controller(cluster), "nodes": Value::from_iter(nodes), "health": health.verdict().name(),
        "health_reason": health.reason(), "silent_voters": report.map(voters::silent_voters),
    });
    json::with(cluster, more)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_names_the_controller_by_id_or_null() {
        let mut cluster = DescribeClusterResponse { controller: Some(2), ..DescribeClusterResponse::default() };
        assert_eq!(to_json(&cluster, None, &Default::default())["controller_id"], 2);
        cluster.controller = None;
        assert!(to_json(&cluster, None, &Default::default())["controller_id"].is_null());
    }

    #[test]
    fn the_star_marks_the_active_controller() {
        let node = Node { id: 2, broker: true, controller: true, ..Node::default() };
        assert_eq!(roles(&node, Some(2)), "broker,controller*");
        assert_eq!(roles(&node, Some(1)), "broker,controller");
    }
}
