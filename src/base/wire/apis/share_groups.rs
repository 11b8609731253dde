//! The APIs of share groups.

use super::declare::apis;
use crate::share::offsets::{DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse};
use crate::share::{ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse};
use kafka_protocol::messages::*;

apis! {
    SHARE_GROUP_HEARTBEAT = 76, versions 1-1, flexible 0+, for Clients;
    ShareGroupHeartbeatRequest {
        group_id: string, member_id: string, member_epoch: i32, rack_id: string, subscribed_topic_names: [string],
    }
    ShareGroupHeartbeatResponse {
        throttle_time_ms: i32, error_code: i16, error_message: string, member_id: string, member_epoch: i32,
        heartbeat_interval_ms: i32,
        assignment: (nullable { topic_partitions: [{ topic_id: uuid, partitions: [i32] }] }),
    }
    errors error_code;

    SHARE_GROUP_DESCRIBE = 77, versions 1-1, flexible 0+, for Clients;
    ShareGroupDescribeRequest { group_ids: [string], include_authorized_operations: bool }
    ShareGroupDescribeResponse {
        throttle_time_ms: i32,
        groups: [{
            error_code: i16, error_message: string, group_id: string, group_state: string, group_epoch: i32,
            assignment_epoch: i32, assignor_name: string,
            members: [{
                member_id: string, rack_id: string, member_epoch: i32, client_id: string, client_host: string,
                subscribed_topic_names: [string],
                assignment: { topic_partitions: [{ topic_id: uuid, topic_name: string, partitions: [i32] }] },
            }],
            authorized_operations: i32,
        }],
    }
    errors groups.error_code;

    SHARE_FETCH = 78, versions 1-2, flexible 0+, for Clients;
    ShareFetchRequest own
    ShareFetchResponse own
    errors error_code, responses.partitions.error_code, responses.partitions.acknowledge_error_code;

    SHARE_ACKNOWLEDGE = 79, versions 1-2, flexible 0+, for Clients;
    ShareAcknowledgeRequest own
    ShareAcknowledgeResponse own
    errors error_code, responses.partitions.error_code;

    READ_SHARE_GROUP_STATE = 84, versions 0-0, flexible 0+, for Replicas;
    ReadShareGroupStateRequest {
        group_id: string,
        topics: [{ topic_id: uuid, partitions: [{ partition: i32, leader_epoch: i32 }] }],
    }
    ReadShareGroupStateResponse {
        results: [{
            topic_id: uuid,
            partitions: [{
                partition: i32, error_code: i16, error_message: string, state_epoch: i32, start_offset: i64,
                state_batches: [{ first_offset: i64, last_offset: i64, delivery_state: i8, delivery_count: i16 }],
            }],
        }],
    }
    errors results.partitions.error_code;

    WRITE_SHARE_GROUP_STATE = 85, versions 0-0, flexible 0+, for Replicas;
    WriteShareGroupStateRequest {
        group_id: string,
        topics: [{
            topic_id: uuid,
            partitions: [{
                partition: i32, state_epoch: i32, leader_epoch: i32, start_offset: i64,
                state_batches: [{ first_offset: i64, last_offset: i64, delivery_state: i8, delivery_count: i16 }],
            }],
        }],
    }
    WriteShareGroupStateResponse {
        results: [{ topic_id: uuid, partitions: [{ partition: i32, error_code: i16, error_message: string }] }],
    }
    errors results.partitions.error_code;

    DESCRIBE_SHARE_GROUP_OFFSETS = 90, versions 0-1, flexible 0+, for Clients;
    DescribeShareGroupOffsetsRequest own
    DescribeShareGroupOffsetsResponse own
    errors groups.error_code, groups.topics.partitions.error_code;

    ALTER_SHARE_GROUP_OFFSETS = 91, versions 0-0, flexible 0+, for Clients;
    AlterShareGroupOffsetsRequest {
        group_id: string,
        topics: [{ topic_name: string, partitions: [{ partition: i32, start_offset: i64 }] }],
    }
    AlterShareGroupOffsetsResponse {
        throttle_time_ms: i32, error_code: i16, error_message: string,
        responses: [{
            topic_name: string, topic_id: uuid,
            partitions: [{ partition: i32, error_code: i16, error_message: string }],
        }],
    }
    errors error_code, responses.partitions.error_code;

    DELETE_SHARE_GROUP_OFFSETS = 92, versions 0-0, flexible 0+, for Clients;
    DeleteShareGroupOffsetsRequest { group_id: string, topics: [{ topic_name: string }] }
    DeleteShareGroupOffsetsResponse {
        throttle_time_ms: i32, error_code: i16, error_message: string,
        responses: [{ topic_name: string, topic_id: uuid, error_code: i16, error_message: string }],
    }
    errors error_code, responses.error_code;
}
