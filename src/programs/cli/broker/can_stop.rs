//! `highwater broker can-stop`: tells a script whether it may stop a node now.

use crate::cluster_access::{
    AdminChannel, BrokersClient, ClusterAccess, ClusterClient, MESSAGE_BYTES_MAX, QuorumClient, TopicsClient,
    call_error,
};
use crate::output::{self, Format};
use clap::Args;
use highwater_admin_api::can_stop::decision::{LedPartition, StopDecision};
use highwater_admin_api::can_stop::roll_call;
use highwater_config::topic::MIN_INSYNC_REPLICAS;
use highwater_ids::BrokerId;
use highwater_metadata::image::configs::min_isr;
use highwater_proto::admin::configs_client::ConfigsClient;
use highwater_proto::admin::{
    CanStopRequest, CanStopResponse, DescribeClusterRequest, DescribeQuorumRequest, DescribeTopicRequest,
    ListConfigsRequest, ListTopicsRequest, Liveness,
};
use highwater_text::times;
use serde_json::json;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tonic::{Code, Response, Status};

const ASK_EVERY: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct CanStop {
    /// The id of a broker, or of a node that is only a controller
    node: i32,
    /// Keep asking until the node can stop, for at most this time, such as 10m
    #[arg(long, value_name = "TIME", value_parser = times::duration_ms)]
    wait: Option<i64>,
    /// Accept an outage that waiting cannot avoid, because a topic has no more replicas than its min.insync.replicas,
    /// or the quorum has fewer than three voters
    #[arg(long)]
    allow_downtime: bool,
}

pub(crate) async fn run(command: CanStop, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let CanStop { node, wait, allow_downtime } = command;
    let (began, wait) = (Instant::now(), Duration::from_millis(wait.unwrap_or(0).unsigned_abs()));
    let mut told = Vec::new();
    let (response, is_known) = loop {
        let (response, is_known) = match ask(access, node, allow_downtime).await {
            Ok(response) => (response, true),
            Err(status) if matches!(status.code(), Code::NotFound | Code::PermissionDenied | Code::Unauthenticated) => {
                return Err(call_error(status));
            }
            Err(status) => {
                let reason = format!("the cluster's state is unknown: {}", call_error(status));
                (CanStopResponse { must_wait: true, reasons: vec![reason], ..CanStopResponse::default() }, false)
            }
        };
        if response.can_stop || began.elapsed() >= wait {
            break (response, is_known);
        }
        if response.reasons != told {
            output::note(&format!("waiting for node {node}: {}", response.reasons.join("; ")));
            told = response.reasons;
        }
        sleep(ASK_EVERY).await;
    };
    let CanStopResponse { can_stop, must_wait, causes_downtime, reasons } = response;
    match format {
        Format::Json => output::json(&json!({
            "node": node, "can_stop": can_stop, "known": is_known, "must_wait": must_wait,
            "causes_downtime": is_known.then_some(causes_downtime), "reasons": reasons,
        }))?,
        Format::Table if !can_stop => {}
        Format::Table if reasons.is_empty() => output::line(format!("node {node} can stop"))?,
        Format::Table => output::line(format!("node {node} can stop, with downtime: {}", reasons.join("; ")))?,
    }
    let advice = match causes_downtime && !allow_downtime {
        true if must_wait => {
            "Mend what `highwater doctor` shows. Then add replicas or voters, or use --allow-downtime."
        }
        true => "Add replicas or voters, or accept the outage with --allow-downtime.",
        false => "`highwater doctor` shows the nodes that need attention.",
    };
    anyhow::ensure!(can_stop, "node {node} cannot stop:\n  {}\n{advice}", reasons.join("\n  "));
    Ok(())
}

/// Asks once. Connects each time, because nodes restart while a script waits.
pub(crate) async fn ask(access: &ClusterAccess, node: i32, allow_downtime: bool) -> Result<CanStopResponse, Status> {
    let one_line = |error: anyhow::Error| error.to_string().split_whitespace().collect::<Vec<_>>().join(" ");
    let channel = access.admin().await.map_err(|error| Status::unavailable(one_line(error)))?;
    match BrokersClient::new(channel.clone()).can_stop(CanStopRequest { node, allow_downtime }).await {
        // A node before 0.5 lacks the method, and refuses unknown methods to all roles but admin.
        Err(status) if matches!(status.code(), Code::Unimplemented | Code::PermissionDenied) => {
            // A topic that was deleted meanwhile is no reason to give up.
            let retry = |status: Status| match status.code() {
                Code::NotFound => Status::unavailable(status.message()),
                _ => status,
            };
            decide_here(&channel, node).await.map_err(retry)?.response(node, allow_downtime)
        }
        response => response.map(Response::into_inner),
    }
}

/// Makes the decision on one node from the descriptions that older releases give.
async fn decide_here(channel: &AdminChannel, node: i32) -> Result<StopDecision, Status> {
    // A caller who may not ask learns nothing about the quorum from a refusal.
    if let Err(status) = QuorumClient::new(channel.clone()).describe(DescribeQuorumRequest {}).await
        && status.code() == Code::PermissionDenied
    {
        return Err(status);
    }
    let report = roll_call::take(|| async {
        QuorumClient::new(channel.clone()).describe(DescribeQuorumRequest {}).await.ok().map(Response::into_inner)
    })
    .await?;
    let cluster = ClusterClient::new(channel.clone()).describe(DescribeClusterRequest::default()).await?.into_inner();
    if cluster.applied_index < report.committed_index {
        return Err(Status::unavailable("the node's metadata is behind the controller's"));
    }
    let brokers = cluster.nodes.iter().filter(|node| node.broker);
    let brokers = brokers.map(|broker| (broker.id, broker.liveness() == Liveness::Alive)).collect();
    let mut decision = StopDecision::new(&report, &brokers);
    if !cluster.nodes.iter().any(|found| found.id == node && found.in_sync > 0) {
        return Ok(decision);
    }
    let mut topics = TopicsClient::new(channel.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX);
    for topic in topics.list(ListTopicsRequest { include_internal: true }).await?.into_inner().topics {
        let request = ListConfigsRequest { topic: Some(topic.name.clone()), ..ListConfigsRequest::default() };
        let configs = ConfigsClient::new(channel.clone()).list(request).await?.into_inner().configs;
        let minimum =
            configs.into_iter().find(|config| config.name == MIN_INSYNC_REPLICAS.name()).and_then(|found| found.value);
        let topic = topics.describe(DescribeTopicRequest { name: topic.name, local_only: true }).await?.into_inner();
        for partition in topic.partitions.iter().filter(|partition| partition.leader.is_some()) {
            let replicas =
                partition.replicas.len().saturating_sub(partition.adding.len().max(partition.removing.len()));
            let isr: Vec<_> = partition.isr.iter().copied().map(BrokerId).collect();
            let min_isr = min_isr(minimum.as_deref(), replicas).min(replicas).max(1);
            decision.add(&LedPartition {
                topic: &topic.name,
                number: partition.partition,
                isr: &isr,
                replicas,
                min_isr,
            });
        }
    }
    Ok(decision)
}
