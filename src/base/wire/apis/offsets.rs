//! The APIs for the committed offsets of groups.

use super::declare::apis;
use kafka_protocol::messages::*;

apis! {
    OFFSET_COMMIT = 8, versions 2-10, flexible 8+, for Clients;
    OffsetCommitRequest {
        group_id: string, generation_id_or_member_epoch: i32, member_id: string, group_instance_id(7+): string,
        retention_time_ms(0-4): i64,
        topics: [{
            name(0-9): string, topic_id(10+): uuid,
            partitions: [{
                partition_index: i32, committed_offset: i64, committed_leader_epoch(6+): i32,
                committed_metadata: string,
            }],
        }],
    }
    OffsetCommitResponse {
        throttle_time_ms(3+): i32,
        topics: [{ name(0-9): string, topic_id(10+): uuid, partitions: [{ partition_index: i32, error_code: i16 }] }],
    }
    errors topics.partitions.error_code;

    OFFSET_FETCH = 9, versions 1-10, flexible 6+, for Clients;
    OffsetFetchRequest {
        group_id(0-7): string,
        topics(0-7): [{ name: string, partition_indexes: [i32] }],
        groups(8+): [{
            group_id: string, member_id(9+): string, member_epoch(9+): i32,
            topics: [{ name(0-9): string, topic_id(10+): uuid, partition_indexes: [i32] }],
        }],
        require_stable(7+): bool,
    }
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
        transactional_id: string, group_id: string, producer_id: i64, producer_epoch: i16,
        generation_id_or_member_epoch(3+): i32, member_id(3+): string, group_instance_id(3+): string,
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
