//! The joining node's side of a join: finds the controller, and tells it this node's address.

use super::node::ClusterMember;
use super::refill::LostFolder;
use super::wait_logger::WaitLogger;
use highwater_client::peers;
use highwater_config::node::NodeConfig;
use highwater_ids::*;
use highwater_metadata::levels;
use highwater_platform::stop::stopped;
use highwater_proto::cluster::join_answer::Outcome;
use highwater_proto::cluster::{JoinAnswer, JoinRequest};
use highwater_wire::grpc_error;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use uuid::Uuid;

/// Redirects to follow when nodes point to the controller.
const REDIRECTS_MAX: usize = 4;
const JOIN_TIMEOUT: Duration = Duration::from_secs(5);
/// Wait between two attempts to tell the controller this node's address.
const ANNOUNCE_EVERY: Duration = Duration::from_millis(500);

/// Tells the controller this node's address, at each start. So the cluster follows a node that moved, and readmits one
/// that was removed while it was away. Ends once the address is committed, and the node waits for no vote.
pub async fn announce(node: ClusterMember, config: Arc<NodeConfig>, mut stop: watch::Receiver<bool>) {
    let mut report = WaitLogger::default();
    loop {
        let leader = node.leader().map(|(_, address)| address);
        let members = node.quorum.status().members.into_iter().map(|m| m.address);
        let listed = config.controllers.iter().map(|(_, address)| address.clone());
        let listed = listed.chain(config.bootstrap_controllers.iter().cloned());
        let mut via: Vec<String> = Vec::new();
        for address in leader.into_iter().chain(members).chain(listed) {
            if !via.contains(&address) {
                via.push(address);
            }
        }
        let told = tokio::select! {
            () = stopped(&mut stop) => return,
            told = join(&node, &config, via) => told,
        };
        match told {
            Ok(_) if is_committed_member(&node, &config.cluster_listener.advertised).await => {
                // A new controller cannot tell a silent replacement from a former voter, and may remove it.
                while is_replacement(&node) && node.quorum.stale_ms().is_none() && !*stop.borrow() {
                    tokio::time::sleep(ANNOUNCE_EVERY).await;
                }
                if !is_replacement(&node) {
                    return;
                }
            }
            Ok(_) => {}
            Err(why) => report.log_reason(&format!("cannot tell the controller this node's address: {why}")),
        }
        tokio::time::sleep(ANNOUNCE_EVERY).await;
    }
}

/// Tells whether this node's id votes with another data directory.
fn is_replacement(node: &ClusterMember) -> bool {
    let members = node.quorum.status().members;
    members.iter().any(|member| member.voter && member.node.node == node.me.node && member.node != node.me)
}

/// A deposed controller of release 0.5 accepts a node by an entry that is never committed, so its word is not enough.
async fn is_committed_member(node: &ClusterMember, address: &str) -> bool {
    let is_member = || node.quorum.status().members.iter().any(|m| m.node == node.me && m.address == address);
    // Each join adds an entry, so nodes that asked again at once would keep each other behind on slow disks.
    is_member() && node.quorum.await_applied(node.quorum.status().last_log_index, JOIN_TIMEOUT).await && is_member()
}

/// Asks one member after another to join, and follows their hints to the controller.
pub(crate) async fn join(node: &ClusterMember, config: &NodeConfig, via: Vec<String>) -> Result<LostFolder, String> {
    let request = JoinRequest {
        cluster_id: node.cluster.text(),
        node_id: node.me.node.0,
        directory_id: node.me.directory.to_string(),
        address: config.cluster_listener.advertised.clone(),
        is_broker: config.is_broker,
        is_controller: config.is_controller,
        levels: levels::own_range(),
    };
    let mut last = "no member of the cluster answers".to_string();
    for first in via {
        let mut address = first;
        for _ in 0..REDIRECTS_MAX {
            let answer = join_at(node, &address, request.clone()).await;
            let outcome = answer.and_then(|answer| {
                let outcome = answer.outcome.clone().ok_or("an answer this version does not know")?;
                Ok((outcome, answer))
            });
            match outcome {
                Ok((Outcome::Joined(_), answer)) => return Ok(lost_folder(&answer)),
                Ok((Outcome::Refused(why), _)) => return Err(why),
                Ok((Outcome::NotController(hint), _)) => match hint.controller.map(|c| c.address) {
                    Some(next) if !next.is_empty() && next != address => address = next,
                    _ => {
                        last = "the cluster has no controller. Start a majority of its voters. Only if their data is lost \
                                for good, run `highwater cluster recover` on a node that has kept its data"
                            .to_string();
                        break;
                    }
                },
                Err(why) => {
                    last = format!("{address}: {why}");
                    break;
                }
            }
        }
    }
    Err(last)
}

async fn join_at(node: &ClusterMember, address: &str, request: JoinRequest) -> Result<JoinAnswer, String> {
    let mut client = peers::client(node.quorum.connector(), address).map_err(|status| grpc_error::reason(&status))?;
    let answer = tokio::time::timeout(JOIN_TIMEOUT, client.join(request))
        .await
        .map_err(|_| format!("no answer within {JOIN_TIMEOUT:?}"))?
        .map_err(|status| grpc_error::reason(&status))?;
    Ok(answer.into_inner())
}

fn lost_folder(answer: &JoinAnswer) -> LostFolder {
    let directory = |text: &str| Uuid::parse_str(text).ok().map(DirectoryId);
    LostFolder { voter: directory(&answer.lost_voter_directory), broker: directory(&answer.lost_broker_directory) }
}
