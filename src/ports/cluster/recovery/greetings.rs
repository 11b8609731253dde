//! Lets nodes of different histories, and empty controllers, hear of each other.
//!
//! | caller | calls | so that |
//! |---|---|---|
//! | a node that starts | all members, once | it does not serve if it was called lost |
//! | a node without a controller | the voters, often; the others, seldom | wiped controllers form no second cluster |
//! | the controller of a recovered cluster | the lost nodes | they retire, or join if they are empty |
//! | a node that finds its cluster to be a second one | all members, once | they stop too |

use super::hearing;
use super::recoverer::{Ending, Recoverer};
use crate::node::GREET_TIMEOUT;
use crate::second_cluster;
use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use highwater_ids::{BrokerId, ClusterId};
use highwater_platform::log_limit::LogLimit;
use highwater_platform::stop::stopped;
use highwater_platform::{clock, simulated};
use highwater_proto::cluster::{GreetRequest, Greeting};
use highwater_text::times;
use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// Together with `GREET_TIMEOUT`, these two must stay below the wait of an empty controller in `formation.rs`.
const SILENCE: Duration = Duration::from_millis(150);
const VOTER_PAUSE: Duration = Duration::from_millis(100);
const OTHER_PAUSE: Duration = Duration::from_secs(1);

static CONFLICTS: LazyLock<LogLimit> = LazyLock::new(LogLimit::default);

/// The addresses to call, each with the id of the voter or lost broker that is missed there.
type Targets = BTreeMap<String, Option<i32>>;

/// Runs until `stop`.
pub(crate) async fn run(recoverer: Recoverer, mut stop: watch::Receiver<bool>) {
    // The time of the next call to each address; `None` while a call is under way.
    let mut due = BTreeMap::<String, Option<Instant>>::new();
    let (recoverer, mut calls) = (&recoverer, FuturesUnordered::new());
    let mut tick = tokio::time::interval(VOTER_PAUSE);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            () = stopped(&mut stop) => return,
            Some((address, next)) = calls.next() => drop(due.insert(address, Some(next))),
            _ = tick.tick() => {
                if let Some(evidence) = recoverer.second_cluster_evidence.get() {
                    recoverer.greet_each_member().await;
                    return recoverer.end(Ending::GiveWay(evidence.clone()));
                }
                let now = clock::now();
                due.retain(|_, next| next.is_none_or(|next| next > now));
                for (address, voter) in recoverer.targets() {
                    if !due.contains_key(&address) {
                        due.insert(address.clone(), None);
                        calls.push(async move {
                            recoverer.greet(&address, voter).await;
                            (address, now + if voter.is_some() { Duration::ZERO } else { OTHER_PAUSE })
                        });
                    }
                }
            }
        }
    }
}

impl Recoverer {
    /// Asks the members whether this node was called lost while it was down. Does not return if it was.
    pub async fn greet_members(&self) {
        self.greet_each_member().await;
        if self.ending.borrow().is_some() {
            std::future::pending::<()>().await;
        }
    }

    async fn greet_each_member(&self) {
        join_all(self.members().keys().map(|address| self.greet(address, None))).await;
    }

    pub(super) async fn greet(&self, address: &str, missed_voter: Option<i32>) -> Option<Greeting> {
        let request = GreetRequest { caller: Some(self.greeting()), missed_voter };
        let Ok(Ok(peer)) = tokio::time::timeout(GREET_TIMEOUT, self.client(address).ok()?.greet(request)).await else {
            self.forget(address);
            return None;
        };
        self.hear(peer.get_ref(), false);
        Some(peer.into_inner())
    }

    /// Acts on another node's greeting. `is_missed` says that its cluster misses a node with this node's id and address.
    ///
    /// An empty second cluster dissolves, because it has nothing to lose, and no wait before its formation is long
    /// enough if all brokers are down.
    pub(super) fn hear(&self, peer: &Greeting, is_missed: bool) {
        let (me, image) = (self.greeting(), self.node.quorum.image());
        let Ok(peers_cluster) = peer.cluster_id.parse().map(ClusterId) else { return };
        let named = self.config.named_cluster();
        if self.node.cluster.known().is_none() {
            return if is_missed && named.is_none_or(|named| named == peers_cluster) {
                self.node.note_caller(peer.address.clone())
            };
        }
        if let Some(recovery) = hearing::retiring_recovery(&me, peer) {
            simulated::reached("a lost node retired");
            let (node, time) = (peer.node_id, times::shown(recovery.at_ms));
            return self.end(Ending::Retire(format!(
                "node {node} reports that the cluster was recovered without it at {time}"
            )));
        }
        let is_other_cluster = is_missed && !me.cluster_id.is_empty() && me.cluster_id != peer.cluster_id;
        let is_wanted = named == Some(image.cluster_id);
        let is_unused = image.brokers.is_empty() && image.topics.is_empty() && image.access.is_unused();
        if is_other_cluster && is_unused && !is_wanted {
            simulated::reached("a second cluster dissolved");
            logging::warn!(
                cluster = peer.cluster_id,
                "this node is in a new, empty cluster, but node {} of its former one is there; it starts again to join that",
                peer.node_id
            );
            return self.end(Ending::Dissolve);
        }
        let evidence = match is_other_cluster && second_cluster::gives_way(&image, peers_cluster, clock::wall_ms()) {
            true => Some(format!(
                "node {} at {} belongs to the older cluster {peers_cluster}, which misses node {}",
                peer.node_id, peer.address, me.node_id
            )),
            false => peer.second_cluster_evidence.clone().filter(|_| me.cluster_id == peer.cluster_id),
        };
        if let Some(evidence) = evidence.filter(|_| !is_wanted) {
            self.second_cluster_evidence.get_or_init(|| evidence);
            return;
        }
        let has_split =
            me.cluster_id == peer.cluster_id && me.recoveries != peer.recoveries && me.has_quorum && peer.has_quorum;
        if (is_other_cluster || (has_split && !peer.recoveries.is_empty())) && CONFLICTS.admit().is_some() {
            logging::error!(
                address = peer.address,
                cluster = peer.cluster_id,
                "node {} belongs to another cluster or history, which also has this node's address. Stop the side that \
                 you do not want, and move its data directories aside",
                peer.node_id
            );
        }
    }

    fn targets(&self) -> Targets {
        let quorum = &self.node.quorum;
        if !quorum.was_in_touch_within(SILENCE) {
            return self.members();
        }
        let image = quorum.image();
        if image.last_recovery().is_none() || !self.node.leadership().is_controller {
            return Targets::new();
        }
        let members = quorum.status().members;
        let lost = image.recoveries.all.iter().flat_map(|recovery| &recovery.lost);
        let absent = lost.filter(|node| members.iter().all(|member| member.address != node.address));
        // An empty broker may have joined a second cluster too.
        let is_missed = |id: &i32| {
            image.recoveries.awaited_voters.contains(id) || image.is_registered_before_recovery(BrokerId(*id))
        };
        absent.map(|node| (node.address.clone(), Some(node.id).filter(is_missed))).collect()
    }

    /// Returns the other members and the listed controllers; none while this node has no metadata.
    fn members(&self) -> Targets {
        let (config, image) = (&self.config, self.node.quorum.image());
        if self.node.cluster.known() != Some(image.lineage()) {
            return Targets::new();
        }
        let listed = config.controllers.iter().map(|(_, address)| address).chain(&config.bootstrap_controllers);
        let mut targets: Targets = listed.map(|address| (address.clone(), None)).collect();
        let lost = image.last_recovery().into_iter().flat_map(|recovery| &recovery.lost);
        let awaited = lost.filter(|node| image.recoveries.awaited_voters.contains(&node.id));
        targets.extend(awaited.map(|node| (node.address.clone(), Some(node.id))));
        for member in self.node.quorum.status().members {
            let BrokerId(id) = member.node.node;
            let voter = targets.entry(member.address).or_default();
            *voter = voter.or(member.voter.then_some(id));
        }
        targets.remove(&config.cluster_listener.advertised);
        targets
    }
}
