//! The APIs that write, read and delete records.

use super::declare::apis;
use kafka_protocol::messages::*;

apis! {
    /// librdkafka believes that a broker without Produce 0 cannot take compressed batches. Brokers send each other
    /// dead letters.
    PRODUCE = 0, versions 3-13, advertised 0+, flexible 9+, for Both;
    ProduceRequest {
        transactional_id: string, acks: i16, timeout_ms: i32,
        topic_data: [{ name(0-12): string, topic_id(13+): uuid, partition_data: [{ index: i32, records: bytes }] }],
    }
    ProduceResponse {
        responses: [{
            name(0-12): string, topic_id(13+): uuid,
            partition_responses: [{
                index: i32, error_code: i16, base_offset: i64, log_append_time_ms: i64, log_start_offset(5+): i64,
                record_errors(8+): [{ batch_index: i32, batch_index_error_message: string }],
                error_message(8+): string,
                current_leader(10+, tag 0): { leader_id: i32, leader_epoch: i32 },
            }],
        }],
        throttle_time_ms: i32,
        node_endpoints(10+, tag 0): [{ node_id: i32, host: string, port: i32, rack: string }],
    }
    errors responses.partition_responses.error_code;

    FETCH = 1, versions 4-18, flexible 12+, for Both;
    FetchRequest {
        cluster_id(12+, tag 0): string, replica_id(0-14): i32,
        replica_state(15+, tag 1): { replica_id: i32, replica_epoch: i64 },
        max_wait_ms: i32, min_bytes: i32, max_bytes: i32, isolation_level: i8, session_id(7+): i32,
        session_epoch(7+): i32,
        topics: [{
            topic(0-12): string, topic_id(13+): uuid,
            partitions: [{
                partition: i32, current_leader_epoch(9+): i32, fetch_offset: i64, last_fetched_epoch(12+): i32,
                log_start_offset(5+): i64, partition_max_bytes: i32, replica_directory_id(17+, tag 0): uuid,
                high_watermark(18+, tag 1): i64,
            }],
        }],
        forgotten_topics_data(7+): [{ topic(0-12): string, topic_id(13+): uuid, partitions: [i32] }],
        rack_id(11+): string,
    }
    FetchResponse {
        throttle_time_ms: i32, error_code(7+): i16, session_id(7+): i32,
        responses: [{
            topic(0-12): string, topic_id(13+): uuid,
            partitions: [{
                partition_index: i32, error_code: i16, high_watermark: i64, last_stable_offset: i64,
                log_start_offset(5+): i64,
                diverging_epoch(12+, tag 0): { epoch: i32, end_offset: i64 },
                current_leader(12+, tag 1): { leader_id: i32, leader_epoch: i32 },
                snapshot_id(12+, tag 2): { end_offset: i64, epoch: i32 },
                aborted_transactions: [{ producer_id: i64, first_offset: i64 }],
                preferred_read_replica(11+): i32, records: bytes,
            }],
        }],
        node_endpoints(16+, tag 0): [{ node_id: i32, host: string, port: i32, rack: string }],
    }
    errors error_code, responses.partitions.error_code;

    LIST_OFFSETS = 2, versions 1-11, flexible 6+, for Clients;
    ListOffsetsRequest {
        replica_id: i32, isolation_level(2+): i8,
        topics: [{
            name: string,
            partitions: [{ partition_index: i32, current_leader_epoch(4+): i32, timestamp: i64 }],
        }],
        timeout_ms(10+): i32,
    }
    ListOffsetsResponse {
        throttle_time_ms(2+): i32,
        topics: [{
            name: string,
            partitions: [{ partition_index: i32, error_code: i16, timestamp: i64, offset: i64, leader_epoch(4+): i32 }],
        }],
    }
    errors topics.partitions.error_code;

    DELETE_RECORDS = 21, versions 0-2, flexible 2+, for Clients;
    DeleteRecordsRequest {
        topics: [{ name: string, partitions: [{ partition_index: i32, offset: i64 }] }],
        timeout_ms: i32,
    }
    DeleteRecordsResponse {
        throttle_time_ms: i32,
        topics: [{ name: string, partitions: [{ partition_index: i32, low_watermark: i64, error_code: i16 }] }],
    }
    errors topics.partitions.error_code;

    INIT_PRODUCER_ID = 22, versions 0-5, flexible 2+, for Clients;
    InitProducerIdRequest {
        transactional_id: string, transaction_timeout_ms: i32, producer_id(3+): i64, producer_epoch(3+): i16,
    }
    InitProducerIdResponse {
        throttle_time_ms: i32, error_code: i16, producer_id: i64, producer_epoch: i16, ongoing_txn_producer_id(6+): i64,
        ongoing_txn_producer_epoch(6+): i16,
    }
    errors error_code;

    OFFSET_FOR_LEADER_EPOCH = 23, versions 2-4, flexible 4+, for Both;
    OffsetForLeaderEpochRequest {
        replica_id(3+): i32,
        topics: [{ topic: string, partitions: [{ partition: i32, current_leader_epoch: i32, leader_epoch: i32 }] }],
    }
    OffsetForLeaderEpochResponse {
        throttle_time_ms: i32,
        topics: [{
            topic: string,
            partitions: [{ error_code: i16, partition: i32, leader_epoch: i32, end_offset: i64 }],
        }],
    }
    errors topics.partitions.error_code;
}
