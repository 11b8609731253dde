//! `highwater broker can-stop`: tells a script whether it may stop a node now.

use crate::cluster_access::{BrokersClient, ClusterAccess, call_error};
use crate::output::{self, Format};
use clap::Args;
use highwater_proto::admin::{CanStopRequest, CanStopResponse};
use highwater_text::times;
use serde_json::json;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tonic::Code::{NotFound, PermissionDenied, Unauthenticated, Unimplemented};
use tonic::{Response, Status};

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
            Err(status) if matches!(status.code(), NotFound | PermissionDenied | Unauthenticated | Unimplemented) => {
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
    BrokersClient::new(channel).can_stop(CanStopRequest { node, allow_downtime }).await.map(Response::into_inner)
}
