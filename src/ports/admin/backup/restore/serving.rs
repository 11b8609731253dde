//! Waits until the leaders of restored partitions serve the records in the bucket.

use crate::context::progress::Progress;
use crate::tier::cluster::TierCluster;
use crate::tier::status;
use highwater_platform::clock;
use highwater_proto::admin::{DescribeTierResponse, RestoreResponse, TierPartition};
use highwater_text::words::counted;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The wait ends if no further leader has become ready for this long.
const STALL_MAX: Duration = Duration::from_secs(30);

/// Returns the reason why some partitions are not served, or else an empty text. `topic` is empty for all topics. With
/// `needs_healthy_nodes`, a leader also must have no problem with the bucket.
pub(crate) async fn wait(
    cluster: &TierCluster,
    topic: &str,
    needs_healthy_nodes: bool,
    progress: &Progress<RestoreResponse>,
) -> String {
    let (mut most_ready, mut progressed_at) = (0, clock::now());
    loop {
        let reason = match status::describe(cluster, topic).await {
            Err(status) => status.message().to_string(),
            Ok(status) => {
                let all = &status.partitions;
                let late: Vec<_> = all.iter().filter_map(|one| obstacle(&status, one, needs_healthy_nodes)).collect();
                let Some(first) = late.first() else { return String::new() };
                let ready = all.len() - late.len();
                if ready > most_ready {
                    (most_ready, progressed_at) = (ready, clock::now());
                }
                progress.step("leaders", ready, all.len()).await;
                format!("no leader serves {} yet, such as {first}", counted(late.len() as u64, "partition"))
            }
        };
        if clock::now() > progressed_at + STALL_MAX {
            return reason;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn obstacle(status: &DescribeTierResponse, one: &TierPartition, needs_healthy_node: bool) -> Option<String> {
    let node = status.nodes.iter().find(|node| needs_healthy_node && Some(node.node) == one.leader);
    let problem = node.map_or("", |node| node.problem.as_str());
    if problem.is_empty() && one.log.as_ref().is_some_and(|log| log.high_watermark >= one.tiered_end) {
        return None;
    }
    let reason = [problem, &one.problem].into_iter().find(|reason| !reason.is_empty());
    Some(format!("{}-{} ({})", one.topic, one.partition, reason.unwrap_or("its log is not open")))
}
