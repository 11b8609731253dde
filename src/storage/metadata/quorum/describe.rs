//! Describes the quorum as this node sees it: its members, and whether this node is in touch with a majority.

use super::Quorum;
use super::status::{HalfWay, QuorumMember, QuorumStatus};
use crate::raft::contacts::{CUT_OFF_AFTER, MemoryLimits};
use crate::raft::leader_signs::LeaderSign;
use crate::raft::types::{RaftNodeId, WatchReceiver};
use highwater_ids::*;
use highwater_platform::clock;
use openraft::ServerState;
use std::collections::BTreeSet;
use std::time::Duration;

impl Quorum {
    /// Returns the members and their progress. Only the leader knows how far the others are.
    pub fn status(&self) -> QuorumStatus {
        let metrics = self.core.raft.metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        let voters: BTreeSet<RaftNodeId> = membership.voter_ids().collect();
        let matched = |node| {
            let replication = metrics.replication.as_ref()?;
            replication.get(node)?.map(|id| RaftIndex(id.index))
        };
        let now = clock::now();
        let last = metrics.last_log_index.map(RaftIndex);
        let members = membership.nodes().map(|(node, at)| {
            let mut member = QuorumMember {
                node: *node,
                address: at.address.clone(),
                voter: voters.contains(node),
                ..Default::default()
            };
            if metrics.replication.is_none() {
                return member;
            }
            if *node == self.core.me {
                (member.matched, member.heard, member.caught_up) = (last, Some(Duration::ZERO), Some(Duration::ZERO));
                member.write_time = Some(self.core.failover.flush_delay());
                return member;
            }
            let ages = self.core.contacts.ages(*node, now);
            member.matched = matched(node);
            member.heard = ages.heard;
            member.write_time = self.core.contacts.append_time(*node);
            // A member that has the whole log now had it when it last answered.
            member.caught_up =
                if member.matched.is_some() && member.matched >= last { ages.heard } else { ages.caught_up };
            member
        });
        let half_way = (membership.get_joint_config().len() > 1).then(|| HalfWay {
            index: RaftIndex(metrics.membership_config.log_id().map_or(0, |id| id.index)),
            committed: *metrics.membership_config.log_id() <= metrics.last_applied,
        });
        let applied = RaftIndex(metrics.last_applied.map_or(0, |id| id.index));
        QuorumStatus {
            leadership: *self.core.leadership.borrow(),
            members: members.collect(),
            half_way,
            last_log_index: RaftIndex(metrics.last_log_index.unwrap_or(0)),
            // openraft applies entries as soon as they are committed, so the applied index stands for the committed
            // one.
            committed: applied,
            applied,
            snapshot: RaftIndex(metrics.snapshot.map_or(0, |id| id.index)),
        }
    }

    /// On the leader: returns the limits of this node, and of each member that has responded to it.
    pub fn memory_limits(&self) -> Vec<(BrokerId, MemoryLimits)> {
        [vec![(self.core.me.node, MemoryLimits::own())], self.core.contacts.limits()].concat()
    }

    /// Returns the memory of the newest image, without its groups.
    pub fn image_bytes(&self) -> usize {
        self.core.publisher.image_bytes()
    }

    /// Whether this node was a voter and the group went on without it. It then stands for no election and is sent
    /// nothing.
    pub fn is_removed(&self) -> bool {
        self.core.failover.is_removed()
    }

    /// On the leader: returns how long ago a majority last answered it. `None` on other nodes, and before the first
    /// majority answered. Answers wait for the disk and behind each other, so the time of the way and of two flushes is
    /// taken off. A leader that is cut off does not step down, so only this age tells.
    pub fn quorum_ack_age(&self) -> Option<Duration> {
        if self.core.raft.metrics().borrow_watched().state != ServerState::Leader {
            return None;
        }
        let age = self.core.contacts.quorum_age(clock::now())?;
        let (flushes, way) = (self.core.failover.flush_delay() * 2, self.core.failover.voters_round_trip());
        Some(age.saturating_sub(flushes + way))
    }

    /// Returns a hint for the operator if this node can neither commit metadata nor hear of it. A leader is in touch
    /// while a majority of the voters answers it, any other node while it follows such a leader.
    pub fn disconnection_hint(&self) -> Option<String> {
        let lately = |age: Option<Duration>| age.is_some_and(|age| age <= CUT_OFF_AFTER);
        // This holds for a new leader, too: it followed until it was elected, and hears the others a moment later.
        if lately(self.core.failover.followed_age()) {
            return None;
        }
        if self.core.raft.metrics().borrow_watched().state == ServerState::Leader {
            let hint = "no majority of the controllers answers this one: check that they run and reach each other";
            return (!lately(self.quorum_ack_age())).then(|| hint.to_string());
        }
        let hint =
            "no controller that can commit is heard: check that a majority of the controllers runs, and the network";
        Some(hint.to_string())
    }

    /// Tells whether this node has followed a controller, or led a majority, within this time.
    pub fn was_in_touch_within(&self, time: Duration) -> bool {
        [self.core.failover.followed_age(), self.quorum_ack_age()].into_iter().flatten().any(|age| age <= time)
    }

    /// Returns for how long this node has been without a quorum; `None` while it has one. Its metadata is at least that
    /// old. A node that never had a quorum counts from its start.
    pub fn stale_ms(&self) -> Option<u64> {
        self.disconnection_hint()?;
        let now = clock::now();
        let ages = [self.core.failover.followed_age(), self.core.contacts.quorum_age(now)];
        let age = ages.into_iter().flatten().min().unwrap_or(now.saturating_duration_since(self.core.started));
        Some(u64::try_from(age.as_millis()).unwrap_or(u64::MAX))
    }

    /// Returns for how long this node has been storing one message of a leader; `None` if it is storing none.
    pub fn append_age(&self) -> Option<Duration> {
        self.core.failover.appending_since.lock().map(|since| clock::now().saturating_duration_since(since))
    }

    /// Returns the last sign of life that this node had of the present or the previous controller.
    pub fn last_sign_of(&self, controller: BrokerId) -> Option<LeaderSign> {
        self.core.failover.signs.of(controller)
    }

    /// On the leader: tells whether this node has responded to a message of Raft within this time. The leader itself
    /// always has.
    pub fn is_reached(&self, node: BrokerId, age_max: Duration) -> bool {
        node == self.core.me.node || self.core.contacts.has_answered(node, age_max, clock::now())
    }

    /// Returns how long a message to this node takes, there and back, if that is known.
    pub fn round_trip(&self, node: BrokerId) -> Option<Duration> {
        let members = self.core.raft.metrics().borrow_watched().membership_config.clone();
        let folders = members.membership().nodes().map(|(member, _)| *member).filter(|member| member.node == node);
        folders.filter_map(|member| self.core.failover.round_trip(member)).max()
    }
}
