//! Fetches and commits a member's offsets.

use super::group::{GROUP, REQUEST_TIMEOUT, SESSION_MS, SIDE_TOPIC, TOPIC};
use super::member::Member;
use crate::clients::group_coordinator::first_error;
use crate::machine::now_ms;
use highwater_client::messages::{text, topic_name};
use kafka_protocol::error::ResponseError::{IllegalGeneration, RebalanceInProgress, StaleMemberEpoch, UnknownMemberId};
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::{
    GroupId, OffsetCommitRequest, OffsetCommitResponse, OffsetFetchRequest, OffsetFetchResponse,
};

pub const VERSION: i16 = 9;
/// The time for which a heartbeat surely keeps a member in the group. The coordinator's clock may run 30 % fast.
const LEASE_MS: u32 = SESSION_MS as u32 * 7 / 10;

impl Member {
    /// Asks for the offsets of the member's new partitions, and starts reading there. Only a member of the consumer
    /// protocol names itself.
    pub async fn fetch_positions(&mut self, names_member: bool) {
        let new = Vec::from_iter(self.held.iter().filter(|(_, it)| it.position.get().is_none()).map(|(at, _)| *at));
        let side = Vec::from_iter(self.seat.side.borrow().iter().filter(|(_, is_known)| !**is_known).map(|it| *it.0));
        if new.is_empty() && side.is_empty() {
            return;
        }
        let mut request = fetch_request([(TOPIC, new), (SIDE_TOPIC, side.iter().map(|it| it.1).collect())]);
        if names_member {
            (request.groups[0].member_id, request.groups[0].member_epoch) = (Some(self.id.clone()), self.epoch);
        }
        let asked_ms = now_ms();
        let response = match self.coordinator.attempt(VERSION, &request, REQUEST_TIMEOUT, code_of_fetch).await {
            Some((None, response)) => response,
            None | Some((Some(UnknownMemberId | StaleMemberEpoch), _)) => return,
            Some((Some(error), _)) => return self.meet_fatal_error(error, "OffsetFetch"),
        };
        for topic in &response.groups[0].topics {
            for row in &topic.partitions {
                let (partition, metadata) = (row.partition_index, row.metadata.as_deref().unwrap_or_default());
                if topic.name.as_str() == SIDE_TOPIC {
                    let id = side.iter().find(|it| it.1 == partition).and_then(|it| it.0);
                    id.into_iter().for_each(|id| self.group.ledger.borrow().check_side_offset(id, metadata));
                    self.seat.side.borrow_mut().insert((id, partition), true);
                    continue;
                }
                // Another broker may be a deposed coordinator, which gives old offsets.
                let holding = &self.held[&partition];
                if holding.assigned_by == self.coordinator.broker.get() {
                    let found = (row.committed_offset, metadata);
                    self.group.ledger.borrow().check_offset(partition, found, asked_ms, Some(holding.grant));
                }
                self.start_reading(partition, row.committed_offset.max(0));
            }
        }
    }

    /// Commits the member's positions once. Its next heartbeat tells it if the group has gone on without it.
    pub async fn commit(&mut self) {
        let (request, commits, side_commits) = self.begin_commit();
        if request.topics.is_empty() {
            return;
        }
        let code_of = |response: &OffsetCommitResponse| first_error(codes(response, TOPIC));
        let Some((error, response)) = self.coordinator.attempt(VERSION, &request, REQUEST_TIMEOUT, code_of).await
        else {
            return;
        };
        let group = self.group.clone();
        let mut ledger = group.ledger.borrow_mut();
        if first_error(codes(&response, SIDE_TOPIC)) == 0 {
            side_commits.into_iter().for_each(|index| ledger.side_commits[index] = Some(now_ms()));
        }
        if let Some(error) = error {
            commits.iter().for_each(|(_, index)| ledger.refuse_commit(*index));
            if !matches!(error, UnknownMemberId | IllegalGeneration | RebalanceInProgress | StaleMemberEpoch) {
                self.meet_fatal_error(error, "OffsetCommit");
            }
            return;
        }
        // The commit proves that the broker was not deposed at the heartbeat before. A late request can end any lease.
        let is_sure = self.coordinator.abandoned.get() + self.seat.abandoned_joins.get() == 0;
        let heartbeat = self.quiet_heartbeat.filter(|(broker, _)| is_sure && *broker == self.coordinator.broker.get());
        for (partition, index) in commits {
            if ledger.confirm_commit(index) {
                group.progress[partition as usize].made();
            }
            if let Some((_, sent_ms)) = heartbeat {
                ledger.lease(self.held[&partition].grant, sent_ms + LEASE_MS);
            }
        }
    }

    /// Returns the request, the ledger's index for each partition, and its indexes for the side topic.
    fn begin_commit(&self) -> (OffsetCommitRequest, Vec<(i32, usize)>, Vec<usize>) {
        let row = |partition, offset, index: usize| {
            let row = OffsetCommitRequestPartition::default().with_partition_index(partition);
            row.with_committed_offset(offset).with_committed_metadata(Some(text(&index.to_string())))
        };
        let mut ledger = self.group.ledger.borrow_mut();
        let (mut rows, mut commits, mut side_rows, mut side_commits) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        for (partition, holding) in &self.held {
            let Some(offset) = holding.position.get() else { continue };
            let index = ledger.begin_commit(holding.grant, offset);
            rows.push(row(*partition, offset, index));
            commits.push((*partition, index));
        }
        for ((_, partition), _) in self.seat.side.borrow().iter().filter(|(_, is_known)| **is_known) {
            side_rows.push(row(*partition, 0, ledger.side_commits.len()));
            side_commits.push(ledger.side_commits.len());
            ledger.side_commits.push(None);
        }
        let topics = [(TOPIC, rows), (SIDE_TOPIC, side_rows)].into_iter().filter(|(_, rows)| !rows.is_empty());
        let topic =
            |(name, rows)| OffsetCommitRequestTopic::default().with_name(topic_name(name)).with_partitions(rows);
        let request = OffsetCommitRequest::default()
            .with_group_id(GroupId(text(GROUP)))
            .with_member_id(self.id.clone())
            .with_group_instance_id(self.instance())
            .with_generation_id_or_member_epoch(self.epoch)
            .with_topics(topics.map(topic).collect());
        (request, commits, side_commits)
    }
}

pub fn fetch_request(topics: impl IntoIterator<Item = (&'static str, Vec<i32>)>) -> OffsetFetchRequest {
    let topics = topics.into_iter().filter(|(_, partitions)| !partitions.is_empty()).map(|(name, partitions)| {
        OffsetFetchRequestTopics::default().with_name(topic_name(name)).with_partition_indexes(partitions)
    });
    let group = OffsetFetchRequestGroup::default().with_group_id(GroupId(text(GROUP)));
    OffsetFetchRequest::default().with_groups(vec![group.with_topics(Some(topics.collect()))]).with_require_stable(true)
}

pub fn code_of_fetch(response: &OffsetFetchResponse) -> i16 {
    let rows = response.groups[0].topics.iter().flat_map(|topic| &topic.partitions);
    first_error([response.groups[0].error_code].into_iter().chain(rows.map(|row| row.error_code)))
}

fn codes(response: &OffsetCommitResponse, topic: &str) -> impl Iterator<Item = i16> {
    let topics = response.topics.iter().filter(move |found| found.name.as_str() == topic);
    topics.flat_map(|found| &found.partitions).map(|row| row.error_code)
}
