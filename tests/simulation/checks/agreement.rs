//! Checks that a healed cluster comes to rest: all nodes have one image, and all replicas the same records.

use super::{liveness, replicas};
use crate::cluster::Cluster;
use crate::report;
use crate::run::within;
use highwater_ids::ClusterId;
use std::time::Duration;

const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// The time to catch up, to replace a lost vote, and to find and repair a flipped bit.
const REST_MAX: Duration = Duration::from_secs(120);

pub async fn agreement(cluster: &Cluster) {
    if cluster.nodes().is_empty() {
        return;
    }
    liveness::ready(cluster).await;
    within(REST_MAX, "the nodes did not reach one image", async || compare_images(cluster).await).await;
    let compared = within(REST_MAX, "the replicas were not in sync and equal", async || {
        let node = &cluster.brokers()[0];
        let id = node.describe(CALL_TIMEOUT).await.and_then(|view| view.cluster_id.parse().ok());
        let id = ClusterId(id.ok_or("the node tells no id of its cluster")?);
        node.topics(CALL_TIMEOUT).await?.iter().map(|topic| replicas::compare(id, topic)).sum()
    });
    report::count("replicas compared", compared.await);
}

/// Fails the run if two nodes differ at one index (invariant 5). Returns an error while they are at different ones.
async fn compare_images(cluster: &Cluster) -> Result<(), String> {
    let nodes = cluster.nodes();
    let views = futures::future::join_all(nodes.iter().map(|node| node.describe(CALL_TIMEOUT))).await;
    let images =
        Vec::from_iter(views.iter().flatten().map(|view| (view.answered_by, view.image_index, view.image_hash)));
    for (node, index, hash) in &images {
        if let Some((other, ..)) = images.iter().find(|other| other.1 == *index && other.2 != *hash) {
            report::fail("images differ", format_args!("nodes {node} and {other} at index {index}"));
        }
    }
    let are_equal =
        images.len() == nodes.len() && images.iter().all(|image| image.1 == images[0].1 && image.2.is_some());
    if are_equal { Ok(()) } else { Err(format!("node, index and hash: {images:?}")) }
}
