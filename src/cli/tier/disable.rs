//! The two ways to turn the tiering of a topic off: `highwater tier disable` keeps its records, and a change of its
//! configs deletes those in the bucket.

use super::disks;
use crate::cluster_access::{ClusterAccess, call_error};
use crate::confirmation;
use crate::output::{self, Format};
use crate::progress::StepProgress;
use anyhow::ensure;
use highwater_admin_api::ranges::in_words;
use highwater_config::topic_tiering::{DELETE_ON_DISABLE, DOWNLOAD, ENABLE};
use highwater_proto::admin::{DisableTierRequest, DisableTierResponse, TierRange};
use highwater_text::quoting::operand;
use highwater_text::words::listed;
use serde_json::json;
use std::collections::HashMap;
use std::io::{self, IsTerminal};
use std::time::Duration;

pub(crate) async fn run(
    topic: String,
    wait: Option<Duration>,
    access: &ClusterAccess,
    format: Format,
) -> anyhow::Result<()> {
    let request = DisableTierRequest { topic: topic.clone() };
    let mut stream = access.tier().await?.disable(request).await.map_err(call_error)?.into_inner();
    let (mut progress, mut last) = (StepProgress::new(format), DisableTierResponse::default());
    let following = async {
        while let Some(report) = stream.message().await.map_err(call_error)? {
            progress.show("replicas with all records", report.replicas_done, report.replicas, &report.waiting_for);
            last = report;
        }
        anyhow::Ok(())
    };
    let followed = tokio::time::timeout(wait.unwrap_or(Duration::MAX), following).await;
    drop(progress);
    followed.unwrap_or(Ok(()))?;
    ensure!(last.is_complete || last.replicas > 0, "the node has not reported any progress; run the command again");
    ensure!(
        last.is_complete,
        "topic {topic} is still tiered, and {} of {} replicas have all records ({}). The downloads go on; run the \
         command again, or end them by unsetting the topic's {DOWNLOAD}",
        last.replicas_done,
        last.replicas,
        last.waiting_for
    );
    match format {
        Format::Json => output::json(&json!({ "topic": topic, "changed": last.was_tiered })),
        Format::Table if last.was_tiered => {
            output::line(format!("topic {topic} is no longer tiered, and each replica has all its records"))
        }
        Format::Table => output::line(format!("topic {topic} is not tiered")),
    }
}

/// Names the records that a change of configs would delete by turning the tiering off, and asks unless `is_trial`.
/// Without a terminal, the change itself must agree to the deletion.
pub(crate) async fn confirm_deletion(
    access: &ClusterAccess,
    topic: &str,
    set: &HashMap<String, String>,
    unset: &[String],
    is_trial: bool,
) -> anyhow::Result<()> {
    let is_set_to = |name: &str, wanted: &str| set.get(name).is_some_and(|it| it.trim().eq_ignore_ascii_case(wanted));
    if !is_set_to(ENABLE.name(), "false") && !unset.iter().any(|name| name == ENABLE.name()) {
        return Ok(());
    }
    let (mut lost, mut fullest) = (Vec::new(), Vec::new());
    for (one, disks) in disks::describe(access, topic).await? {
        // Any replica may lead next, and the others then follow its log start. One that is silent may lack all records.
        let starts = disks.iter().map(|disk| disk.start).chain([one.log.map(|log| log.local_start)]);
        let end = starts.map(|start| start.unwrap_or(i64::MAX)).fold(0, i64::max).min(one.tiered_end);
        if one.start < end {
            let lowest = disks.iter().filter_map(|disk| Some((disk.start?.max(one.start), disk.node))).min();
            fullest.extend(
                lowest
                    .filter(|(start, _)| *start < end)
                    .map(|(start, node)| format!("node {node} has {topic}-{} from offset {start} on", one.partition)),
            );
            lost.push(TierRange { topic: one.topic, partition: one.partition, start: one.start, end });
        }
    }
    if lost.is_empty() {
        return Ok(());
    }
    output::note(&format!(
        "warning: turning the tiering off deletes {}, which not all replicas have. \
         `highwater tier disable {}` keeps them.",
        in_words(&lost),
        operand(topic)
    ));
    if !fullest.is_empty() {
        output::note(&format!(
            "If the bucket is lost, first leave each partition only its fullest replica with `highwater topic \
             reassign`: {}.",
            listed(&fullest)
        ));
    }
    if !is_trial && io::stdin().is_terminal() {
        return confirmation::ask("delete", "the topic stays tiered");
    }
    ensure!(
        is_trial || is_set_to(DELETE_ON_DISABLE.name(), "true"),
        "the topic stays tiered; to delete these records, set {ENABLE}=false and {DELETE_ON_DISABLE}=true \
         in one command"
    );
    Ok(())
}
