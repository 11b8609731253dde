//! Decides when a voter may campaign, and which candidates it lets campaign. [`failover`](super::failover) carries the
//! decisions out.
//!
//! openraft's own election timers are off. They wait out a lease even if the leader is known to be dead, and a node
//! that wakes from a pause would campaign at once and depose a healthy leader. Instead, a candidate first asks a
//! majority whether *they* miss the leader too, as in Raft's pre-vote (Ongaro's thesis, §9.6):
//!
//! ```text
//! leader's connection breaks ─→ dial it ─→ refused ─→ gone ──┐
//! nothing heard from it for a while ─────────────────────────┴→ my turn? ─→ pre-vote ─→ a majority agrees ─→ elect
//!                                                                             └→ "my log is longer, I campaign"
//! ```
//!
//! Safety does not rest on these decisions: votes still compare terms and logs, and reads need a quorum.

use super::patience::Patience;
use super::types::*;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// How long a voter hears no live leader before it campaigns. Each further place in line waits one more step. This is
/// far above a leader's stalls on a loaded machine (75 ms is ordinary, a slow fsync can take 200). It can be this long
/// because a silent failure is rare, and because brokers have to wait for their sessions (1.5 s) anyway.
pub(crate) const SILENCE: Duration = Duration::from_millis(450);
const SILENCE_STEP: Duration = Duration::from_millis(60);
/// A voter that heard the leader within this time says so to a candidate.
const HEARD_WITHIN: Duration = Duration::from_millis(250);
/// The time between the survivors' turns when the leader is known to be gone.
const TURN: Duration = Duration::from_millis(20);
/// The wait after a campaign before the next try, besides the flushes of its election. It doubles with each failed
/// campaign in a row, at most [`RETRIES_DOUBLED_MAX`] times, so that a slow election is not overtaken by the next one.
const RETRY: Duration = Duration::from_millis(120);
const RETRIES_DOUBLED_MAX: u32 = 4;
/// The wait after letting another voter campaign. It doubles as above, for the same reason.
const GRANT_WAIT: Duration = Duration::from_millis(300);
const RETRY_STEP: Duration = Duration::from_millis(40);
/// Flushes of the longest election, one after another, before the others hear the new leader. The candidate writes its
/// vote (twice if it is outranked). A voter writes its vote (twice in release 0.5). The new leader writes its
/// leadership and its first entry. On a slow disk this takes longer than all the other waits here. It has to be waited
/// for, because an election that is overtaken by the next one elects nobody.
const ELECTION_FLUSHES: u32 = 6;
/// Round trips of a campaign before the others hear the new leader: the pre-vote, the vote, and the leader's first
/// entry.
const ELECTION_ROUND_TRIPS: u32 = 3;
/// Flushes by which a leader's messages may be late, because it writes to its disk in between.
const SILENCE_FLUSHES: u32 = 2;
/// How long a pre-vote is a promise of the real vote, besides the flushes of the candidate.
const GRANT_HOLDS: Duration = Duration::from_millis(500);
/// The longest flush time that a candidate is believed.
const FLUSH_MAX: Duration = Duration::from_secs(1);
/// A longer gap between two looks at the clock was a pause of this node. It says nothing of the leader and is not
/// counted.
const PAUSE_MIN: Duration = Duration::from_millis(150);

/// A candidate's question to another voter: "Would you vote for me?"
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreVote {
    pub(crate) candidate: RaftNodeId,
    pub(crate) last_log_id: Option<LogId>,
    /// How long the candidate's disk takes for a flush.
    pub(crate) flush: Duration,
    /// The log entry with the newest list of members that the candidate knows.
    pub(crate) members_at: Option<LogId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PreVoteAnswer {
    Granted,
    /// The leader was heard a moment ago, or answers when it is dialled.
    LeaderLives,
    /// The voter's log is longer, and it campaigns itself.
    LongerLog,
    /// The voter campaigns itself, has let another one campaign, or is still writing for an election.
    Busy,
    /// The candidate lost its vote by a committed change of the members that it does not know.
    NotAVoter,
}

/// The Raft core's state that decisions are based on.
#[derive(Clone, Debug, Default)]
pub(crate) struct View {
    pub leader: Option<RaftNodeId>,
    /// The voter sets, each of which needs a majority: one, or two while the members change.
    pub voters: Vec<BTreeSet<RaftNodeId>>,
    /// How long a flush of the Raft log takes here, by recent flushes.
    pub flush: Duration,
    /// The round trip to the farthest other voter. It is added to every wait for another node.
    pub round_trip: Duration,
    /// Whether this node is a member by its newest list of members.
    pub is_member: bool,
    /// The log entry with that list, and whether it is committed.
    pub members_at: Option<LogId>,
    pub members_committed: bool,
    /// Whether this node votes by its newest committed list.
    pub had_vote: bool,
}

impl View {
    fn is_voter(&self, node: RaftNodeId) -> bool {
        self.voters.iter().any(|set| set.contains(&node))
    }

    /// Whether `nodes` contains a majority of every voter set.
    pub(crate) fn is_quorum(&self, nodes: &BTreeSet<RaftNodeId>) -> bool {
        !self.voters.is_empty() && self.voters.iter().all(|set| set.intersection(nodes).count() > set.len() / 2)
    }

    /// The voters other than `me` and the leader.
    pub(crate) fn others(&self, me: RaftNodeId) -> BTreeSet<RaftNodeId> {
        let all = self.voters.iter().flatten().copied();
        all.filter(|node| *node != me && Some(*node) != self.leader).collect()
    }

    /// The place of `me` in the line of candidates. The highest id is first, because votes of one term are ordered by
    /// id.
    fn place(&self, me: RaftNodeId) -> u32 {
        let before = self.others(me).into_iter().filter(|other| *other > me).count();
        u32::try_from(before).unwrap_or(u32::MAX)
    }
}

/// A voter's reaction to another's pre-vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PreVoteDecision {
    Answer(PreVoteAnswer),
    /// Dial the leader first, and ask again with the result.
    Dial(RaftNodeId),
}

/// One voter's knowledge of its leader and of elections under way.
pub(crate) struct ElectionState {
    me: RaftNodeId,
    /// How long the first voter in line hears no live leader before it campaigns: [`SILENCE`] in a node.
    silence: Duration,
    pub(super) patience: Patience,
    /// When a leader or a candidate was last heard, or when this node began to listen.
    heard: Instant,
    /// The leader that a dial found gone, and since when.
    gone: Option<(RaftNodeId, Instant)>,
    not_before: Instant,
    /// The start of an election, its own or another's, that this voter takes part in and that has not shown a leader
    /// yet.
    election: Option<Instant>,
    /// The candidate that this voter last let campaign.
    granted: Option<Grant>,
    /// True while this voter asks for pre-votes.
    asking: bool,
    /// Campaigns since this voter last heard a leader.
    campaigns: u32,
    last_checked: Instant,
    /// This node had a vote at some time since its start.
    voted: bool,
    /// An outdated list of members that still counts this node as a voter. Another voter knows a newer one.
    outdated_members_at: Option<LogId>,
}

#[derive(Clone, Copy, Debug)]
struct Grant {
    to: RaftNodeId,
    at: Instant,
    flush: Duration,
    round_trip: Duration,
    /// The candidate's log is longer, or else its id is higher, so it is the one to win.
    is_stronger: bool,
}

impl ElectionState {
    pub(crate) fn new(me: RaftNodeId, silence: Duration, now: Instant) -> ElectionState {
        ElectionState {
            me,
            silence,
            patience: Patience::default(),
            heard: now,
            gone: None,
            not_before: now,
            election: None,
            granted: None,
            asking: false,
            campaigns: 0,
            last_checked: now,
            voted: false,
            outdated_members_at: None,
        }
    }

    /// Notes a message of a live leader.
    pub(crate) fn heard_leader(&mut self, now: Instant) {
        self.heard = now;
        self.gone = None;
        self.campaigns = 0;
        self.not_before = now;
        self.election = None;
    }

    /// Notes that the leader is gone: a dial was refused, or not answered after its connection broke. Returns whether
    /// that is news.
    pub(crate) fn note_leader_gone(&mut self, leader: RaftNodeId, now: Instant) -> bool {
        let is_news = self.gone.is_none_or(|(known, _)| known != leader);
        if is_news {
            self.gone = Some((leader, now));
        }
        is_news
    }

    fn gone_since(&self, leader: RaftNodeId) -> Option<Instant> {
        self.gone.filter(|(gone, _)| *gone == leader).map(|(_, since)| since)
    }

    /// Returns how long one election takes: its messages, and its flushes by the slower of this disk and the
    /// candidate's.
    fn election_time(&self, view: &View) -> Duration {
        let flushes = view.flush.max(self.granted.map_or(Duration::ZERO, |grant| grant.flush)) * ELECTION_FLUSHES;
        flushes + view.round_trip * ELECTION_ROUND_TRIPS
    }

    /// Whether the election that this voter takes part in may still be waiting for a disk.
    fn is_electing(&self, view: &View, now: Instant) -> bool {
        self.election.is_some_and(|since| now < since + self.election_time(view))
    }

    /// Returns when this voter is to campaign, as things stand; `None` while it leads or has no vote. Call it at least
    /// every 150 ms. A longer gap counts as a pause of this node, and the leader's silence does not grow during a
    /// pause.
    pub(crate) fn campaign_at(&mut self, view: &View, now: Instant) -> Option<Instant> {
        let away = now.saturating_duration_since(self.last_checked);
        self.last_checked = now;
        if away > PAUSE_MIN {
            self.heard = (self.heard + away).min(now);
        }
        let votes = view.is_voter(self.me);
        self.voted |= votes;
        // Until the loss of its vote is committed, the others may need this node, and its log may be the longest.
        if !(votes || view.had_vote) || view.leader == Some(self.me) || self.is_outdated(view) {
            return None;
        }
        let place = view.place(self.me);
        let at = match view.leader {
            Some(leader) => match self.gone_since(leader) {
                Some(since) => since + (TURN + view.round_trip) * place,
                None => self.heard + self.silence_at(view, place),
            },
            // Nobody leads: an election is under way, or the group has just started.
            None => self.heard + RETRY + RETRY_STEP * place + view.round_trip * ELECTION_ROUND_TRIPS,
        };
        let electing = if self.election.is_some() { self.election_time(view) } else { Duration::ZERO };
        Some(at.max(self.not_before + electing))
    }

    /// Notes that another voter knows a newer list of members, without this node.
    pub(crate) fn note_removal(&mut self, asked: &PreVote) {
        self.outdated_members_at = asked.members_at;
    }

    /// Whether this node had a vote and is no member any more. Nobody sends it the log then, so it may learn this only
    /// from another voter. It becomes a member again when it joins.
    pub(crate) fn is_removed(&self, view: &View) -> bool {
        let left = self.voted && view.members_at.is_some() && !view.is_member;
        left || self.is_outdated(view)
    }

    fn is_outdated(&self, view: &View) -> bool {
        self.outdated_members_at.is_some() && self.outdated_members_at == view.members_at
    }

    /// Notes that a campaign begins. The next try waits for its outcome.
    pub(crate) fn campaign_began(&mut self, view: &View, now: Instant) {
        let wait = RETRY + RETRY_STEP * view.place(self.me) + view.round_trip;
        self.not_before = now + wait * 2u32.pow(self.campaigns);
        self.campaigns = (self.campaigns + 1).min(RETRIES_DOUBLED_MAX);
        self.asking = true;
    }

    /// Notes that no majority has answered a campaign. Then there is no election that the next one could overtake, so
    /// the waits do not grow, and a voter that returns is asked soon.
    pub(crate) fn note_no_majority(&mut self) {
        self.campaigns = 0;
    }

    /// Notes that a majority let this voter campaign, and that it now stands for election.
    pub(crate) fn election_began(&mut self, now: Instant) {
        self.election = Some(now);
    }

    /// Notes the end of a campaign. The time that the answers took was no pause of this node.
    pub(crate) fn campaign_ended(&mut self, now: Instant) {
        self.last_checked = now;
        self.asking = false;
    }

    /// Answers another voter's pre-vote. `mine` is the end of this voter's log, `dialed` the leader that was just found
    /// alive.
    pub(crate) fn pre_vote_decision(
        &mut self,
        view: &View,
        asked: &PreVote,
        mine: Option<LogId>,
        dialed: Option<RaftNodeId>,
        now: Instant,
    ) -> PreVoteDecision {
        if view.members_committed && view.members_at > asked.members_at && !view.is_voter(asked.candidate) {
            return PreVoteDecision::Answer(PreVoteAnswer::NotAVoter);
        }
        let missing = match view.leader {
            Some(leader) if leader == self.me => false,
            Some(leader) if leader == asked.candidate || self.gone_since(leader).is_some() => true,
            Some(leader) => {
                let lately = HEARD_WITHIN + self.patience.extra + view.flush + view.round_trip;
                if now.saturating_duration_since(self.heard) <= lately {
                    // The leader may have died a moment ago, before the end of its connection was seen.
                    return if dialed == Some(leader) {
                        PreVoteDecision::Answer(PreVoteAnswer::LeaderLives)
                    } else {
                        PreVoteDecision::Dial(leader)
                    };
                }
                true
            }
            None => true,
        };
        if !missing {
            return PreVoteDecision::Answer(PreVoteAnswer::LeaderLives);
        }
        // This holds even if this voter's log is longer: it may have been elected, and not know it yet.
        if self.is_electing(view, now) && asked.last_log_id <= mine {
            return PreVoteDecision::Answer(PreVoteAnswer::Busy);
        }
        if mine > asked.last_log_id {
            self.not_before = now;
            self.election = None;
            // This voter's own campaign is due now, and never later than it was.
            self.heard = now
                .checked_sub(self.silence + self.silence_at(view, view.place(self.me)))
                .map_or(self.heard, |long_ago| long_ago.min(self.heard));
            return PreVoteDecision::Answer(PreVoteAnswer::LongerLog);
        }
        let is_stronger = asked.last_log_id > mine || asked.candidate > self.me;
        let other = self.granted.filter(|g| g.to != asked.candidate && self.is_fresh(g, view, now));
        if other.is_some() || (self.asking && !is_stronger) {
            return PreVoteDecision::Answer(PreVoteAnswer::Busy);
        }
        let (flush, round_trip) = (asked.flush.min(FLUSH_MAX), view.round_trip);
        self.granted = Some(Grant { to: asked.candidate, at: now, flush, round_trip, is_stronger });
        self.delay_campaign(view, now);
        PreVoteDecision::Answer(PreVoteAnswer::Granted)
    }

    /// Whether a candidate that this voter let campaign still has time for its election. Until then no other one is
    /// let.
    fn is_fresh(&self, grant: &Grant, view: &View, now: Instant) -> bool {
        let election = view.flush.max(grant.flush) * ELECTION_FLUSHES + view.round_trip * ELECTION_ROUND_TRIPS;
        now.saturating_duration_since(grant.at) < RETRY + election
    }

    /// Delays this voter's own campaign, so that it does not overtake the election of a candidate that asks for its
    /// vote.
    pub(crate) fn delay_campaign(&mut self, view: &View, now: Instant) {
        let wait = GRANT_WAIT + RETRY_STEP * view.place(self.me) + view.round_trip * ELECTION_ROUND_TRIPS;
        let until = now + wait * 2u32.pow(self.campaigns);
        self.not_before = self.not_before.max(until);
    }

    fn promised(&self, candidate: RaftNodeId, now: Instant) -> bool {
        self.granted.is_some_and(|grant| {
            let election = grant.flush * ELECTION_FLUSHES + grant.round_trip * ELECTION_ROUND_TRIPS;
            let holds = GRANT_HOLDS * 2u32.pow(self.campaigns) + election;
            grant.to == candidate && now.saturating_duration_since(grant.at) < holds
        })
    }

    /// Notes that `candidate` asks for the vote. Returns whether that was promised, and so is about to be written.
    pub(crate) fn note_vote_request(&mut self, candidate: RaftNodeId, now: Instant) -> bool {
        let is_promised = self.promised(candidate, now);
        if is_promised {
            self.election = Some(now);
        }
        is_promised
    }

    /// Whether this voter should leave the election to a stronger candidate that it promised its vote a moment ago.
    pub(crate) fn yields_to_stronger(&self, view: &View, now: Instant) -> bool {
        self.granted.is_some_and(|g| g.is_stronger && self.is_fresh(&g, view, now))
    }

    /// Returns how long the voter at this place in line hears no leader before it campaigns.
    fn silence_at(&self, view: &View, place: u32) -> Duration {
        let first = self.silence + self.patience.extra + view.round_trip;
        first + (SILENCE_STEP + view.round_trip) * place + view.flush * SILENCE_FLUSHES
    }
}

#[cfg(test)]
#[path = "election_state_tests.rs"]
mod tests;
