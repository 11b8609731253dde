//! The APIs of classic groups, consumer groups and streams groups.

use super::declare::apis;
use crate::streams::describe::{StreamsGroupDescribeRequest, StreamsGroupDescribeResponse};
use crate::streams::heartbeat::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};
use crate::streams::topology_description::{
    StreamsGroupTopologyDescriptionUpdateRequest, StreamsGroupTopologyDescriptionUpdateResponse,
};
use kafka_protocol::messages::*;

apis! {
    FIND_COORDINATOR = 10, versions 0-6, flexible 3+, for Clients;
    FindCoordinatorRequest { key(0-3): string, key_type(1+): i8, coordinator_keys(4+): [string] }
    FindCoordinatorResponse {
        throttle_time_ms(1+): i32, error_code(0-3): i16, error_message(1-3): string, node_id(0-3): i32,
        host(0-3): string, port(0-3): i32,
        coordinators(4+): [{
            key: string, node_id: i32, host: string, port: i32, error_code: i16, error_message: string,
        }],
    }
    errors error_code, coordinators.error_code;

    JOIN_GROUP = 11, versions 0-9, flexible 6+, for Clients;
    JoinGroupRequest {
        group_id: string, session_timeout_ms: i32, rebalance_timeout_ms(1+): i32, member_id: string,
        group_instance_id(5+): string, protocol_type: string,
        protocols: [{ name: string, metadata: bytes }],
        reason(8+): string,
    }
    JoinGroupResponse {
        throttle_time_ms(2+): i32, error_code: i16, generation_id: i32, protocol_type(7+): string,
        protocol_name: string, leader: string, skip_assignment(9+): bool, member_id: string,
        members: [{ member_id: string, group_instance_id(5+): string, metadata: bytes }],
    }
    errors error_code;

    HEARTBEAT = 12, versions 0-4, flexible 4+, for Clients;
    HeartbeatRequest { group_id: string, generation_id: i32, member_id: string, group_instance_id(3+): string }
    HeartbeatResponse { throttle_time_ms(1+): i32, error_code: i16 }
    errors error_code;

    LEAVE_GROUP = 13, versions 0-5, flexible 4+, for Clients;
    LeaveGroupRequest {
        group_id: string, member_id(0-2): string,
        members(3+): [{ member_id: string, group_instance_id: string, reason(5+): string }],
    }
    LeaveGroupResponse {
        throttle_time_ms(1+): i32, error_code: i16,
        members(3+): [{ member_id: string, group_instance_id: string, error_code: i16 }],
    }
    errors error_code, members.error_code;

    SYNC_GROUP = 14, versions 0-5, flexible 4+, for Clients;
    SyncGroupRequest {
        group_id: string, generation_id: i32, member_id: string, group_instance_id(3+): string,
        protocol_type(5+): string, protocol_name(5+): string,
        assignments: [{ member_id: string, assignment: bytes }],
    }
    SyncGroupResponse {
        throttle_time_ms(1+): i32, error_code: i16, protocol_type(5+): string, protocol_name(5+): string,
        assignment: bytes,
    }
    errors error_code;

    DESCRIBE_GROUPS = 15, versions 0-6, flexible 5+, for Clients;
    DescribeGroupsRequest { groups: [string], include_authorized_operations(3+): bool }
    DescribeGroupsResponse {
        throttle_time_ms(1+): i32,
        groups: [{
            error_code: i16, error_message(6+): string, group_id: string, group_state: string, protocol_type: string,
            protocol_data: string,
            members: [{
                member_id: string, group_instance_id(4+): string, client_id: string, client_host: string,
                member_metadata: bytes, member_assignment: bytes,
            }],
            authorized_operations(3+): i32,
        }],
    }
    errors groups.error_code;

    LIST_GROUPS = 16, versions 0-5, flexible 3+, for Clients;
    ListGroupsRequest { states_filter(4+): [string], types_filter(5+): [string] }
    ListGroupsResponse {
        throttle_time_ms(1+): i32, error_code: i16,
        groups: [{ group_id: string, protocol_type: string, group_state(4+): string, group_type(5+): string }],
    }
    errors error_code;

    DELETE_GROUPS = 42, versions 0-2, flexible 2+, for Clients;
    DeleteGroupsRequest { groups_names: [string] }
    DeleteGroupsResponse { throttle_time_ms: i32, results: [{ group_id: string, error_code: i16 }] }
    errors results.error_code;

    CONSUMER_GROUP_HEARTBEAT = 68, versions 0-1, flexible 0+, for Clients;
    ConsumerGroupHeartbeatRequest {
        group_id: string, member_id: string, member_epoch: i32, instance_id: string, rack_id: string,
        rebalance_timeout_ms: i32, subscribed_topic_names: [string], subscribed_topic_regex(1+): string,
        server_assignor: string,
        topic_partitions: [{ topic_id: uuid, partitions: [i32] }],
    }
    ConsumerGroupHeartbeatResponse {
        throttle_time_ms: i32, error_code: i16, error_message: string, member_id: string, member_epoch: i32,
        heartbeat_interval_ms: i32,
        assignment: (nullable { topic_partitions: [{ topic_id: uuid, partitions: [i32] }] }),
    }
    errors error_code;

    CONSUMER_GROUP_DESCRIBE = 69, versions 0-1, flexible 0+, for Clients;
    ConsumerGroupDescribeRequest { group_ids: [string], include_authorized_operations: bool }
    ConsumerGroupDescribeResponse {
        throttle_time_ms: i32,
        groups: [{
            error_code: i16, error_message: string, group_id: string, group_state: string, group_epoch: i32,
            assignment_epoch: i32, assignor_name: string,
            members: [{
                member_id: string, instance_id: string, rack_id: string, member_epoch: i32, client_id: string,
                client_host: string, subscribed_topic_names: [string], subscribed_topic_regex: string,
                assignment: { topic_partitions: [{ topic_id: uuid, topic_name: string, partitions: [i32] }] },
                target_assignment: { topic_partitions: [{ topic_id: uuid, topic_name: string, partitions: [i32] }] },
                member_type(1+): i8,
            }],
            authorized_operations: i32,
        }],
    }
    errors groups.error_code;

    STREAMS_GROUP_HEARTBEAT = 88, versions 0-1, flexible 0+, for Clients;
    StreamsGroupHeartbeatRequest own
    StreamsGroupHeartbeatResponse own
    errors error_code;

    STREAMS_GROUP_DESCRIBE = 89, versions 0-1, flexible 0+, for Clients;
    StreamsGroupDescribeRequest own
    StreamsGroupDescribeResponse own
    errors groups.error_code;

    STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE = 93, versions 0-0, flexible 0+, for Clients;
    StreamsGroupTopologyDescriptionUpdateRequest own
    StreamsGroupTopologyDescriptionUpdateResponse own
    errors error_code;
}
