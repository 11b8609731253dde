//! The APIs for the committed offsets of groups.

use super::declare::apis;
use crate::structs::structs;
use kafka_protocol::messages::offset_commit_request::*;
use kafka_protocol::messages::offset_fetch_request::*;
use kafka_protocol::messages::*;

apis! {
    OFFSET_COMMIT = 8, versions 2-10, flexible 8+, for Clients;
    OffsetCommitRequest extended
    OffsetCommitResponse {
        throttle_time_ms(3+): i32,
        topics: [{ name(0-9): string, topic_id(10+): uuid, partitions: [{ partition_index: i32, error_code: i16 }] }],
    }
    errors topics.partitions.error_code;

    OFFSET_FETCH = 9, versions 1-10, flexible 6+, for Clients;
    OffsetFetchRequest extended
    OffsetFetchResponse {
        throttle_time_ms(3+): i32,
        topics(0-7): [{
            name: string,
            partitions: [{
                partition_index: i32, committed_offset: i64, committed_leader_epoch(5+): i32, metadata: string,
                error_code: i16,
            }],
        }],
        error_code(2-7): i16,
        groups(8+): [{
            group_id: string,
            topics: [{
                name(0-9): string, topic_id(10+): uuid,
                partitions: [{
                    partition_index: i32, committed_offset: i64, committed_leader_epoch: i32, metadata: string,
                    error_code: i16,
                }],
            }],
            error_code: i16,
        }],
    }
    errors topics.partitions.error_code, error_code, groups.topics.partitions.error_code, groups.error_code;

    TXN_OFFSET_COMMIT = 28, versions 0-5, flexible 3+, for Clients;
    TxnOffsetCommitRequest {
        transactional_id: string, group_id: string, producer_id: i64, producer_epoch: i16, generation_id(3+): i32,
        member_id(3+): string, group_instance_id(3+): string,
        topics: [{
            name: string,
            partitions: [{
                partition_index: i32, committed_offset: i64, committed_leader_epoch(2+): i32,
                committed_metadata: string,
            }],
        }],
    }
    TxnOffsetCommitResponse {
        throttle_time_ms: i32,
        topics: [{ name: string, partitions: [{ partition_index: i32, error_code: i16 }] }],
    }
    errors topics.partitions.error_code;

    OFFSET_DELETE = 47, versions 0-0, for Clients;
    OffsetDeleteRequest { group_id: string, topics: [{ name: string, partitions: [{ partition_index: i32 }] }] }
    OffsetDeleteResponse {
        error_code: i16, throttle_time_ms: i32,
        topics: [{ name: string, partitions: [{ partition_index: i32, error_code: i16 }] }],
    }
    errors error_code, topics.partitions.error_code;
}

structs! {
    impl OffsetCommitRequest {
        group_id, generation_id_or_member_epoch, member_id, group_instance_id(7+), retention_time_ms(0-4), topics,
    }
    impl OffsetCommitRequestTopic { name(0-9), topic_id(10+), partitions }
    impl OffsetCommitRequestPartition {
        partition_index, committed_offset, committed_leader_epoch(6+), committed_metadata,
    }

    impl OffsetFetchRequest { group_id(0-7), topics(0-7), groups(8+), require_stable(7+) }
    impl OffsetFetchRequestTopic { name, partition_indexes }
    impl OffsetFetchRequestGroup { group_id, member_id(9+), member_epoch(9+), topics }
    impl OffsetFetchRequestTopics { name(0-9), topic_id(10+), partition_indexes }
}
