//! When this leader sent each peer the request that the peer last answered. openraft's own times would be too
//! late, because `appends` lets the response to one heartbeat serve the next.

use super::flush_time::recent_after;
use super::types::RaftNodeId;
use highwater_budget::{Share, pool};
use highwater_ids::BrokerId;
use highwater_platform::clock;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Contact {
    heard_at: Instant,
    caught_up_at: Option<Instant>,
    append_time: Option<Duration>,
    /// `None` for a release before 0.6.
    limits: Option<MemoryLimits>,
}

/// The memory that a node has for the image, and for its replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryLimits {
    pub metadata_bytes: usize,
    pub logs_bytes: usize,
}

impl MemoryLimits {
    pub(crate) fn own() -> MemoryLimits {
        MemoryLimits { metadata_bytes: pool(Share::Metadata).limit(), logs_bytes: pool(Share::Logs).limit() }
    }
}

/// How long ago a peer last answered, and last held all of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ContactAges {
    pub heard: Option<Duration>,
    pub caught_up: Option<Duration>,
}

/// All contacts with peers. The calls to peers write them, and descriptions of the quorum read them. Bound: one entry
/// for each member, by [`retain`](Self::retain).
#[derive(Debug, Default)]
pub(crate) struct Contacts {
    peers: Mutex<BTreeMap<RaftNodeId, Contact>>,
    /// Peers that cannot read the log. They answer heartbeats, but help to commit nothing.
    unfit: Mutex<BTreeSet<RaftNodeId>>,
    /// This node, and the voter sets, each of which needs a majority.
    voters: Mutex<(RaftNodeId, Vec<BTreeSet<RaftNodeId>>)>,
}

/// A leader that no majority has answered for this long can commit nothing, and says so in its messages.
pub const CUT_OFF_AFTER: Duration = Duration::from_secs(3);

impl Contacts {
    /// Notes that the peer answered an AppendEntries that was sent at `asked`.
    pub(crate) fn heard(&self, peer: RaftNodeId, asked: Instant) {
        if self.unfit.lock().contains(&peer) {
            return;
        }
        let mut peers = self.peers.lock();
        let new = Contact { heard_at: asked, caught_up_at: None, append_time: None, limits: None };
        let contact = peers.entry(peer).or_insert(new);
        contact.heard_at = contact.heard_at.max(asked);
    }

    /// Notes whether the peer can read what it was sent last. If not, it counts as silent.
    pub(crate) fn note_fitness(&self, peer: RaftNodeId, can_read: bool) {
        if can_read {
            self.unfit.lock().remove(&peer);
        } else {
            self.unfit.lock().insert(peer);
        }
    }

    /// Notes that the peer's log ends where the leader's does.
    pub(crate) fn caught_up(&self, peer: RaftNodeId) {
        if let Some(contact) = self.peers.lock().get_mut(&peer) {
            contact.caught_up_at = Some(contact.heard_at);
        }
    }

    /// Notes how long the peer took to store entries and to say so.
    pub(crate) fn note_append(&self, peer: RaftNodeId, took: Duration) {
        if let Some(contact) = self.peers.lock().get_mut(&peer) {
            contact.append_time = Some(recent_after(contact.append_time.unwrap_or_default(), took));
        }
    }

    pub(crate) fn append_time(&self, peer: RaftNodeId) -> Option<Duration> {
        self.peers.lock().get(&peer)?.append_time
    }

    pub(crate) fn note_limits(&self, peer: RaftNodeId, limits: Option<MemoryLimits>) {
        if let Some(contact) = self.peers.lock().get_mut(&peer) {
            contact.limits = limits;
        }
    }

    /// Returns the limits that the peers have told last.
    pub(crate) fn limits(&self) -> Vec<(BrokerId, MemoryLimits)> {
        self.peers.lock().iter().filter_map(|(peer, contact)| Some((peer.node, contact.limits?))).collect()
    }

    pub(crate) fn ages(&self, peer: RaftNodeId, now: Instant) -> ContactAges {
        let contact = self.peers.lock().get(&peer).copied();
        let since = |at: Instant| now.saturating_duration_since(at);
        ContactAges {
            heard: contact.map(|c| since(c.heard_at)),
            caught_up: contact.and_then(|c| c.caught_up_at).map(since),
        }
    }

    /// Tells whether a member with this id has answered within this time.
    pub(crate) fn has_answered(&self, node: BrokerId, age_max: Duration, now: Instant) -> bool {
        let is_recent = |contact: &Contact| now.saturating_duration_since(contact.heard_at) < age_max;
        let (peers, first) = (self.peers.lock(), RaftNodeId { node, ..RaftNodeId::default() });
        peers.range(first..).take_while(|(peer, _)| peer.node == node).any(|(_, contact)| is_recent(contact))
    }

    /// Sets the voters, as `me` knows them.
    pub(crate) fn set_voters(&self, me: RaftNodeId, voters: &[BTreeSet<RaftNodeId>]) {
        let mut known = self.voters.lock();
        if known.0 != me || known.1 != voters {
            *known = (me, voters.to_vec());
        }
    }

    /// Returns how long ago a majority last answered this node; `None` if it never did. The time counts from the
    /// requests, not from the answers.
    pub(crate) fn quorum_age(&self, now: Instant) -> Option<Duration> {
        let (me, sets) = self.voters.lock().clone();
        let age_in = |set: &BTreeSet<RaftNodeId>| {
            let age =
                |voter: &RaftNodeId| if *voter == me { Some(Duration::ZERO) } else { self.ages(*voter, now).heard };
            let mut ages: Vec<Duration> = set.iter().filter_map(age).collect();
            ages.sort();
            ages.get(set.len() / 2).copied()
        };
        let ages: Option<Vec<Duration>> = sets.iter().map(age_in).collect();
        ages?.into_iter().max()
    }

    /// Returns the time of [`Contacts::quorum_age`] on the wall clock. No later leader had been elected by then.
    pub(crate) fn confirmed_at_ms(&self) -> Option<i64> {
        // Read the wall clock first, so that a pause in between makes the time earlier.
        let now_ms = clock::wall_ms();
        Some(now_ms.saturating_sub(i64::try_from(self.quorum_age(clock::now())?.as_millis()).ok()?))
    }

    /// Whether no majority has answered this node lately.
    pub(crate) fn is_cut_off(&self, now: Instant) -> bool {
        self.quorum_age(now).is_none_or(|age| age > CUT_OFF_AFTER)
    }

    /// Forgets peers that are no members any more.
    pub(crate) fn retain(&self, is_member: impl Fn(&RaftNodeId) -> bool) {
        self.peers.lock().retain(|peer, _| is_member(peer));
        self.unfit.lock().retain(is_member);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_platform::clock;

    #[test]
    fn a_peer_was_last_caught_up_when_it_last_said_so() {
        let (contacts, peer) = (Contacts::default(), RaftNodeId::from(2));
        let start = clock::now();
        let at = |ms| start + Duration::from_millis(ms);
        assert_eq!(contacts.ages(peer, at(0)), ContactAges::default(), "never heard of");
        contacts.caught_up(peer);
        assert_eq!(contacts.ages(peer, at(0)), ContactAges::default(), "a peer that never answered is not caught up");
        contacts.heard(peer, at(10));
        contacts.caught_up(peer);
        contacts.heard(peer, at(30));
        let ages = contacts.ages(peer, at(50));
        assert_eq!((ages.heard, ages.caught_up), (Some(Duration::from_millis(20)), Some(Duration::from_millis(40))));
        contacts.retain(|_| false);
        assert_eq!(contacts.ages(peer, at(60)), ContactAges::default());
    }

    #[test]
    fn a_peer_that_cannot_read_the_log_counts_as_silent() {
        let (contacts, peer, start) = (Contacts::default(), RaftNodeId::from(2), clock::now());
        let later = start + Duration::from_secs(9);
        contacts.heard(peer, start);
        contacts.note_fitness(peer, false);
        contacts.heard(peer, later);
        assert_eq!(contacts.ages(peer, later).heard, Some(Duration::from_secs(9)));
        contacts.note_fitness(peer, true);
        contacts.heard(peer, later);
        assert_eq!(contacts.ages(peer, later).heard, Some(Duration::ZERO));
    }

    #[test]
    fn a_majority_of_every_voter_set_counts() {
        let contacts = Contacts::default();
        let id = RaftNodeId::from;
        let start = clock::now();
        let at = |ms| start + Duration::from_millis(ms);
        assert!(contacts.is_cut_off(at(0)), "the node has no voters yet");
        contacts.set_voters(id(1), &[[id(1)].into()]);
        assert_eq!(contacts.quorum_age(at(9)), Some(Duration::ZERO), "its own majority");
        contacts.set_voters(id(1), &[[id(1), id(2), id(3)].into()]);
        assert_eq!(contacts.quorum_age(at(9)), None, "nobody was heard since the start");
        contacts.heard(id(3), at(10));
        contacts.heard(id(2), at(20));
        assert_eq!(contacts.quorum_age(at(50)), Some(Duration::from_millis(30)), "one other is enough");
        contacts.set_voters(id(1), &[[id(1), id(2), id(3)].into(), [id(3), id(4), id(5)].into()]);
        assert_eq!(contacts.quorum_age(at(50)), None);
        contacts.heard(id(4), at(45));
        assert_eq!(contacts.quorum_age(at(50)), Some(Duration::from_millis(40)));
        assert!(!contacts.is_cut_off(at(50)) && contacts.is_cut_off(at(3_011)));
    }
}
