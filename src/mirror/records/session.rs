//! Builds the Fetch requests of one connection. Within a fetch session (KIP-227) a request names only the partitions
//! that have changed, so idle partitions cost nothing.

use super::context::RESPONSE_BYTES_MAX;
use crate::source::client::topic_name;
use highwater_ids::*;
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The first version that names topics by their ids.
pub const BY_ID: i16 = 13;

/// The fetch of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wanted {
    pub topic: Arc<str>,
    pub source_topic_id: TopicId,
    pub source_epoch: LeaderEpoch,
    pub offset: Offset,
    pub last_epoch: Option<LeaderEpoch>,
}

/// Partitions are known by their ids in this cluster.
#[derive(Default)]
pub struct Session {
    /// Zero while the source keeps no session.
    id: i32,
    epoch: i32,
    wanted: BTreeMap<TopicPartition, Wanted>,
    changed: BTreeSet<TopicPartition>,
    forgotten: BTreeMap<TopicPartition, Wanted>,
    /// A full request begins behind this partition, so that each one gets its turn at the response's bytes.
    served_last: Option<TopicPartition>,
}

impl Session {
    pub fn get(&self, id: TopicPartition) -> Option<&Wanted> {
        self.wanted.get(&id)
    }

    pub fn is_empty(&self) -> bool {
        self.wanted.is_empty()
    }

    pub fn insert(&mut self, id: TopicPartition, wanted: Wanted) {
        if self.wanted.get(&id) != Some(&wanted) {
            self.forgotten.remove(&id);
            self.changed.insert(id);
            self.wanted.insert(id, wanted);
        }
    }

    pub fn remove(&mut self, id: TopicPartition) {
        self.changed.remove(&id);
        self.forgotten.extend(self.wanted.remove_entry(&id));
    }

    pub fn note_served(&mut self, id: TopicPartition) {
        self.served_last = Some(id);
    }

    /// Makes the next request a full one. It closes the old session, if the source still has it.
    pub fn restart(&mut self) {
        self.epoch = 0;
    }

    /// Makes the next request a full one, because the source has lost the session.
    pub fn forget(&mut self) {
        (self.id, self.epoch) = (0, 0);
    }

    pub fn note_response(&mut self, session_id: i32) {
        self.id = session_id;
        self.epoch = if session_id == 0 { 0 } else { self.epoch.checked_add(1).unwrap_or(1) };
    }

    pub fn next_request(&mut self, version: i16) -> FetchRequest {
        let (changed, forgotten) = (std::mem::take(&mut self.changed), std::mem::take(&mut self.forgotten));
        let mut request = FetchRequest::default().with_session_id(self.id).with_session_epoch(self.epoch);
        let mut named: Vec<TopicPartition> = changed.into_iter().collect();
        if self.epoch == 0 {
            named = self.wanted.keys().copied().collect();
            let served = named.partition_point(|id| Some(*id) <= self.served_last);
            named.rotate_left(served);
        } else {
            let forgotten: Vec<_> = forgotten.into_iter().collect();
            for same in forgotten.chunk_by(|(a, _), (b, _)| a.topic == b.topic) {
                let topic =
                    ForgottenTopic::default().with_partitions(same.iter().map(|(id, _)| id.partition).collect());
                request.forgotten_topics_data.push(match version >= BY_ID {
                    true => topic.with_topic_id(same[0].1.source_topic_id.0),
                    false => topic.with_topic(topic_name(&same[0].1.topic)),
                });
            }
        }
        for same in named.chunk_by(|a, b| a.topic == b.topic) {
            let Some(first) = self.wanted.get(&same[0]) else { continue };
            let partitions = same.iter().filter_map(|id| Some(partition(id.partition, self.wanted.get(id)?)));
            let topic = FetchTopic::default().with_partitions(partitions.collect());
            request.topics.push(match version >= BY_ID {
                true => topic.with_topic_id(first.source_topic_id.0),
                false => topic.with_topic(topic_name(&first.topic)),
            });
        }
        request
    }
}

fn partition(number: i32, wanted: &Wanted) -> FetchPartition {
    FetchPartition::default()
        .with_partition(number)
        .with_current_leader_epoch(wanted.source_epoch.0)
        .with_fetch_offset(wanted.offset.0)
        .with_last_fetched_epoch(wanted.last_epoch.map_or(-1, |epoch| epoch.0))
        .with_partition_max_bytes(RESPONSE_BYTES_MAX as i32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_hears_only_changes_and_full_requests_take_turns() {
        let id = |number| TopicPartition::new(TopicId::default(), number);
        let wanted = |offset| Wanted {
            topic: "t".into(),
            source_topic_id: TopicId::default(),
            source_epoch: LeaderEpoch(0),
            offset: Offset(offset),
            last_epoch: None,
        };
        let next = |session: &mut Session| {
            let request = session.next_request(12);
            let named = request.topics.iter().flat_map(|topic| &topic.partitions).map(|it| it.partition);
            let forgotten = request.forgotten_topics_data.iter().flat_map(|topic| topic.partitions.clone());
            (request.session_epoch, named.collect::<Vec<_>>(), forgotten.collect::<Vec<_>>())
        };
        let mut session = Session::default();
        (0..4).for_each(|number| session.insert(id(number), wanted(0)));
        assert_eq!(next(&mut session), (0, vec![0, 1, 2, 3], vec![]));
        session.note_response(77);
        session.insert(id(0), wanted(0));
        session.insert(id(1), wanted(5));
        session.remove(id(2));
        assert_eq!(next(&mut session), (1, vec![1], vec![2]));
        session.note_served(id(1));
        session.note_response(0);
        assert_eq!(next(&mut session), (0, vec![3, 0, 1], vec![]));
    }
}
