//! The parts of Kafka's messages that a broker both writes and reads: error codes, and two tagged fields of our own.

use super::error::TransactionError;
use highwater_ids::RaftIndex;
use highwater_wire::error_code::ErrorCode;
use kafka_protocol::messages::{ListTransactionsResponse, WriteTxnMarkersRequest};

const IMAGE_INDEX_TAG: i32 = 10_011;
const SEARCHED_TAG: i32 = 10_012;

/// Returns the code in the newest versions of the coordinator's APIs.
pub fn code_of(error: TransactionError) -> ErrorCode {
    use TransactionError::*;
    match error {
        NotCoordinator | OldConnection => ErrorCode::NotCoordinator,
        Loading | TableFull | Shortage(_) => ErrorCode::CoordinatorLoadInProgress,
        NotAvailable => ErrorCode::CoordinatorNotAvailable,
        Concurrent => ErrorCode::ConcurrentTransactions,
        Fenced => ErrorCode::ProducerFenced,
        UnknownProducer => ErrorCode::InvalidProducerIdMapping,
        // Java's client and librdkafka abort after this code, and ask for a new epoch.
        Recovered => ErrorCode::UnknownProducerId,
        InvalidState => ErrorCode::InvalidTxnState,
        NotInTransaction => ErrorCode::TransactionAbortable,
        InvalidTimeout => ErrorCode::InvalidTransactionTimeout,
        InvalidId => ErrorCode::InvalidRequest,
        UnknownPartition => ErrorCode::UnknownTopicOrPartition,
        NotAttempted => ErrorCode::OperationNotAttempted,
        TooLarge => ErrorCode::PolicyViolation,
        NotFound => ErrorCode::TransactionalIdNotFound,
    }
}

/// Reads another coordinator's code. All temporary errors but one become `NotAvailable`.
pub(super) fn result_of(code: i16) -> Result<(), TransactionError> {
    use TransactionError::*;
    if code == 0 {
        return Ok(());
    }
    let known =
        [Concurrent, Fenced, UnknownProducer, Recovered, InvalidState, NotInTransaction, InvalidId, TooLarge, NotFound];
    Err(known.into_iter().find(|error| code_of(*error).code() == code).unwrap_or(NotAvailable))
}

pub(super) fn set_image_index(request: &mut WriteTxnMarkersRequest, index: RaftIndex) {
    request.unknown_tagged_fields.insert(IMAGE_INDEX_TAG, index.0.to_be_bytes().to_vec().into());
}

/// Returns the index that a leader's image must have before it writes these markers. With an older image the leader
/// could let a deposed coordinator verify a late batch, and that batch would open a transaction that nobody ends.
pub fn image_index(request: &WriteTxnMarkersRequest) -> RaftIndex {
    let bytes = request.unknown_tagged_fields.get(&IMAGE_INDEX_TAG).and_then(|bytes| bytes.first_chunk());
    RaftIndex(bytes.copied().map_or(0, u64::from_be_bytes))
}

/// Names the state partitions that an answer covers. The asking broker's image may give them other leaders.
pub fn set_searched(response: &mut ListTransactionsResponse, partitions: &[i32]) {
    response
        .unknown_tagged_fields
        .insert(SEARCHED_TAG, partitions.iter().copied().flat_map(i32::to_be_bytes).collect());
}

pub(super) fn searched(response: &ListTransactionsResponse) -> Vec<i32> {
    let bytes = response.unknown_tagged_fields.get(&SEARCHED_TAG);
    bytes.into_iter().flat_map(|bytes| bytes.as_chunks().0).copied().map(i32::from_be_bytes).collect()
}
