//! The requests about groups and their offsets.

use super::probe::{Probe, Probed};
use highwater_client::messages::{text, topic_name};
use highwater_metadata::access::acl::Operation::*;
use highwater_metadata::access::acl::ResourceType::{Group, Topic};
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::*;

impl Probe<'_> {
    pub async fn of_group(&self, kind: u64) -> Probed {
        let (id, name) = (GroupId(text(self.group)), topic_name(self.topic));
        let need = |operation| vec![(operation, Group, self.group)];
        let both = |of_group, of_topic| vec![(of_group, Group, self.group), (of_topic, Topic, self.topic)];
        match kind {
            0 => {
                self.send(3, FindCoordinatorRequest::default().with_key(id.0), need(Describe), |it| vec![it.error_code])
                    .await
            }
            1 => {
                self.send(9, JoinGroupRequest::default().with_group_id(id), need(Read), |it| vec![it.error_code]).await
            }
            2 => {
                self.send(5, SyncGroupRequest::default().with_group_id(id), need(Read), |it| vec![it.error_code]).await
            }
            3 => {
                self.send(4, HeartbeatRequest::default().with_group_id(id), need(Read), |it| vec![it.error_code]).await
            }
            4 => {
                self.send(2, LeaveGroupRequest::default().with_group_id(id), need(Read), |it| vec![it.error_code]).await
            }
            5 => {
                let request = ConsumerGroupHeartbeatRequest::default()
                    .with_group_id(id)
                    .with_subscribed_topic_names(Some(vec![name]));
                self.send(1, request, both(Read, Describe), |it| vec![it.error_code]).await
            }
            6 => {
                let request = DescribeGroupsRequest::default().with_groups(vec![id]);
                self.send(5, request, need(Describe), |it| vec![it.groups[0].error_code]).await
            }
            7 => {
                let request = DeleteGroupsRequest::default().with_groups_names(vec![id]);
                self.send(2, request, need(Delete), |it| vec![it.results[0].error_code]).await
            }
            8 => {
                let topic = OffsetDeleteRequestTopic::default()
                    .with_name(name)
                    .with_partitions(vec![OffsetDeleteRequestPartition::default()]);
                let request = OffsetDeleteRequest::default().with_group_id(id).with_topics(vec![topic]);
                self.send(0, request, both(Delete, Read), |it| {
                    it.topics.iter().map(|topic| topic.partitions[0].error_code).chain([it.error_code]).collect()
                })
                .await
            }
            9 => {
                // Version 1 reports all errors by partition.
                let topic = OffsetFetchRequestTopic::default().with_name(name).with_partition_indexes(vec![0]);
                let request = OffsetFetchRequest::default().with_group_id(id).with_topics(Some(vec![topic]));
                self.send(1, request, both(Describe, Describe), |it| vec![it.topics[0].partitions[0].error_code]).await
            }
            _ => self.commit().await,
        }
    }

    async fn commit(&self) -> Probed {
        let partition = OffsetCommitRequestPartition::default().with_committed_offset(self.number as i64);
        let topic =
            OffsetCommitRequestTopic::default().with_name(topic_name(self.topic)).with_partitions(vec![partition]);
        let request = OffsetCommitRequest::default().with_group_id(GroupId(text(self.group))).with_topics(vec![topic]);
        let needs = vec![(Read, Group, self.group), (Read, Topic, self.topic)];
        self.send(8, request, needs, |it| vec![it.topics[0].partitions[0].error_code]).await
    }
}
