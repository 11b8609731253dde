//! Hands the leadership over when the controller has lost its vote, is far slower than the other voters, or misses
//! the brokers that they reach.
//!
//! A leader that became a learner leads on for ever, and voters of release 0.5 lack openraft's leader transfer. A voter
//! that hears a leader refuses its vote to others, but not once it has campaigned itself. So the remaining voters are
//! asked to campaign one after another. The highest id comes last: its vote is the highest of the term, so the others
//! grant it.
//!
//! ```text
//! leader, no voter ─→ Campaign: voter 2 (refused by 3) ─→ Campaign: voter 3 ─→ 2 grants it ─→ 3 leads
//! ```

use super::node::ClusterMember;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use highwater_client::peers;
use highwater_controller::fitness::Fitness;
use highwater_ids::{BrokerId, RaftIndex};
use highwater_metadata::quorum::status::{QuorumMember, QuorumStatus};
use highwater_metadata::raft::types::RaftNodeId;
use highwater_metadata::voters::rules::is_reachable;
use highwater_platform::address::host_and_port;
use highwater_proto::cluster::CampaignRequest;
use highwater_wire::grpc_error;
use std::sync::Arc;
use std::time::Duration;

const CAMPAIGN_TIMEOUT: Duration = Duration::from_millis(800);
/// The time that a candidate gives the brokers to respond. The controller fences nobody meanwhile.
const BROKERS_TIMEOUT: Duration = Duration::from_millis(500);
/// The time for an election, after voters have agreed to campaign.
const ELECTION_TIME: Duration = Duration::from_secs(2);
/// The controller's disk is slow if a flush takes this long, and this many times as long as a write of other voters.
const SLOW_FLUSH_MIN: Duration = Duration::from_millis(100);
const SLOW_FACTOR: u32 = 10;
/// Looks in a row that must find the disk slow, so that one stall moves nothing.
const SLOW_LOOKS_MIN: u32 = 5;

pub(crate) struct Handover {
    heeds_slowness: bool,
    fitness: Arc<Fitness>,
    /// The term of the last look, and its looks in a row that found this node slow.
    slow_looks: (u64, u32),
}

impl Handover {
    pub(crate) fn new(heeds_slowness: bool, fitness: Arc<Fitness>) -> Handover {
        Handover { heeds_slowness, fitness, slow_looks: (0, 0) }
    }

    /// Asks other voters to elect a leader, if this controller should not lead. Returns whether it did so. If that fails
    /// this node leads on, and tries again at a later look.
    pub(crate) async fn look(&mut self, node: &ClusterMember) -> bool {
        let status = node.quorum.status();
        let (candidates, reason) = self.candidates(&status, node.me, &self.fitness.slow_brokers());
        for candidate in &candidates {
            let voter = candidate.node;
            match ask_to_campaign(node, candidate, status.leadership.term, false).await {
                Ok(()) => logging::info!(%voter, "asked another voter to lead, because this controller {reason}"),
                Err(error) => logging::warn!(%voter, error, "cannot hand the leadership to another voter"),
            }
        }
        !candidates.is_empty()
    }

    /// Returns the voters to ask, in order, and the reason.
    fn candidates<'a>(
        &mut self,
        status: &'a QuorumStatus,
        me: RaftNodeId,
        slow: &[BrokerId],
    ) -> (Vec<&'a QuorumMember>, &'static str) {
        let Some(own) = status.members.iter().find(|m| m.voter && m.node == me) else {
            // Voters that lack a part of the log would only raise the term.
            return (voters_that_hold(status, status.last_log_index), "has lost its vote");
        };
        let (faster, term) = (far_faster_majority(status, own, slow), status.leadership.term);
        let before = if self.slow_looks.0 == term { self.slow_looks.1 } else { 0 };
        let looks = if self.heeds_slowness && !faster.is_empty() { before + 1 } else { 0 };
        self.slow_looks = (term, looks % SLOW_LOOKS_MIN);
        // A verdict has taken its time already, and a slow controller delays the changes that follow from it.
        let due_look = if slow.contains(&me.node) { 1 } else { SLOW_LOOKS_MIN };
        (
            if looks == due_look { faster } else { Vec::new() },
            if slow.contains(&me.node) { "is a slow broker" } else { "has a far slower disk" },
        )
    }
}

/// Asks the voters that reach most brokers to campaign, and waits for the election. Returns whether any of them agreed.
pub(crate) async fn offer_role(node: &ClusterMember) -> bool {
    let (status, mut was_accepted) = (node.quorum.status(), false);
    for candidate in voters_that_hold(&status, status.committed).into_iter().filter(|it| it.node != node.me) {
        if ask_to_campaign(node, candidate, status.leadership.term, true).await.is_ok() {
            logging::warn!(voter = %candidate.node,
                "asked another voter to lead, because it reaches the brokers that this node misses; look for a firewall");
            was_accepted = true;
        }
    }
    if was_accepted {
        let mut leadership = node.quorum.leadership();
        let _ = tokio::time::timeout(ELECTION_TIME, leadership.wait_for(|now| !now.is_controller)).await;
    }
    was_accepted
}

/// Tells whether most registered brokers respond to this node. It waits for no others, because the candidates must
/// campaign in quick succession, or the old controller wins again.
pub(crate) async fn reaches_most_brokers(node: &ClusterMember) -> bool {
    let image = node.quorum.image();
    let calls = image.brokers.iter().map(async |(id, broker)| {
        let endpoint = &broker.registration.cluster_endpoint;
        let address = host_and_port(&endpoint.host, endpoint.port);
        let call = peers::describe(node.quorum.connector(), &address, node.cluster.text());
        matches!(tokio::time::timeout(BROKERS_TIMEOUT, call).await, Ok(Ok(response)) if response.node_id == id.0)
    });
    let (mut calls, mut responses) = (FuturesUnordered::from_iter(calls), 0);
    while 2 * responses <= image.brokers.len() {
        let Some(responds) = calls.next().await else { return false };
        responses += usize::from(responds);
    }
    true
}

fn voters_that_hold(status: &QuorumStatus, index: RaftIndex) -> Vec<&QuorumMember> {
    let mut found: Vec<_> =
        status.members.iter().filter(|m| m.voter && is_reachable(m) && m.matched >= Some(index)).collect();
    found.sort_by_key(|m| m.node);
    found
}

/// Returns the voters that are far faster than the leader, if they can elect and commit without it. They need not have
/// its last entries, because a busy leader is always ahead. `slow` are the slow brokers.
fn far_faster_majority<'a>(
    status: &'a QuorumStatus,
    leader: &QuorumMember,
    slow: &[BrokerId],
) -> Vec<&'a QuorumMember> {
    let own_time = leader.write_time.unwrap_or_default();
    let mut faster = voters_that_hold(status, status.committed);
    let writes_faster =
        |m: &QuorumMember| m.write_time.is_some_and(|time| own_time >= SLOW_FLUSH_MIN.max(time * SLOW_FACTOR));
    let is_well =
        |m: &QuorumMember| !slow.contains(&m.node.node) && m.write_time.is_none_or(|time| time < SLOW_FLUSH_MIN);
    faster.retain(|m| writes_faster(m) || (slow.contains(&leader.node.node) && is_well(m)));
    if faster.len() > status.members.iter().filter(|m| m.voter).count() / 2 { faster } else { Vec::new() }
}

async fn ask_to_campaign(
    node: &ClusterMember,
    candidate: &QuorumMember,
    term: u64,
    if_reaches_brokers: bool,
) -> Result<(), String> {
    let request = CampaignRequest { cluster_id: node.cluster.text(), term, if_reaches_brokers };
    let asked = async {
        let mut client = peers::client(node.quorum.connector(), &candidate.address)?;
        client.campaign(request).await
    };
    let response = tokio::time::timeout(CAMPAIGN_TIMEOUT, asked).await.map_err(|_| "it does not answer")?;
    response.map(drop).map_err(|status| grpc_error::reason(&status))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_without_a_vote_hands_over_and_the_highest_id_campaigns_last() {
        let member = |n: u64, voter, matched| QuorumMember {
            node: RaftNodeId::from(n),
            voter,
            matched: Some(RaftIndex(matched)),
            heard: Some(Duration::ZERO),
            ..Default::default()
        };
        let mut status = QuorumStatus { last_log_index: RaftIndex(9), ..Default::default() };
        status.members =
            vec![member(4, true, 9), member(1, false, 9), member(3, true, 8), member(2, true, 9), member(5, false, 9)];
        let asked = |status: &QuorumStatus, me: u64| {
            Handover::new(true, Arc::default())
                .candidates(status, RaftNodeId::from(me), &[])
                .0
                .iter()
                .map(|m| m.node.node.0)
                .collect::<Vec<_>>()
        };
        assert_eq!(asked(&status, 1), [2, 4], "3 lacks an entry, 5 has no vote");
        assert!(asked(&status, 4).is_empty(), "it votes: nothing to hand over");
        status.members[0].heard = None;
        assert_eq!(asked(&status, 1), [2]);
    }

    #[test]
    fn a_slow_leader_hands_over_only_if_that_lasts_and_a_majority_is_far_faster() {
        // Returns the looks that hand over. Each look has the write times of the voters, the leader's first.
        let beside = |slow: &[BrokerId], is_enabled, looks: &[&[u64]]| {
            let mut handover = Handover::new(is_enabled, Arc::default());
            let hands_over = |look: &usize| {
                let members = (1..).zip(looks[*look]).map(|(n, ms)| QuorumMember {
                    node: RaftNodeId::from(n),
                    voter: true,
                    matched: Some(RaftIndex(0)),
                    heard: Some(Duration::ZERO),
                    write_time: Some(Duration::from_millis(*ms)),
                    ..Default::default()
                });
                let status = QuorumStatus { members: members.collect(), ..Default::default() };
                !handover.candidates(&status, RaftNodeId::from(1), slow).0.is_empty()
            };
            Vec::from_iter((0..looks.len()).filter(hands_over))
        };
        let handovers = |is_enabled, looks: &[&[u64]]| beside(&[], is_enabled, looks);
        let (slow, well): (&[u64], &[u64]) = (&[300, 2, 30], &[2, 2, 2]);
        assert_eq!(handovers(true, &[slow; 11]), [4, 9]);
        assert_eq!(handovers(true, &[&[300, 2, 300, 2, 2][..]; 5]), [4]);
        assert_eq!(beside(&[BrokerId(1)], true, &[well; 7]), [0, 5]);
        assert!(beside(&[BrokerId(2)], true, &[well; 5]).is_empty());
        assert!(handovers(false, &[slow; 11]).is_empty());
        assert!(handovers(true, &[slow, slow, slow, slow, well, slow]).is_empty());
        for times in [&[300, 2, 31][..], &[99, 1, 1], &[300, 1], &[300]] {
            assert!(handovers(true, &[times; 5]).is_empty(), "{times:?}");
        }
    }
}
