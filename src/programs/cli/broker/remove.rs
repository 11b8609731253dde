//! `highwater broker remove`: empties a broker, and takes it out of the cluster. Every step may be repeated.

use super::{stop, vote};
use crate::cluster_access::{BrokersClient, ClusterAccess, call_error};
use crate::output::{self, Format};
use crate::progress::{MoveProgress, each_second};
use anyhow::Context;
use clap::Args;
use highwater_admin_api::vote::VoteOutcome;
use highwater_proto::admin::{
    BrokerSummary, ListBrokersRequest, ListReassignmentsRequest, Liveness, MoveAwayRequest, Reassignment,
    SetDrainingRequest, UnregisterBrokerRequest,
};
use serde_json::json;
use tonic::Code;

/// After this many failures to reach a node, one after the other, the command stops watching.
const FAILURES_MAX: u32 = 10;

#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct Remove {
    /// The id of the broker
    pub broker: i32,
    /// Stop the broker's process once it is empty, instead of waiting for you to do so
    #[arg(long)]
    stop: bool,
    /// Only move the replicas away; leave the broker running and in the cluster
    #[arg(long, conflicts_with_all = ["stop", "force"])]
    empty_only: bool,
    /// Succeed if the broker is removed already, so that a script can repeat the command
    #[arg(long)]
    if_exists: bool,
    /// Remove a dead broker at once, and copy its replicas to other brokers afterwards
    #[arg(long)]
    force: bool,
    /// Cancel the moves that are not complete, and let the broker lead and get replicas again
    #[arg(long, conflicts_with_all = ["force", "stop", "empty_only", "if_exists"])]
    pub cancel: bool,
}

pub(crate) async fn run(remove: Remove, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let (broker, mut brokers) = (remove.broker, access.brokers().await?);
    // Move replicas first, so that a broker that cannot be removed is not drained for nothing.
    match brokers.move_away(MoveAwayRequest { broker }).await {
        Ok(_) => empty_and_unregister(remove, access, brokers, format).await?,
        Err(status)
            if status.code() == Code::NotFound && (remove.if_exists || vote::is_left_over(access, broker).await?) => {}
        Err(status) => return Err(call_error(status)),
    }
    if remove.empty_only {
        return match format {
            Format::Json => output::json_line(&json!({"broker": broker, "partitions_left": 0, "removed": false})),
            Format::Table => output::line(format!("broker {broker} is empty; stop it, then remove it")),
        };
    }
    let VoteOutcome { successor, warning, .. } = vote::hand_over(access, broker).await.with_context(|| {
        format!("broker {broker} is unregistered, but still a member of the quorum; run the command again")
    })?;
    if let Some(warning) = &warning {
        output::note(&format!("warning: {warning}"));
    }
    if format == Format::Json {
        return output::json_line(
            &json!({"broker": broker, "removed": true, "vote_to": successor, "warning": warning}),
        );
    }
    if let Some(successor) = successor {
        output::line(format!("node {successor} votes instead of node {broker}"))?;
    }
    output::line(format!("broker {broker} is removed from the cluster"))
}

async fn empty_and_unregister(
    Remove { broker, force, stop, empty_only, .. }: Remove,
    access: &ClusterAccess,
    mut brokers: BrokersClient,
    format: Format,
) -> anyhow::Result<()> {
    brokers.set_draining(SetDrainingRequest { broker, draining: true }).await.map_err(call_error)?;
    let mut progress = MoveProgress::new(&format!("broker {broker}"), json!({ "broker": broker }), format);
    let mut ticks = each_second();
    let (mut told_to_stop, mut failures) = (false, 0);
    loop {
        ticks.tick().await;
        let outcome = match summaries(&mut brokers).await.map(|all| all.into_iter().find(|b| b.id == broker)) {
            Err(error) => Err(error),
            Ok(None) => return Ok(()),
            Ok(Some(summary)) if summary.replicas == 0 && empty_only => return Ok(()),
            Ok(Some(summary)) if summary.liveness() == Liveness::Fenced && (summary.replicas == 0 || force) => {
                match brokers.unregister(UnregisterBrokerRequest { broker, force }).await {
                    Ok(_) => return Ok(()),
                    Err(status) if is_final(status.code()) => return Err(call_error(status)),
                    // The broker may have been the controller. The next round shows whether it is still registered.
                    Err(status) => Err(call_error(status)),
                }
            }
            Ok(Some(summary)) if summary.replicas == 0 => {
                match (std::mem::replace(&mut told_to_stop, true), stop) {
                    (true, _) => {}
                    (false, false) => progress.note(&ask_to_stop_process(broker)),
                    (false, true) if summary.liveness() == Liveness::ShuttingDown => {}
                    (false, true) => {
                        stop::stop_process(access, broker).await?;
                        progress.note(&format!("broker {broker} is empty, and stops"));
                    }
                }
                Ok(())
            }
            Ok(Some(summary)) => {
                if let Ok(moving) = reassignments(access, broker).await {
                    progress.show(usize::try_from(summary.replicas).unwrap_or(0), &moving)?;
                }
                // Ask again in each round. Moves under way continue, and partitions that changed or were created
                // meanwhile begin to move.
                match brokers.move_away(MoveAwayRequest { broker }).await {
                    Err(status) if status.code() == Code::FailedPrecondition => return Err(call_error(status)),
                    // Other errors pass, such as a missing controller. The next round asks again.
                    _ => Ok(()),
                }
            }
        };
        match outcome {
            Ok(()) => failures = 0,
            Err(error) if failures >= FAILURES_MAX => return Err(error),
            // The node that was asked may be the one that is being removed, so try another.
            Err(_) => (failures, brokers) = (failures + 1, access.brokers().await?),
        }
    }
}

fn is_final(code: Code) -> bool {
    matches!(code, Code::FailedPrecondition | Code::PermissionDenied | Code::Unauthenticated)
}

/// Tells a person to stop a live broker's process once the broker is empty.
fn ask_to_stop_process(broker: i32) -> String {
    format!(
        "broker {broker} has no replicas any more, but its process still runs: stop it now. This command waits for \
         that and then removes the broker. (After Ctrl-C, `highwater broker remove {broker} --stop` stops it for you; \
         `highwater broker remove {broker} --cancel` undoes the removal.)"
    )
}

pub(crate) async fn summaries(brokers: &mut BrokersClient) -> anyhow::Result<Vec<BrokerSummary>> {
    let answer = brokers.list(ListBrokersRequest {}).await.map_err(call_error)?;
    Ok(answer.into_inner().brokers)
}

/// Returns the moves to and from a broker.
pub(crate) async fn reassignments(access: &ClusterAccess, broker: i32) -> anyhow::Result<Vec<Reassignment>> {
    let request = ListReassignmentsRequest { topic: None, broker: Some(broker) };
    Ok(access.reassignments().await?.list(request).await.map_err(call_error)?.into_inner().reassignments)
}
