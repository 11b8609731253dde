//! Lets a node plan the moves of `topic reassign`, and shows the plan or begins it.

use crate::cells;
use crate::cluster_access::{ClusterAccess, call_error};
use crate::output::{self, Format, Table, list, or_dash};
use crate::progress::StepProgress;
use anyhow::Context;
use highwater_proto::admin::{MovePlan, MoveTopicRequest};
use highwater_text::amounts;
use serde_json::{Value, json};

pub(crate) async fn show(access: &ClusterAccess, request: MoveTopicRequest, format: Format) -> anyhow::Result<()> {
    let topic = request.topic.clone();
    let plan = access.moves().await?.describe_topic_plan(request).await.map_err(call_error)?.into_inner();
    if format == Format::Json {
        let moves = plan.moves.iter().map(|one| json!({"partition": one.partition, "from": one.from, "to": one.to}));
        let brokers =
            plan.brokers.iter().map(|one| json!({"broker": one.broker, "now": one.now, "planned": one.planned}));
        return output::json(&json!({
            "topic": topic, "moves": Value::from_iter(moves), "brokers": Value::from_iter(brokers),
            "bytes": plan.bytes, "remarks": plan.remarks,
        }));
    }
    if !plan.moves.is_empty() {
        let mut table = Table::new(&["partition", "from", "to"]);
        plan.moves.iter().for_each(|one| table.row(vec![one.partition.to_string(), list(&one.from), list(&one.to)]));
        table.print()?;
        output::line("")?;
    }
    print_totals(&plan)?;
    plan.remarks.iter().try_for_each(output::line)
}

/// Begins the moves of the partitions `numbers`, and returns how many were asked for.
pub(crate) async fn begin(
    access: &ClusterAccess,
    request: &MoveTopicRequest,
    numbers: &[i32],
    format: Format,
) -> anyhow::Result<usize> {
    let names_brokers = request.replication_factor.is_none();
    let mut stream = access.moves().await?.move_topic(request.clone()).await.map_err(call_error)?.into_inner();
    let mut progress = StepProgress::new(format);
    let plan = loop {
        let report =
            stream.message().await.map_err(call_error)?.context("the node ended the call early; run it again")?;
        match report.plan {
            Some(plan) => break plan,
            None => progress.show("segments checked", report.segments, report.segments_total.max(report.segments), ""),
        }
    };
    drop(progress);
    if format == Format::Table && !names_brokers {
        print_totals(&plan)?;
    }
    plan.remarks.iter().for_each(|remark| output::note(remark));
    Ok(if names_brokers { numbers.len() } else { plan.moves.len() })
}

fn print_totals(plan: &MovePlan) -> anyhow::Result<()> {
    let mut table = Table::new(&["broker", "rack", "replicas now", "planned"]);
    for one in &plan.brokers {
        table.row(cells![one.broker, or_dash(one.rack.as_ref()), one.now, one.planned]);
    }
    table.print()?;
    let bytes = plan.bytes.map_or("an unknown amount".into(), amounts::bytes);
    output::line(format!("the plan changes {} partitions, and copies {bytes}", plan.moves.len()))
}
