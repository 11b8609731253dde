//! Forms a cluster, or joins the existing one.
//!
//! ```text
//! metadata in the folder? ─ yes ─→ start
//!      no: ask every listed controller
//!        a member of a cluster has called one of them → join that cluster, once it has a controller
//!        one belongs to a cluster ───────────────────→ join it (by its controller)
//!        one has `existing_cluster`, or this node has → wait for that cluster
//!        all answer, all empty, mine is the lowest id → initialize with all of them as voters
//!        anything else ───────────────────────────────→ wait, and log the reason
//! ```

use self::decision::{Decision, PeerState, decide, decide_existing};
use super::joining::join;
use super::node::{ClusterMember, GREET_TIMEOUT, parse_cluster};
use super::refill::LostFolder;
use super::second_cluster;
use super::wait_logger::WaitLogger;
use highwater_client::peers;
use highwater_config::node::NodeConfig;
use highwater_ids::*;
use highwater_metadata::levels::Level;
use highwater_metadata::raft::types::RaftNodeId;
use highwater_platform::{clock, random};
use highwater_telemetry::health::Health;
use highwater_wire::grpc_error;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::broadcast::error::RecvError;
use uuid::Uuid;

mod bootstrap;
mod decision;

/// Pause between two attempts.
const LOOK_EVERY_MS: std::ops::Range<u64> = 150..300;
/// The time in which the members of a cluster that has lost its controllers find a new one; see `recovery/greetings.rs`.
/// Their last call may have begun while this machine dropped packets, and the next one waits for its timeout.
const CALLS_COME_WITHIN: Duration = GREET_TIMEOUT.saturating_add(Duration::from_millis(400));
const LOOK_FOR_CALLS_EVERY: Duration = Duration::from_millis(20);
/// Times that a node asks for its earlier folders, if it was admitted but never got the answer.
const ASKED_AGAIN_MAX: u32 = 10;
/// Looks without the cluster's metadata after which a node asks to join again.
const LOOKS_BEFORE_JOINING_AGAIN: u32 = 15;

#[derive(Debug, thiserror::Error)]
pub enum FormationError {
    #[error(
        "the listed controllers belong to different clusters ({0}): point `controllers` at nodes of one cluster only"
    )]
    TwoClusters(String),
    #[error("the metadata quorum on this node stopped: {0}")]
    Quorum(String),
    #[error("`controllers` is empty: list the initial controllers as id@host:port, the same list on every node")]
    NoControllers,
}

const CALLER_ADVICE: &str = ". If you have given that cluster up, stop its remaining nodes";

/// The time after which a node reports why it cannot join.
const JOINS_WITHIN: Duration = Duration::from_secs(2);

/// Returns once this node belongs to a cluster and its image has the cluster's id. If the folder is new, also returns
/// the earlier folders of this node id.
pub async fn form(
    node: &ClusterMember,
    config: &NodeConfig,
    health: &Health,
) -> Result<(ClusterId, LostFolder), FormationError> {
    if config.controllers.is_empty() && config.bootstrap_controllers.is_empty() {
        return Err(FormationError::NoControllers);
    }
    let mut addresses: BTreeMap<BrokerId, String> = config.controllers.iter().cloned().collect();
    let mut report = WaitLogger::default();
    let (mut lost, mut failing_since) = (LostFolder::default(), None);
    let (mut ask_again, mut empty_looks) = (AskAgain::default(), 0u32);
    if config.is_controller && !config.is_new_cluster && node.cluster.known().is_none() {
        wait_for_calls(node).await;
    }
    loop {
        let initialized = node.quorum.is_initialized().await.map_err(|e| FormationError::Quorum(e.to_string()))?;
        if initialized {
            let cluster = node.quorum.image().cluster_id;
            if cluster != ClusterId::default() {
                if ask_again.is_due() {
                    let via = node.leader().map(|(_, address)| address).into_iter().chain(addresses.values().cloned());
                    match join(node, config, via.collect()).await {
                        Ok(found) => return Ok((cluster, found)),
                        Err(why) => report.log_reason(&format!(
                            "cannot ask the controller which data folders this node had before: {why}"
                        )),
                    }
                    tokio::time::sleep(Duration::from_millis(random::between(LOOK_EVERY_MS))).await;
                    continue;
                }
                return Ok((cluster, lost));
            }
            report.log_reason("waiting for the cluster's metadata");
            // A controller that is deposed may have sent its vote, and lost the entry that admitted this node.
            empty_looks = empty_looks.wrapping_add(1);
            if empty_looks.is_multiple_of(LOOKS_BEFORE_JOINING_AGAIN)
                && let Ok(found) = join(node, config, addresses.values().cloned().collect()).await
            {
                (lost, ask_again) = (found, AskAgain::default());
            }
        } else {
            let identified = bootstrap::identify(node, &config.bootstrap_controllers, &mut addresses).await;
            let decision = match (node.caller(), identified) {
                (Some(caller), _) => Decision::JoinCaller(caller),
                (None, Ok(())) if config.existing_cluster.is_some() => {
                    decide_existing(node.me, config.named_cluster(), ask_all(node, &addresses).await)
                }
                (None, Ok(())) => {
                    decide(node.me, addresses.contains_key(&node.me.node), &ask_all(node, &addresses).await)
                }
                (None, Err(reason)) => Decision::Wait(reason),
            };
            match decision {
                Decision::Conflict(clusters) => return Err(FormationError::TwoClusters(clusters)),
                Decision::Wait(reason) => report.log_reason(&reason),
                Decision::AwaitExisting(configured) => health.starting(format!(
                    "node {configured} has `existing_cluster` set, and no listed controller responds as a member of that \
                     cluster. Start the nodes that have kept their data. To begin a new cluster, as for a restore, \
                     remove the setting"
                )),
                Decision::Join(_) | Decision::JoinCaller(_) => {
                    match join(node, config, decision.addresses(&addresses)).await {
                        Ok(found) => {
                            lost = found;
                            ask_again = AskAgain::default();
                            health.starting("joined; waiting for the cluster's metadata");
                        }
                        Err(why) => {
                            ask_again = AskAgain { left: ASKED_AGAIN_MAX };
                            // A cluster that is just being formed has no controller either.
                            if clock::now() >= *failing_since.get_or_insert_with(clock::now) + JOINS_WITHIN {
                                let stray = match decision {
                                    Decision::JoinCaller(_) => CALLER_ADVICE,
                                    _ => "",
                                };
                                health.starting(format!("cannot join the cluster yet: {why}{stray}"));
                            }
                        }
                    }
                }
                Decision::Initialize(voters) => {
                    let voters: BTreeMap<RaftNodeId, String> = voters
                        .into_iter()
                        .filter_map(|id| addresses.get(&id.node).map(|address| (id, address.clone())))
                        .collect();
                    // A kill between storing the id and starting Raft leaves the id in the folder. Use it again.
                    let cluster = node.cluster.known().map_or_else(second_cluster::new_id, |known| known.cluster);
                    logging::info!(%cluster, voters = voters.len(), "forming a new cluster");
                    if let Err(error) = node.quorum.initialize(cluster, voters).await {
                        report.log_reason(&format!("cannot form the cluster yet: {error}"));
                    }
                }
            }
        }
        pause(node).await;
    }
}

/// Waits for the next attempt. Ends early when the cluster's metadata arrives.
async fn pause(node: &ClusterMember) {
    let mut updates = node.quorum.subscribe();
    let arrives = async {
        while node.quorum.image().cluster_id == ClusterId::default() {
            if matches!(updates.recv().await, Err(RecvError::Closed)) {
                std::future::pending::<()>().await;
            }
        }
    };
    let _arrived_or_not = tokio::time::timeout(Duration::from_millis(random::between(LOOK_EVERY_MS)), arrives).await;
}

/// Keeps wiped controllers from forming a second cluster beside the brokers of the first. Ends early once a cluster has
/// shown itself.
async fn wait_for_calls(node: &ClusterMember) {
    let shown = async {
        while node.caller().is_none() && node.cluster.known().is_none() {
            tokio::time::sleep(LOOK_FOR_CALLS_EVERY).await;
        }
    };
    let _shown_or_not = tokio::time::timeout(CALLS_COME_WITHIN, shown).await;
}

/// Counts the repetitions of a join whose answer was lost. The join may have succeeded, and then the log arrives, but
/// this node has not heard of its earlier folders. Joining again is safe.
#[derive(Default)]
struct AskAgain {
    left: u32,
}

impl AskAgain {
    fn is_due(&mut self) -> bool {
        let due = self.left > 0;
        self.left = self.left.saturating_sub(1);
        due
    }
}

async fn ask_all(node: &ClusterMember, addresses: &BTreeMap<BrokerId, String>) -> BTreeMap<BrokerId, PeerState> {
    let others = addresses.iter().filter(|(id, _)| **id != node.me.node);
    let asked = others.map(|(id, address)| async move { (*id, ask(node, *id, address).await) });
    futures::future::join_all(asked).await.into_iter().collect()
}

async fn ask(node: &ClusterMember, id: BrokerId, address: &str) -> PeerState {
    let answer = match peers::describe(node.quorum.connector(), address, node.cluster.text()).await {
        Ok(answer) => answer,
        Err(status) => return PeerState::Silent(format!("{address}: {}", grpc_error::reason(&status))),
    };
    if answer.node_id != id.0 {
        return PeerState::Silent(format!("{address} answers as node {}: correct `controllers`", answer.node_id));
    }
    if let Err(why) = super::old_nodes::check(&answer, Level::OLDEST) {
        return PeerState::Silent(why);
    }
    let directory = Uuid::parse_str(&answer.directory_id).map(DirectoryId);
    match (answer.initialized, parse_cluster(&answer.cluster_id), directory) {
        (true, Ok(cluster), _) => PeerState::Member(cluster),
        (false, _, _) if !answer.called_by.is_empty() => PeerState::Called(answer.called_by),
        (false, _, _) if answer.has_existing_cluster => PeerState::Joining,
        (false, _, Ok(directory)) => PeerState::Empty(directory),
        _ => PeerState::Silent(format!("{address} answers in a way this version does not know")),
    }
}
