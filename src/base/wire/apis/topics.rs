//! The APIs that describe and change topics and their partitions.

use super::declare::apis;
use kafka_protocol::messages::*;

apis! {
    METADATA = 3, versions 0-13, flexible 9+, for Clients;
    MetadataRequest {
        topics: [{ topic_id(10+): uuid, name: string }],
        allow_auto_topic_creation(4+): bool, include_cluster_authorized_operations(8-10): bool,
        include_topic_authorized_operations(8+): bool,
    }
    MetadataResponse {
        throttle_time_ms(3+): i32,
        brokers: [{ node_id: i32, host: string, port: i32, rack(1+): string }],
        cluster_id(2+): string, controller_id(1+): i32,
        topics: [{
            error_code: i16, name: string, topic_id(10+): uuid, is_internal(1+): bool,
            partitions: [{
                error_code: i16, partition_index: i32, leader_id: i32, leader_epoch(7+): i32, replica_nodes: [i32],
                isr_nodes: [i32], offline_replicas(5+): [i32],
            }],
            topic_authorized_operations(8+): i32,
        }],
        cluster_authorized_operations(8-10): i32, error_code(13+): i16,
    }
    errors topics.error_code, topics.partitions.error_code, error_code;

    CREATE_TOPICS = 19, versions 2-7, flexible 5+, for Clients;
    CreateTopicsRequest {
        topics: [{
            name: string, num_partitions: i32, replication_factor: i16,
            assignments: [{ partition_index: i32, broker_ids: [i32] }],
            configs: [{ name: string, value: string }],
        }],
        timeout_ms: i32, validate_only: bool,
    }
    CreateTopicsResponse {
        throttle_time_ms: i32,
        topics: [{
            name: string, topic_id(7+): uuid, error_code: i16, error_message: string,
            topic_config_error_code(5+, tag 0): i16, num_partitions(5+): i32, replication_factor(5+): i16,
            configs(5+): [{ name: string, value: string, read_only: bool, config_source: i8, is_sensitive: bool }],
        }],
    }
    errors topics.error_code;

    DELETE_TOPICS = 20, versions 1-6, flexible 4+, for Clients;
    DeleteTopicsRequest { topics(6+): [{ name: string, topic_id: uuid }], topic_names(0-5): [string], timeout_ms: i32 }
    DeleteTopicsResponse {
        throttle_time_ms: i32,
        responses: [{ name: string, topic_id(6+): uuid, error_code: i16, error_message(5+): string }],
    }
    errors responses.error_code;

    CREATE_PARTITIONS = 37, versions 0-3, flexible 2+, for Clients;
    CreatePartitionsRequest {
        topics: [{ name: string, count: i32, assignments: [{ broker_ids: [i32] }] }],
        timeout_ms: i32, validate_only: bool,
    }
    CreatePartitionsResponse {
        throttle_time_ms: i32,
        results: [{ name: string, error_code: i16, error_message: string }],
    }
    errors results.error_code;

    ELECT_LEADERS = 43, versions 0-2, flexible 2+, for Clients;
    ElectLeadersRequest {
        election_type(1+): i8,
        topic_partitions: [{ topic: string, partitions: [i32] }],
        timeout_ms: i32,
    }
    ElectLeadersResponse {
        throttle_time_ms: i32, error_code(1+): i16,
        replica_election_results: [{
            topic: string,
            partition_result: [{ partition_id: i32, error_code: i16, error_message: string }],
        }],
    }
    errors error_code, replica_election_results.partition_result.error_code;

    ALTER_PARTITION_REASSIGNMENTS = 45, versions 0-1, flexible 0+, for Clients;
    AlterPartitionReassignmentsRequest {
        timeout_ms: i32, allow_replication_factor_change(1+): bool,
        topics: [{ name: string, partitions: [{ partition_index: i32, replicas: [i32] }] }],
    }
    AlterPartitionReassignmentsResponse {
        throttle_time_ms: i32, allow_replication_factor_change(1+): bool, error_code: i16, error_message: string,
        responses: [{ name: string, partitions: [{ partition_index: i32, error_code: i16, error_message: string }] }],
    }
    errors error_code, responses.partitions.error_code;

    LIST_PARTITION_REASSIGNMENTS = 46, versions 0-0, flexible 0+, for Clients;
    ListPartitionReassignmentsRequest { timeout_ms: i32, topics: [{ name: string, partition_indexes: [i32] }] }
    ListPartitionReassignmentsResponse {
        throttle_time_ms: i32, error_code: i16, error_message: string,
        topics: [{
            name: string,
            partitions: [{ partition_index: i32, replicas: [i32], adding_replicas: [i32], removing_replicas: [i32] }],
        }],
    }
    errors error_code;

    DESCRIBE_TOPIC_PARTITIONS = 75, versions 0-0, flexible 0+, for Clients;
    DescribeTopicPartitionsRequest {
        topics: [{ name: string }],
        response_partition_limit: i32,
        cursor: (nullable { topic_name: string, partition_index: i32 }),
    }
    DescribeTopicPartitionsResponse {
        throttle_time_ms: i32,
        topics: [{
            error_code: i16, name: string, topic_id: uuid, is_internal: bool,
            partitions: [{
                error_code: i16, partition_index: i32, leader_id: i32, leader_epoch: i32, replica_nodes: [i32],
                isr_nodes: [i32], eligible_leader_replicas: [i32], last_known_elr: [i32], offline_replicas: [i32],
            }],
            topic_authorized_operations: i32,
        }],
        next_cursor: (nullable { topic_name: string, partition_index: i32 }),
    }
    errors topics.error_code, topics.partitions.error_code;
}
