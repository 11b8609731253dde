//! The APIs of transactions.

use super::declare::apis;
use crate::layout::{Kind, layout};
use kafka_protocol::messages::*;

const TOPIC_RESULT: Kind = layout!({ name: string, partitions: [{ partition_index: i32, error_code: i16 }] });

apis! {
    /// Versions 4 and 5 are refused on the listeners for clients.
    ADD_PARTITIONS_TO_TXN = 24, versions 0-5, flexible 3+, for Both;
    AddPartitionsToTxnRequest {
        transactions(4+): [{
            transactional_id: string, producer_id: i64, producer_epoch: i16, verify_only: bool,
            topics: [{ name: string, partitions: [i32] }],
        }],
        transactional_id(0-3): string, producer_id(0-3): i64, producer_epoch(0-3): i16,
        topics(0-3): [{ name: string, partitions: [i32] }],
    }
    AddPartitionsToTxnResponse {
        throttle_time_ms: i32, error_code(4+): i16,
        results_by_transaction(4+): [{ transactional_id: string, topic_results: [TOPIC_RESULT] }],
        results_by_topic(0-3): [TOPIC_RESULT],
    }
    errors error_code, results_by_transaction.topic_results.results_by_partition.partition_error_code,
        results_by_topic_v3_and_below.results_by_partition.partition_error_code;

    ADD_OFFSETS_TO_TXN = 25, versions 0-4, flexible 3+, for Clients;
    AddOffsetsToTxnRequest { transactional_id: string, producer_id: i64, producer_epoch: i16, group_id: string }
    AddOffsetsToTxnResponse { throttle_time_ms: i32, error_code: i16 }
    errors error_code;

    END_TXN = 26, versions 0-5, flexible 3+, for Clients;
    EndTxnRequest { transactional_id: string, producer_id: i64, producer_epoch: i16, committed: bool }
    EndTxnResponse { throttle_time_ms: i32, error_code: i16, producer_id(5+): i64, producer_epoch(5+): i16 }
    errors error_code;

    /// Only admin clients send version 2. Coordinators send version 1, with the same fact in a tag (`markers`).
    ///
    /// Kafka needs `transaction_version` to keep a late marker out of the next transaction (KIP-1228). Here a client's
    /// marker ends only a transaction that hangs, which is a stricter rule.
    WRITE_TXN_MARKERS = 27, versions 1-2, flexible 1+, for Both;
    WriteTxnMarkersRequest {
        markers: [{
            producer_id: i64, producer_epoch: i16, transaction_result: bool,
            topics: [{ name: string, partition_indexes: [i32] }], coordinator_epoch: i32, transaction_version(2+): i8,
        }],
    }
    WriteTxnMarkersResponse { markers: [{ producer_id: i64, topics: [TOPIC_RESULT] }] }
    errors markers.topics.partitions.error_code;

    DESCRIBE_PRODUCERS = 61, versions 0-0, flexible 0+, for Clients;
    DescribeProducersRequest { topics: [{ name: string, partitions: [i32] }] }
    DescribeProducersResponse {
        throttle_time_ms: i32,
        topics: [{
            name: string,
            partitions: [{
                partition_index: i32, error_code: i16, error_message: string,
                active_producers: [{
                    producer_id: i64, producer_epoch: i32, last_sequence: i32, last_timestamp: i64,
                    coordinator_epoch: i32, current_txn_start_offset: i64,
                }],
            }],
        }],
    }
    errors topics.partitions.error_code;

    DESCRIBE_TRANSACTIONS = 65, versions 0-0, flexible 0+, for Both;
    DescribeTransactionsRequest { transactional_ids: [string] }
    DescribeTransactionsResponse {
        throttle_time_ms: i32,
        transaction_states: [{
            error_code: i16, transactional_id: string, transaction_state: string, transaction_timeout_ms: i32,
            transaction_start_time_ms: i64, producer_id: i64, producer_epoch: i16,
            topics: [{ name: string, partitions: [i32] }],
        }],
    }
    errors transaction_states.error_code;

    LIST_TRANSACTIONS = 66, versions 0-2, flexible 0+, for Both;
    ListTransactionsRequest {
        state_filters: [string], producer_id_filters: [i64], duration_filter(1+): i64,
        transactional_id_pattern(2+): string,
    }
    ListTransactionsResponse {
        throttle_time_ms: i32, error_code: i16, unknown_state_filters: [string],
        transaction_states: [{ transactional_id: string, producer_id: i64, transaction_state: string }],
    }
    errors error_code;
}
