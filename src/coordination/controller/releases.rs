//! Asks the nodes for their releases, and decides which of them a feature level admits.

use futures::future::join_all;
use highwater_client::peers;
use highwater_ids::BrokerId;
use highwater_metadata::image::Image;
use highwater_metadata::levels::{FINALIZE_COMMAND, Level};
use highwater_metadata::quorum::Quorum;
use highwater_metadata::raft::types::RaftNodeId;
use highwater_platform::address::host_and_port;
use highwater_proto::cluster::LevelRange;
use highwater_wire::grpc_error;
use std::collections::BTreeMap;

/// One member of the quorum or registered broker.
#[derive(Clone, Debug)]
pub struct NodeRelease {
    pub id: RaftNodeId,
    pub address: String,
    /// The node votes, or is a registered broker. Other nodes began to join, and may never return.
    pub is_needed: bool,
    /// The reason why the node did not respond.
    pub silence: Option<String>,
    /// For a silent broker, the release of its last start.
    pub version: Option<String>,
    pub level: Option<Level>,
}

/// Asks all nodes at once. Takes less than two seconds.
pub async fn ask_all(quorum: &Quorum) -> Vec<NodeRelease> {
    let (image, mut nodes) = (quorum.image(), BTreeMap::new());
    for broker in image.brokers.values().map(|broker| &broker.registration) {
        let (id, endpoint) =
            (RaftNodeId { node: broker.broker, directory: broker.directory }, &broker.cluster_endpoint);
        let (address, version) = (host_and_port(&endpoint.host, endpoint.port), Some(broker.version.clone()));
        nodes.insert(
            id,
            NodeRelease { id, address, is_needed: true, silence: None, version, level: Some(broker.level()) },
        );
    }
    for member in quorum.status().members {
        let (id, address, is_needed) = (member.node, member.address, member.voter);
        let unknown = NodeRelease { id, address: String::new(), is_needed, silence: None, version: None, level: None };
        nodes.entry(id).or_insert(unknown).address = address;
    }
    join_all(nodes.into_values().map(|node| ask(quorum, node))).await
}

async fn ask(quorum: &Quorum, mut node: NodeRelease) -> NodeRelease {
    match peers::describe(quorum.connector(), &node.address, quorum.lineage_text()).await {
        Ok(answer) if !peers::is_from(&answer, node.id) => node.silence = Some("it has another data directory".into()),
        Ok(answer) => {
            node.level = Some(Level::of_range(answer.levels));
            node.version = Some(answer.version).filter(|version| !version.is_empty()).or(node.version);
        }
        Err(status) => node.silence = Some(grpc_error::reason(&status)),
    }
    node
}

/// Returns the level that all running nodes must know before a cluster without a stored level gets one. The former
/// release may still be rolled back in such a cluster, and only an operator may end that.
pub fn needed_for_first_level(image: &Image) -> Level {
    if image.is_new_cluster() { Level::OLDEST } else { Level::newest() }
}

/// Returns the reasons why the level cannot rise to `target`, for people.
pub fn obstacles(nodes: &[NodeRelease], target: Level) -> Vec<String> {
    let obstacle = |node: &NodeRelease| match (&node.silence, node.level) {
        (Some(why), _) if node.is_needed => {
            Some(format!("node {} does not respond ({why}); start it, or remove it", node.id.node))
        }
        (None, Some(level)) if level < target => {
            let release = node.version.as_ref().map_or("an earlier release".into(), |name| format!("release {name}"));
            Some(format!("node {} runs {release}; upgrade it", node.id.node))
        }
        _ => None,
    };
    nodes.iter().filter_map(obstacle).collect()
}

/// Returns the message of a finalization that these reasons have stopped.
pub fn refusal(reasons: &[String]) -> String {
    format!("the upgrade is not finalized: {}", reasons.join(". Also, "))
}

/// Checks that a node can run at the cluster's level.
pub(crate) fn check_range(level: Level, node: BrokerId, range: Option<LevelRange>) -> Result<(), String> {
    let (oldest, newest) = (Level::of_field(range.unwrap_or_default().oldest), Level::of_range(range));
    if level > newest {
        let release = level.first_release();
        Err(format!("the cluster is at feature level {level}; upgrade node {node} to release {release} or later"))
    } else if level < oldest {
        Err(format!(
            "the release of node {node} needs feature level {oldest}, and the cluster is at {level}; upgrade to release \
             {} first, and run `{FINALIZE_COMMAND}`",
            oldest.first_release()
        ))
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_admitted_only_within_its_range() {
        let check = |level, range: Option<(i32, i32)>| {
            check_range(Level(level), BrokerId(2), range.map(|(oldest, newest)| LevelRange { oldest, newest }))
        };
        assert_eq!((check(5, Some((1, 5))), check(5, Some((5, 9)))), (Ok(()), Ok(())));
        assert!(check(5, None).unwrap_err().contains("upgrade node 2 to release 0.5"));
        assert!(check(6, Some((1, 5))).unwrap_err().contains("upgrade node 2 to release 0.6"));
        assert!(check(5, Some((6, 7))).unwrap_err().contains("upgrade to release 0.6 first"));
    }

    #[test]
    fn old_nodes_and_silent_needed_ones_stand_in_the_way() {
        let node = |id: u64, is_needed, is_silent: bool, level| NodeRelease {
            id: id.into(),
            address: String::new(),
            is_needed,
            silence: is_silent.then(|| "refused".into()),
            version: Some(format!("0.{level}.0")),
            level: Some(Level(level)),
        };
        let nodes =
            [node(1, true, false, 6), node(2, false, false, 5), node(3, true, true, 6), node(4, false, true, 5)];
        let expected =
            ["node 2 runs release 0.5.0; upgrade it", "node 3 does not respond (refused); start it, or remove it"];
        assert_eq!(obstacles(&nodes, Level(6)), expected);
    }
}
