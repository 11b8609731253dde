//! The follower's half of a fetch session (KIP-227): only partitions whose position changed are mentioned.

use crate::request::Position;
use bytes::Bytes;
use highwater_ids::*;
use highwater_wire::codec::{FETCH_FILLS_TAG, FETCH_REFUSED_TAG};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use std::collections::{BTreeMap, BTreeSet};

/// Highwater's own tagged fields, used only between its nodes.
fn tags(position: &Position) -> BTreeMap<i32, Bytes> {
    let tags = [(position.refused, FETCH_REFUSED_TAG), (position.fills, FETCH_FILLS_TAG)];
    tags.into_iter().filter(|(is_set, _)| *is_set).map(|(_, tag)| (tag, Bytes::new())).collect()
}

/// The session's part of one request.
pub struct Mentioned {
    pub session_id: i32,
    pub session_epoch: i32,
    pub topics: Vec<FetchTopic>,
    pub forgotten: Vec<ForgottenTopic>,
}

/// Invariant: `sent` holds the positions that the leader knows. Epoch 0 opens a session.
#[derive(Default)]
pub struct FetchSession {
    id: i32,
    epoch: i32,
    sent: BTreeMap<TopicPartition, Position>,
    forgotten: BTreeSet<TopicPartition>,
}

impl FetchSession {
    /// Begins a new session. Its first request names the old one, so that the leader drops that.
    pub fn start_over(&mut self) {
        *self = FetchSession { id: self.id, ..FetchSession::default() };
    }

    /// Returns whether the session is new, so that all partitions must be mentioned.
    pub fn is_new(&self) -> bool {
        self.epoch == 0
    }

    /// Returns whether the session has no partition for which the leader could answer.
    pub fn is_empty(&self) -> bool {
        self.sent.is_empty()
    }

    /// Takes a partition out of the session, so that the leader no longer answers for it.
    pub fn forget(&mut self, id: TopicPartition) {
        if self.sent.remove(&id).is_some() {
            self.forgotten.insert(id);
        }
    }

    /// Returns the session's part of the next request. It mentions only those `positions` that the leader does not know
    /// yet.
    pub fn mention(
        &mut self,
        positions: impl IntoIterator<Item = (TopicPartition, Position)>,
        max_bytes: i32,
    ) -> Mentioned {
        let mut topics: BTreeMap<TopicId, Vec<FetchPartition>> = BTreeMap::new();
        for (id, position) in positions {
            self.forgotten.remove(&id);
            if self.sent.insert(id, position) == Some(position) {
                continue;
            }
            let mut partition = FetchPartition::default()
                .with_partition(id.partition)
                .with_current_leader_epoch(position.leader_epoch.0)
                .with_fetch_offset(position.offset.0)
                .with_last_fetched_epoch(position.last_fetched_epoch.0)
                .with_log_start_offset(position.log_start.0)
                .with_partition_max_bytes(max_bytes)
                .with_unknown_tagged_fields(tags(&position));
            position.compaction.add_to(&mut partition);
            topics.entry(id.topic).or_default().push(partition);
        }
        let mut forgotten: BTreeMap<TopicId, Vec<i32>> = BTreeMap::new();
        for id in std::mem::take(&mut self.forgotten) {
            forgotten.entry(id.topic).or_default().push(id.partition);
        }
        Mentioned {
            session_id: self.id,
            session_epoch: self.epoch,
            topics: topics
                .into_iter()
                .map(|(id, list)| FetchTopic::default().with_topic_id(id.0).with_partitions(list))
                .collect(),
            forgotten: forgotten
                .into_iter()
                .map(|(id, list)| ForgottenTopic::default().with_topic_id(id.0).with_partitions(list))
                .collect(),
        }
    }

    /// Handles a successful answer with this session id. 0 means that the leader keeps no session, so every request
    /// must be a full one.
    pub fn answered(&mut self, id: i32) {
        if id == 0 {
            *self = FetchSession::default();
            return;
        }
        self.epoch = if self.id == id && self.epoch != i32::MAX { self.epoch + 1 } else { 1 };
        self.id = id;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    fn at(offset: i64) -> Position {
        Position {
            leader_epoch: LeaderEpoch(1),
            offset: Offset(offset),
            last_fetched_epoch: LeaderEpoch(1),
            log_start: Offset(0),
            needs_flush: false,
            refused: false,
            fills: false,
            compaction: Default::default(),
        }
    }

    fn offsets(mentioned: &Mentioned) -> Vec<(i32, i64)> {
        let partitions = mentioned.topics.iter().flat_map(|t| &t.partitions);
        partitions.map(|p| (p.partition, p.fetch_offset)).collect()
    }

    #[test]
    fn a_session_tells_only_what_changed() {
        let topic = TopicId(Uuid::from_u128(1));
        let id = |p| TopicPartition::new(topic, p);
        let mut session = FetchSession::default();
        let first = session.mention([(id(0), at(5)), (id(1), at(7))], 100);
        assert_eq!((first.session_id, first.session_epoch), (0, 0));
        assert_eq!(offsets(&first), vec![(0, 5), (1, 7)]);
        session.answered(42);
        assert!(!session.is_new());
        let second = session.mention([(id(0), at(5)), (id(1), at(9))], 100);
        assert_eq!((second.session_id, second.session_epoch), (42, 1));
        assert_eq!(offsets(&second), vec![(1, 9)]);
        session.answered(42);
        assert!(!session.is_empty());
        session.forget(id(0));
        session.forget(id(1));
        assert!(session.is_empty());
        // The partition comes back before the next request, so it is mentioned and not forgotten.
        let third = session.mention([(id(1), at(9))], 100);
        assert_eq!(third.session_epoch, 2);
        assert_eq!(offsets(&third), vec![(1, 9)]);
        assert_eq!(third.forgotten.len(), 1);
        assert_eq!(third.forgotten[0].partitions, vec![0]);
        // The leader has no room for a session, so everything is mentioned each time.
        session.answered(0);
        assert!(session.is_new());
        assert_eq!(offsets(&session.mention([(id(0), at(5)), (id(1), at(9))], 100)).len(), 2);
    }
}
