//! The rights to ask a broker about the logs of partitions, and to shorten them.

use super::rights::Rights;
use super::verdict::{Authorize, Verdict, take_denied};
use highwater_metadata::access::acl::Operation::{ClusterAction, Delete, Describe, Read};
use highwater_security::acl::resource::Resource;
use kafka_protocol::messages::delete_records_response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult};
use kafka_protocol::messages::describe_producers_response::{PartitionResponse, TopicResponse};
use kafka_protocol::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use kafka_protocol::messages::offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult};
use kafka_protocol::messages::*;

impl Authorize for ListOffsetsRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<ListOffsetsResponse> {
        let denied = take_denied(
            &mut self.topics,
            |topic| rights.require(Describe, Resource::Topic(&topic.name)),
            |topic, code| {
                let row = ListOffsetsPartitionResponse::default().with_error_code(code);
                let rows = topic.partitions.iter().map(|asked| row.clone().with_partition_index(asked.partition_index));
                ListOffsetsTopicResponse::default().with_name(topic.name.clone()).with_partitions(rows.collect())
            },
        );
        Verdict::amend(move |response: &mut ListOffsetsResponse, _| response.topics.extend(denied))
    }
}

impl Authorize for OffsetForLeaderEpochRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<OffsetForLeaderEpochResponse> {
        if rights.may_quietly(ClusterAction, Resource::Cluster) {
            return Verdict::Passed;
        }
        let denied = take_denied(
            &mut self.topics,
            |topic| rights.require(Describe, Resource::Topic(&topic.topic)),
            |topic, code| {
                let row = EpochEndOffset::default().with_error_code(code);
                let rows = topic.partitions.iter().map(|asked| row.clone().with_partition(asked.partition));
                OffsetForLeaderTopicResult::default().with_topic(topic.topic.clone()).with_partitions(rows.collect())
            },
        );
        Verdict::amend(move |response: &mut OffsetForLeaderEpochResponse, _| response.topics.extend(denied))
    }
}

impl Authorize for DeleteRecordsRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<DeleteRecordsResponse> {
        let denied = take_denied(
            &mut self.topics,
            |topic| rights.require(Delete, Resource::Topic(&topic.name)),
            |topic, code| {
                let row = DeleteRecordsPartitionResult::default().with_error_code(code).with_low_watermark(-1);
                let rows = topic.partitions.iter().map(|asked| row.clone().with_partition_index(asked.partition_index));
                DeleteRecordsTopicResult::default().with_name(topic.name.clone()).with_partitions(rows.collect())
            },
        );
        Verdict::amend(move |response: &mut DeleteRecordsResponse, _| response.topics.extend(denied))
    }
}

impl Authorize for DescribeProducersRequest {
    fn authorize(&mut self, rights: &Rights<'_>) -> Verdict<DescribeProducersResponse> {
        let denied = take_denied(
            &mut self.topics,
            |topic| rights.require(Read, Resource::Topic(&topic.name)),
            |topic, code| {
                let row = PartitionResponse::default().with_error_code(code).with_error_message(None);
                let rows = topic.partition_indexes.iter().map(|asked| row.clone().with_partition_index(*asked));
                TopicResponse::default().with_name(topic.name.clone()).with_partitions(rows.collect())
            },
        );
        Verdict::amend(move |response: &mut DescribeProducersResponse, _| response.topics.extend(denied))
    }
}
