//! Fast failover: watches the leader's process, asks for pre-votes, and starts elections through openraft's public
//! calls.
//!
//! Each voter keeps one idle TCP connection to the leader. However the leader's process dies, the connection closes
//! within a millisecond. If a dial is then refused, that is proof enough to campaign.
//!
//! A firewall may let the leader's calls out and no call in. No broker then has a session. So a voter does not count the
//! messages of a leader that its own calls keep missing.
//!
//! A voter has a lease on its leader, and refuses every candidate while the lease lasts. It gives the lease up for a
//! candidate that it promised its vote. A voter of release 0.5 does that by campaigning itself, and openraft orders the
//! votes of one term by node id. So if a voter with a higher id promised its vote, the candidate raises its term once more.

use super::client::Transport;
use super::election_state::*;
use super::leader_signs::{LeaderSign, LeaderSigns};
use super::log_store::{LogReader, LogStoreError};
use super::state_machine::Raft;
use super::types::*;
use futures::stream::{FuturesUnordered, StreamExt};
use highwater_platform::network;
use highwater_platform::{clock, probe};
use openraft::ServerState;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// How often the voter checks whether to campaign when nothing happens.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// Timeouts for a dial of the leader, and for a pre-vote, which may include such a dial. Round trips are added.
const DIAL_TIMEOUT: Duration = Duration::from_millis(50);
const PRE_VOTE_TIMEOUT: Duration = Duration::from_millis(150);
/// Assumed for a voter whose round trip is not known yet.
const ROUND_TRIP_UNKNOWN: Duration = Duration::from_millis(150);
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
/// How often voters measure the round trips to each other.
const MEASURE_EVERY: Duration = Duration::from_millis(500);
/// A leader that so many measurements in a row have missed, while its messages came, counts as silent.
const MISSES_MAX: u32 = 5;
/// The pause before the idle connection to the leader is made again.
const RECONNECT: Duration = Duration::from_millis(50);

/// A voter's lease ends this long after it has last followed a leader. Only a candidate without a promise waits for that.
const LEASE: Duration = Duration::from_secs(5);

/// Cheap to clone. All clones share one voter's state.
#[derive(Clone)]
pub(crate) struct Failover {
    raft: Raft,
    me: RaftNodeId,
    transport: Transport,
    log: LogReader,
    election_state: Arc<Mutex<ElectionState>>,
    /// Wakes the campaigning task when the election state has changed.
    changed: Arc<Notify>,
    /// When the Raft core last took a message of a leader that can commit.
    followed: Arc<Mutex<Option<Instant>>>,
    /// A leader's vote, and how many measurements in a row have missed that leader.
    misses: Arc<Mutex<(Option<Vote>, u32)>>,
    /// Whether a majority has let this node campaign since its start.
    has_stood: Arc<AtomicBool>,
    /// When the Raft core got the append that it has not finished yet.
    pub appending_since: Arc<Mutex<Option<Instant>>>,
    pub signs: Arc<LeaderSigns>,
}

impl Failover {
    /// Spawns its tasks on the current runtime; they end with the Raft core.
    pub(crate) fn start(
        raft: Raft,
        me: RaftNodeId,
        transport: Transport,
        log: LogReader,
        silence: Duration,
    ) -> Failover {
        let election_state = Arc::new(Mutex::new(ElectionState::new(me, silence, clock::now())));
        let (changed, followed, misses, has_stood, appending_since, signs) = Default::default();
        let failover = Failover {
            raft,
            me,
            transport,
            log,
            election_state,
            changed,
            followed,
            misses,
            has_stood,
            appending_since,
            signs,
        };
        tokio::spawn(failover.clone().watch_leader());
        tokio::spawn(failover.clone().campaign_when_due());
        tokio::spawn(failover.clone().measure_round_trips());
        failover
    }

    /// Notes a message that a leader sent under this vote.
    pub(crate) fn heard_leader(&self, vote: &Vote) {
        let current = self.raft.metrics().borrow_watched().vote;
        if *vote >= current && *self.misses.lock() != (Some(*vote), MISSES_MAX) {
            let now = clock::now();
            let mut election_state = self.election_state.lock();
            election_state.heard_leader(now);
            election_state.patience.note_message(*vote, now);
            self.signs.note(vote.leader_id.node_id.node, LeaderSign { at: now, is_closed: false });
        }
    }

    /// Notes that the Raft core took a message of a leader that a majority answers.
    pub(crate) fn note_followed(&self) {
        *self.followed.lock() = Some(clock::now());
    }

    /// Returns for how long this node has followed no leader that can commit; `None` if it never followed one.
    pub(crate) fn followed_age(&self) -> Option<Duration> {
        self.followed.lock().map(|at| clock::now().saturating_duration_since(at))
    }

    /// Returns how long a message to this member takes, there and back, if that is known.
    pub(crate) fn round_trip(&self, member: RaftNodeId) -> Option<Duration> {
        self.transport.round_trips().to(member)
    }

    /// Answers another voter's pre-vote.
    pub(crate) async fn pre_vote(&self, asked: &PreVote) -> Result<PreVoteAnswer, LogStoreError> {
        let mine = self.log.last_log_id()?;
        let mut dialed = None;
        loop {
            let view = self.view();
            let pre_vote_decision =
                self.election_state.lock().pre_vote_decision(&view, asked, mine, dialed, clock::now());
            match pre_vote_decision {
                PreVoteDecision::Answer(answer) => {
                    logging::debug!(candidate = %asked.candidate, ?answer, "pre-vote");
                    self.changed.notify_one();
                    return Ok(answer);
                }
                PreVoteDecision::Dial(leader) => {
                    let target = self.address(leader).map(probe::Target::Name);
                    let refused = match target {
                        Some(target) => is_refused(probe::probe(&target, self.dial_timeout(leader)).await),
                        None => false,
                    };
                    if refused {
                        self.election_state.lock().note_leader_gone(leader, clock::now());
                    }
                    dialed = Some(leader);
                }
            }
        }
    }

    /// Prepares the answer to a real vote request. Returns this voter's present vote if it gives up its lease on that
    /// leader. openraft then treats the election as one that the leader has asked for.
    pub(crate) fn prepare_vote(&self, candidate: &Vote) -> Option<Vote> {
        let (view, now) = (self.view(), clock::now());
        let is_promised = {
            let mut election_state = self.election_state.lock();
            election_state.delay_campaign(&view, now);
            election_state.note_vote_request(candidate.leader_id.node_id, now)
        };
        let gives_up = is_promised || self.followed_age().is_none_or(|age| age > LEASE);
        gives_up.then(|| self.raft.metrics().borrow_watched().vote)
    }

    fn view(&self) -> View {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let leads = metrics.state == ServerState::Leader;
        let members = &metrics.membership_config;
        let others = members.membership().voter_ids().filter(|voter| *voter != self.me);
        View {
            leader: if leads { Some(self.me) } else { metrics.current_leader },
            voters: members.membership().get_joint_config().clone(),
            flush: self.log.flush_time(clock::now()),
            round_trip: self.transport.round_trips().longest(others).unwrap_or_default(),
            is_member: members.membership().get_node(&self.me).is_some(),
            members_at: *members.log_id(),
            members_committed: *members.log_id() <= metrics.last_applied,
            had_vote: metrics.committed_membership_config.voter_ids().any(|voter| voter == self.me),
        }
    }

    fn dial_timeout(&self, node: RaftNodeId) -> Duration {
        DIAL_TIMEOUT + self.round_trip(node).unwrap_or(ROUND_TRIP_UNKNOWN) * 2
    }

    fn address(&self, node: RaftNodeId) -> Option<String> {
        Some(self.transport.addresses.current(node, &self.stored_address(node)?))
    }

    fn stored_address(&self, node: RaftNodeId) -> Option<String> {
        let members = self.raft.metrics().borrow_watched().membership_config.clone();
        members.membership().get_node(&node).map(|n| n.address.clone())
    }

    /// Returns how long a message to the farthest other voter takes, there and back.
    pub(crate) fn voters_round_trip(&self) -> Duration {
        self.view().round_trip
    }

    /// Returns how long this node's disk takes for a flush, or zero if nothing can be waiting for one now.
    pub(crate) fn flush_delay(&self) -> Duration {
        self.log.flush_delay(clock::now())
    }

    /// Whether this node had a vote and the group went on without it.
    pub(crate) fn is_removed(&self) -> bool {
        let view = self.view();
        self.election_state.lock().is_removed(&view)
    }

    async fn campaign_when_due(self) {
        let mut said_removed = false;
        loop {
            let now = clock::now();
            let view = self.view();
            let (due, removed) = {
                let mut election_state = self.election_state.lock();
                (election_state.campaign_at(&view, now), election_state.is_removed(&view))
            };
            if removed && !said_removed {
                logging::warn!(
                    "this controller was removed from the quorum: it does not campaign, and no longer learns of \
                     changes of the cluster. Stop it, or restart it. After a restart it joins as a member without a \
                     vote, and `highwater quorum add {}` gives it a vote",
                    self.me.node
                );
            }
            said_removed = removed;
            if due.is_some_and(|at| at <= now) {
                self.election_state.lock().campaign_began(&view, now);
                if self.campaign(&view, now).await.is_err() {
                    return; // The core has stopped.
                }
                self.election_state.lock().campaign_ended(clock::now());
                continue;
            }
            let wait = due.map_or(LOOK_EVERY, |at| at.saturating_duration_since(now).min(LOOK_EVERY));
            tokio::select! {
                () = tokio::time::sleep(wait) => {}
                () = self.changed.notified() => {}
            }
            if self.raft.metrics().borrow_watched().running_state.is_err() {
                return;
            }
        }
    }

    /// Asks the other voters for pre-votes, and stands for election if a majority would vote for this node.
    async fn campaign(&self, view: &View, began: Instant) -> Result<(), Fatal> {
        let last_log_id = match self.log.last_log_id() {
            Ok(last_log_id) => last_log_id,
            Err(error) => {
                logging::error!(%error, "cannot campaign");
                return Ok(());
            }
        };
        let asked = PreVote { candidate: self.me, last_log_id, flush: view.flush, members_at: view.members_at };
        let mut answers: FuturesUnordered<_> = view
            .others(self.me)
            .into_iter()
            .filter_map(|voter| self.stored_address(voter).map(|address| (voter, address)))
            .map(|(voter, address)| async move {
                // Time for the way there, the voter's dial of the leader, and the way back.
                let far = self.round_trip(voter).unwrap_or(ROUND_TRIP_UNKNOWN).max(view.round_trip);
                (voter, self.transport.pre_vote(voter, address, &asked, PRE_VOTE_TIMEOUT + far * 4).await)
            })
            .collect();
        let (mut granted, mut answered) = (BTreeSet::from([self.me]), BTreeSet::from([self.me]));
        while !view.is_quorum(&granted) {
            let answer = answers.next().await;
            answered.extend(answer.iter().filter(|(_, answer)| answer.is_ok()).map(|(voter, _)| *voter));
            match answer {
                None => {
                    if !view.is_quorum(&answered) {
                        self.election_state.lock().note_no_majority();
                    }
                    logging::debug!(?granted, "no majority misses the leader");
                    return Ok(());
                }
                Some((voter, Ok(PreVoteAnswer::Granted))) => {
                    granted.insert(voter);
                }
                Some((_, Ok(PreVoteAnswer::NotAVoter))) => {
                    self.election_state.lock().note_removal(&asked);
                    return Ok(());
                }
                // This voter does not agree. If its log is longer, it campaigns itself.
                Some((voter, answer)) => logging::debug!(%voter, ?answer, "no pre-vote"),
            }
        }
        {
            let (mut election_state, now) = (self.election_state.lock(), clock::now());
            if election_state.yields_to_stronger(view, now) {
                return Ok(());
            }
            election_state.election_began(now);
        }
        if self.ends_old_leases(&granted).await {
            return Ok(());
        }
        let outranked = granted.iter().any(|voter| *voter > self.me);
        logging::info!(after = ?clock::now().saturating_duration_since(began), ?granted, "this node campaigns");
        for _ in 0..if outranked { 2 } else { 1 } {
            self.raft.trigger().elect(false).await?;
        }
        Ok(())
    }

    /// A voter of release 0.5 keeps its lease if the candidate is its own leader, as this node may be after a restart. So
    /// the first election asks such voters to campaign instead. Returns whether one of them does so.
    async fn ends_old_leases(&self, granted: &BTreeSet<RaftNodeId>) -> bool {
        let led = self.raft.metrics().borrow_watched().vote.leader_id;
        if self.has_stood.swap(true, Ordering::Relaxed) || led.node_id != self.me {
            return false;
        }
        let mut has_asked = false;
        for voter in granted.iter().copied().filter(|voter| *voter != self.me) {
            let Some(address) = self.stored_address(voter) else { continue };
            let caller = self.transport.caller(voter, address);
            let timeout = CONNECT_TIMEOUT + self.round_trip(voter).unwrap_or(ROUND_TRIP_UNKNOWN) * 2;
            let asked = tokio::time::timeout(timeout, caller.ask_old_voter_to_campaign(led.term)).await;
            has_asked |= matches!(asked, Ok(Ok(true)));
        }
        has_asked
    }

    /// Keeps an idle connection to the leader, and dials the leader when that breaks.
    async fn watch_leader(self) {
        loop {
            if self.raft.metrics().borrow_watched().running_state.is_err() {
                return;
            }
            let leader = leader_to_watch(&self.raft.metrics().borrow_watched(), self.me);
            let Some((leader, address)) = leader.and_then(|l| Some((l, self.address(l)?))) else {
                self.await_other_leader(leader).await;
                continue;
            };
            let gone = tokio::select! {
                () = self.await_other_leader(Some(leader)) => continue,
                gone = self.watch_process(leader, &address) => gone,
            };
            if gone
                && self.view().leader == Some(leader)
                && self.election_state.lock().note_leader_gone(leader, clock::now())
            {
                logging::info!(%leader, address, "the leader's process is gone");
                self.changed.notify_one();
            }
            tokio::select! {
                () = self.await_other_leader(Some(leader)) => {}
                () = tokio::time::sleep(RECONNECT) => {}
            }
        }
    }

    /// Resolves when the connection to the leader has ended or could not be made. Returns whether a dial then found
    /// that the process is gone.
    async fn watch_process(&self, leader: RaftNodeId, address: &str) -> bool {
        let by_name = || probe::Target::Name(address.to_string());
        // A port that requires TLS would close an idle connection without a handshake.
        let Ok(mut stream) = self.transport.connector.dial(address, CONNECT_TIMEOUT).await else {
            return is_refused(probe::probe(&by_name(), self.dial_timeout(leader)).await);
        };
        let target = probe::Target::Address(stream.peer().address);
        network::closed(&mut stream).await;
        self.signs.note(leader.node, LeaderSign { at: clock::now(), is_closed: true });
        drop(stream);
        let outcome = probe::probe(&target, self.dial_timeout(leader)).await;
        // After the connection has broken, silence is proof as well: the host is gone, and its address with it.
        is_refused(outcome) || outcome == probe::Outcome::Silent
    }

    /// Measures the round trips to the other voters. A leader learns those to all members from its heartbeats.
    async fn measure_round_trips(self) {
        while self.raft.metrics().borrow_watched().running_state.is_ok() {
            let members = self.raft.metrics().borrow_watched().membership_config.clone();
            let members = members.membership();
            self.transport.round_trips().retain(|peer| members.get_node(peer).is_some());
            let voters: BTreeSet<RaftNodeId> = members.voter_ids().collect();
            if voters.contains(&self.me) {
                let others = members.nodes().filter(|(node, _)| voters.contains(node) && **node != self.me);
                let measured = others.map(async |(node, at)| {
                    self.note_ping(*node, self.transport.ping(*node, &at.address).await);
                });
                futures::future::join_all(measured).await;
            }
            tokio::time::sleep(MEASURE_EVERY).await;
        }
    }

    fn note_ping(&self, voter: RaftNodeId, has_arrived: bool) {
        let vote = self.raft.metrics().borrow_watched().vote;
        if vote.leader_id.node_id != voter {
            return;
        }
        let is_miss = !has_arrived && self.followed_age().is_some_and(|age| age < MEASURE_EVERY);
        let mut misses = self.misses.lock();
        let before = if misses.0 == Some(vote) { misses.1 } else { 0 };
        *misses = (Some(vote), if is_miss { MISSES_MAX.min(before + 1) } else { 0 });
        if before < MISSES_MAX && misses.1 == MISSES_MAX {
            logging::warn!(leader = %voter, "this node hears the controller, but cannot call it; check its cluster port");
        }
    }

    /// Resolves when this node is to watch another leader than `than`, or when the Raft core ends.
    async fn await_other_leader(&self, than: Option<RaftNodeId>) {
        let mut metrics = self.raft.metrics();
        let changed = metrics.wait_until(|now| leader_to_watch(now, self.me) != than || now.running_state.is_err());
        let _ = changed.await;
    }
}

/// Returns the leader whose process this node watches; none while it has no vote. Both the task that watches and the
/// wait for another leader use this answer. If they disagreed, the task would start that wait over and over.
fn leader_to_watch(metrics: &RaftMetrics, me: RaftNodeId) -> Option<RaftNodeId> {
    let votes = metrics.membership_config.membership().voter_ids().any(|voter| voter == me);
    metrics.current_leader.filter(|leader| votes && *leader != me)
}

fn is_refused(outcome: probe::Outcome) -> bool {
    matches!(outcome, probe::Outcome::Refused | probe::Outcome::Unreachable)
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_ids::*;
    use std::collections::BTreeMap;
    use uuid::Uuid;

    #[test]
    fn only_a_voter_watches_and_never_itself() {
        let ids = [1, 2, 3].map(|n| RaftNodeId { node: BrokerId(n), directory: DirectoryId(Uuid::from_u128(1)) });
        let [one, two, learner] = ids;
        let nodes: BTreeMap<_, _> = ids.into_iter().map(|id| (id, RaftNode::default())).collect();
        let mut metrics = RaftMetrics::new_initial(one);
        assert_eq!(leader_to_watch(&metrics, one), None, "nobody leads");
        let membership = openraft::Membership::new(vec![BTreeSet::from([one, two])], nodes).unwrap();
        metrics.membership_config = Arc::new(Membership::new(None, membership));
        metrics.current_leader = Some(two);
        assert_eq!([one, two, learner].map(|me| leader_to_watch(&metrics, me)), [Some(two), None, None]);
    }
}
