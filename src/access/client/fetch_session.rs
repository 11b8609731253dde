//! The client's side of a fetch session (KIP-227). A request names only the partitions that have changed, so idle
//! partitions cost nothing.

use highwater_ids::{TopicId, TopicPartition};
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use std::collections::BTreeMap;

/// `P` is the position at which a partition is fetched.
///
/// Invariant: unless the session is new, the broker knows `wanted` once it has heard of `changed` and `forgotten`.
pub struct FetchSession<P> {
    /// Zero while the broker keeps no session.
    id: i32,
    epoch: i32,
    wanted: BTreeMap<TopicPartition, P>,
    /// May name a partition twice, or one that was removed since.
    changed: Vec<TopicPartition>,
    forgotten: BTreeMap<TopicPartition, P>,
    /// A full request begins behind this partition, so that each one gets its turn at the response's bytes.
    served_last: Option<TopicPartition>,
}

impl<P> Default for FetchSession<P> {
    fn default() -> Self {
        let (wanted, changed, forgotten) = Default::default();
        FetchSession { id: 0, epoch: 0, wanted, changed, forgotten, served_last: None }
    }
}

impl<P: Clone + PartialEq> FetchSession<P> {
    pub fn get(&self, id: TopicPartition) -> Option<&P> {
        self.wanted.get(&id)
    }

    pub fn is_empty(&self) -> bool {
        self.wanted.is_empty()
    }

    /// Whether the next request is a full one, which opens a session.
    pub fn is_new(&self) -> bool {
        self.epoch == 0
    }

    pub fn insert(&mut self, id: TopicPartition, position: P) {
        if self.wanted.insert(id, position.clone()) != Some(position) {
            self.forgotten.remove(&id);
            self.changed.push(id);
        }
    }

    pub fn remove(&mut self, id: TopicPartition) {
        self.forgotten.extend(self.wanted.remove_entry(&id));
    }

    pub fn note_served(&mut self, id: TopicPartition) {
        self.served_last = Some(id);
    }

    /// Makes the next request a full one. It closes the old session, if the broker still has it.
    pub fn restart(&mut self) {
        self.epoch = 0;
        self.changed.clear();
    }

    /// Like [`FetchSession::restart`], and removes all partitions.
    pub fn clear(&mut self) {
        *self = FetchSession { id: self.id, ..FetchSession::default() };
    }

    /// Takes the session id of a response. Zero means that the broker keeps no session, or has lost it.
    pub fn note_response(&mut self, id: i32) {
        let next = self.epoch.checked_add(1).filter(|_| id == self.id).unwrap_or(1);
        (self.id, self.epoch) = (id, if id == 0 { 0 } else { next });
    }

    /// Begins the next request. `topic` names a topic as the broker knows it, and `partition` encodes a position.
    pub fn next_request(
        &mut self,
        topic: impl Fn(TopicId, &P) -> FetchTopic,
        partition: impl Fn(&P) -> FetchPartition,
    ) -> FetchRequest {
        let (mut named, forgotten) = (std::mem::take(&mut self.changed), std::mem::take(&mut self.forgotten));
        let mut request = FetchRequest::default().with_session_id(self.id).with_session_epoch(self.epoch);
        if self.is_new() {
            named = self.wanted.keys().copied().collect();
            let served = named.partition_point(|id| Some(*id) <= self.served_last);
            named.rotate_left(served);
        } else {
            named.sort_unstable();
            named.dedup();
            for same in Vec::from_iter(forgotten).chunk_by(|(a, _), (b, _)| a.topic == b.topic) {
                let FetchTopic { topic, topic_id, .. } = topic(same[0].0.topic, &same[0].1);
                let gone = ForgottenTopic::default().with_partitions(same.iter().map(|(id, _)| id.partition).collect());
                request.forgotten_topics_data.push(gone.with_topic(topic).with_topic_id(topic_id));
            }
        }
        for same in named.chunk_by(|a, b| a.topic == b.topic) {
            let mut wanted = same.iter().filter_map(|id| self.wanted.get_key_value(id)).peekable();
            let Some(topic) = wanted.peek().map(|(id, first)| topic(id.topic, first)) else { continue };
            let partitions = wanted.map(|(id, position)| partition(position).with_partition(id.partition));
            request.topics.push(topic.with_partitions(partitions.collect()));
        }
        request
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: i32) -> TopicPartition {
        TopicPartition::new(TopicId::default(), number)
    }

    /// Returns the next request's session id and epoch, its partitions with their offsets, and its forgotten ones.
    fn next(session: &mut FetchSession<i64>) -> (i32, i32, Vec<(i32, i64)>, Vec<i32>) {
        let request =
            session.next_request(|_, _| FetchTopic::default(), |at| FetchPartition::default().with_fetch_offset(*at));
        let named = request.topics.iter().flat_map(|topic| &topic.partitions).map(|it| (it.partition, it.fetch_offset));
        let forgotten = request.forgotten_topics_data.iter().flat_map(|topic| topic.partitions.clone());
        (request.session_id, request.session_epoch, named.collect(), forgotten.collect())
    }

    #[test]
    fn a_session_hears_only_changes_and_full_requests_take_turns() {
        let mut session = FetchSession::default();
        (0..4).for_each(|number| session.insert(id(number), 0));
        assert_eq!(next(&mut session), (0, 0, vec![(0, 0), (1, 0), (2, 0), (3, 0)], vec![]));
        session.note_response(77);
        [(1, 4), (0, 0), (2, 9), (1, 5)].into_iter().for_each(|(number, offset)| session.insert(id(number), offset));
        session.remove(id(2));
        assert_eq!(next(&mut session), (77, 1, vec![(1, 5)], vec![2]));
        session.note_served(id(1));
        session.note_response(0);
        assert_eq!(next(&mut session), (0, 0, vec![(3, 0), (0, 0), (1, 5)], vec![]));
    }

    #[test]
    fn a_partition_that_returns_is_not_forgotten_and_a_new_session_closes_the_old() {
        let mut session = FetchSession::default();
        (0..2).for_each(|number| session.insert(id(number), 9));
        for _ in 0..2 {
            next(&mut session);
            session.note_response(42);
        }
        (0..2).for_each(|number| session.remove(id(number)));
        assert!(session.is_empty() && !session.is_new());
        session.insert(id(1), 9);
        assert_eq!(next(&mut session), (42, 2, vec![(1, 9)], vec![0]));
        session.restart();
        assert_eq!(next(&mut session), (42, 0, vec![(1, 9)], vec![]));
        session.clear();
        assert_eq!(next(&mut session), (42, 0, vec![], vec![]));
    }
}
