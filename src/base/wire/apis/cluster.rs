//! The APIs for the cluster itself: versions, log directories, brokers and controllers.

use super::declare::apis;
use crate::layout::{Kind, layout};
use kafka_protocol::messages::*;

const QUORUM_REPLICA: Kind = layout!({
    replica_id: i32, replica_directory_id(2+): uuid, log_end_offset: i64, last_fetch_timestamp(1+): i64,
    last_caught_up_timestamp(1+): i64,
});

apis! {
    API_VERSIONS = 18, versions 0-4, flexible 3+, for Both;
    ApiVersionsRequest { client_software_name(3+): string, client_software_version(3+): string }
    ApiVersionsResponse {
        error_code: i16,
        api_keys: [{ api_key: i16, min_version: i16, max_version: i16 }],
        throttle_time_ms(1+): i32,
        supported_features(3+, tag 0): [{ name: string, min_version: i16, max_version: i16 }],
        finalized_features_epoch(3+, tag 1): i64,
        finalized_features(3+, tag 2): [{ name: string, max_version_level: i16, min_version_level: i16 }],
        zk_migration_ready(3+, tag 3): bool,
    }
    errors error_code;

    ALTER_REPLICA_LOG_DIRS = 34, versions 1-2, flexible 2+, for Clients;
    AlterReplicaLogDirsRequest { dirs: [{ path: string, topics: [{ name: string, partitions: [i32] }] }] }
    AlterReplicaLogDirsResponse {
        throttle_time_ms: i32,
        results: [{ topic_name: string, partitions: [{ partition_index: i32, error_code: i16 }] }],
    }
    errors results.partitions.error_code;

    DESCRIBE_LOG_DIRS = 35, versions 1-5, flexible 2+, for Clients;
    DescribeLogDirsRequest { topics: [{ topic: string, partitions: [i32] }] }
    DescribeLogDirsResponse {
        throttle_time_ms: i32, error_code(3+): i16,
        results: [{
            error_code: i16, log_dir: string,
            topics: [{
                name: string,
                partitions: [{ partition_index: i32, partition_size: i64, offset_lag: i64, is_future_key: bool }],
            }],
            total_bytes(4+): i64, usable_bytes(4+): i64, is_cordoned(5+): bool,
        }],
    }
    errors error_code, results.error_code;

    DESCRIBE_QUORUM = 55, versions 0-2, flexible 0+, for Clients;
    DescribeQuorumRequest { topics: [{ topic_name: string, partitions: [{ partition_index: i32 }] }] }
    DescribeQuorumResponse {
        error_code: i16, error_message(2+): string,
        topics: [{
            topic_name: string,
            partitions: [{
                partition_index: i32, error_code: i16, error_message(2+): string, leader_id: i32, leader_epoch: i32,
                high_watermark: i64, current_voters: [QUORUM_REPLICA], observers: [QUORUM_REPLICA],
            }],
        }],
        nodes(2+): [{ node_id: i32, listeners: [{ name: string, host: string, port: u16 }] }],
    }
    errors error_code, topics.partitions.error_code;

    UPDATE_FEATURES = 57, versions 0-2, flexible 0+, for Clients;
    UpdateFeaturesRequest {
        timeout_ms: i32,
        feature_updates: [{
            feature: string, max_version_level: i16, allow_downgrade(0-0): bool, upgrade_type(1+): i8,
        }],
        validate_only(1+): bool,
    }
    UpdateFeaturesResponse {
        throttle_time_ms: i32, error_code: i16, error_message: string,
        results(0-1): [{ feature: string, error_code: i16, error_message: string }],
    }
    errors error_code, results.error_code;

    DESCRIBE_CLUSTER = 60, versions 0-2, flexible 0+, for Clients;
    DescribeClusterRequest {
        include_cluster_authorized_operations: bool, endpoint_type(1+): i8, include_fenced_brokers(2+): bool,
    }
    DescribeClusterResponse {
        throttle_time_ms: i32, error_code: i16, error_message: string, endpoint_type(1+): i8, cluster_id: string,
        controller_id: i32,
        brokers: [{ broker_id: i32, host: string, port: i32, rack: string, is_fenced(2+): bool }],
        cluster_authorized_operations: i32,
    }
    errors error_code;

    UNREGISTER_BROKER = 64, versions 0-0, flexible 0+, for Clients;
    UnregisterBrokerRequest { broker_id: i32 }
    UnregisterBrokerResponse { throttle_time_ms: i32, error_code: i16, error_message: string }
    errors error_code;

    /// A response always means that the change is committed, whatever `ack_when_committed` asks for.
    ADD_RAFT_VOTER = 80, versions 0-1, flexible 0+, for Clients;
    AddRaftVoterRequest {
        cluster_id: string, timeout_ms: i32, voter_id: i32, voter_directory_id: uuid,
        listeners: [{ name: string, host: string, port: u16 }], ack_when_committed(1+): bool,
    }
    AddRaftVoterResponse { throttle_time_ms: i32, error_code: i16, error_message: string }
    errors error_code;

    REMOVE_RAFT_VOTER = 81, versions 0-0, flexible 0+, for Clients;
    RemoveRaftVoterRequest { cluster_id: string, voter_id: i32, voter_directory_id: uuid }
    RemoveRaftVoterResponse { throttle_time_ms: i32, error_code: i16, error_message: string }
    errors error_code;
}
