//! Learns the node ids of controllers that the configuration lists only by address.

use crate::node::ClusterMember;
use highwater_client::peers;
use highwater_ids::BrokerId;
use highwater_wire::grpc_error;
use std::collections::BTreeMap;

/// Asks each address for its node id, this node's own too, and replaces `found`. Does nothing without addresses.
///
/// Fails while one is silent and none belongs to a cluster, because the silent one may have the lowest id or the cluster.
pub(crate) async fn identify(
    node: &ClusterMember,
    addresses: &[String],
    found: &mut BTreeMap<BrokerId, String>,
) -> Result<(), String> {
    if addresses.is_empty() {
        return Ok(());
    }
    let asked = addresses.iter().map(|address| peers::describe(node.quorum.connector(), address, node.cluster.text()));
    let answers = futures::future::join_all(asked).await;
    let (mut silent, mut members) = (Vec::new(), BTreeMap::new());
    found.clear();
    for (address, answer) in addresses.iter().zip(answers) {
        match answer {
            Ok(answer) if answer.initialized => drop(members.insert(BrokerId(answer.node_id), address.clone())),
            Ok(answer) => {
                if let Some(other) = found.insert(BrokerId(answer.node_id), address.clone()) {
                    silent.push(format!("{address} (it answers as node {}, and so does {other})", answer.node_id));
                }
            }
            Err(status) => silent.push(format!("{address} ({})", grpc_error::reason(&status))),
        }
    }
    if !members.is_empty() {
        // Only members remain, so this node cannot form a cluster of its own if they fall silent.
        *found = members;
    } else if !silent.is_empty() {
        return Err(format!("waiting for controllers {}", silent.join(", ")));
    }
    Ok(())
}
