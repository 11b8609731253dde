//! `highwater tier disable`: turns the tiering of a topic off, and keeps its records.

use crate::cluster_access::{ClusterAccess, call_error};
use crate::output::{self, Format};
use crate::progress::StepProgress;
use anyhow::ensure;
use highwater_config::topic_tiering::DOWNLOAD;
use highwater_proto::admin::{DisableTierRequest, DisableTierResponse};
use serde_json::json;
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
