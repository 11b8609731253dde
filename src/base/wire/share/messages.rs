//! The four messages, and the numbers in their fields.

use crate::structs::structs;
use kafka_protocol::messages::{
    share_acknowledge_request, share_acknowledge_response, share_fetch_request, share_fetch_response,
};
use kafka_protocol::protocol::StrBytes;

/// Acknowledges an offset that has no record.
pub const GAP: i8 = 0;
pub const ACCEPT: i8 = 1;
pub const RELEASE: i8 = 2;
pub const REJECT: i8 = 3;
/// Extends a lock (KIP-1222). The request must set `is_renew_ack`.
pub const RENEW: i8 = 4;

/// The acquire mode that may exceed `max_records` up to the end of a batch.
pub const BATCH_OPTIMIZED: i8 = 0;
/// The acquire mode that never exceeds `max_records` (KIP-1206).
pub const RECORD_LIMIT: i8 = 1;

/// The epoch of a share session's first request. Later requests count up from 1.
pub const OPEN_SESSION: i32 = 0;
pub const CLOSE_SESSION: i32 = -1;

structs! {
    ShareFetchRequest {
        group_id: Option<StrBytes>,
        member_id: Option<StrBytes>,
        share_session_epoch: i32,
        max_wait_ms: i32,
        min_bytes: i32,
        max_bytes: i32,
        max_records: i32,
        batch_size: i32,
        share_acquire_mode(2+): i8,
        is_renew_ack(2+): bool,
        topics: Vec<share_fetch_request::FetchTopic>,
        forgotten_topics_data: Vec<share_fetch_request::ForgottenTopic>,
    }

    ShareFetchResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        acquisition_lock_timeout_ms: i32,
        responses: Vec<share_fetch_response::ShareFetchableTopicResponse>,
        node_endpoints: Vec<share_fetch_response::NodeEndpoint>,
    }

    ShareAcknowledgeRequest {
        group_id: Option<StrBytes>,
        member_id: Option<StrBytes>,
        share_session_epoch: i32,
        is_renew_ack(2+): bool,
        topics: Vec<share_acknowledge_request::AcknowledgeTopic>,
    }

    ShareAcknowledgeResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        acquisition_lock_timeout_ms(2+): i32,
        responses: Vec<share_acknowledge_response::ShareAcknowledgeTopicResponse>,
        node_endpoints: Vec<share_acknowledge_response::NodeEndpoint>,
    }
}

structs! {
    impl share_fetch_request::FetchTopic { topic_id, partitions }
    impl share_fetch_request::FetchPartition { partition_index, acknowledgement_batches }
    impl share_fetch_request::AcknowledgementBatch { first_offset, last_offset, acknowledge_types }
    impl share_fetch_request::ForgottenTopic { topic_id, partitions }

    impl share_fetch_response::ShareFetchableTopicResponse { topic_id, partitions }
    impl share_fetch_response::PartitionData {
        partition_index, error_code, error_message, acknowledge_error_code, acknowledge_error_message, current_leader,
        records, acquired_records,
    }
    impl share_fetch_response::LeaderIdAndEpoch { leader_id, leader_epoch }
    impl share_fetch_response::AcquiredRecords { first_offset, last_offset, delivery_count }
    impl share_fetch_response::NodeEndpoint { node_id, host, port, rack }

    impl share_acknowledge_request::AcknowledgeTopic { topic_id, partitions }
    impl share_acknowledge_request::AcknowledgePartition { partition_index, acknowledgement_batches }
    impl share_acknowledge_request::AcknowledgementBatch { first_offset, last_offset, acknowledge_types }

    impl share_acknowledge_response::ShareAcknowledgeTopicResponse { topic_id, partitions }
    impl share_acknowledge_response::PartitionData { partition_index, error_code, error_message, current_leader }
    impl share_acknowledge_response::LeaderIdAndEpoch { leader_id, leader_epoch }
    impl share_acknowledge_response::NodeEndpoint { node_id, host, port, rack }
}
