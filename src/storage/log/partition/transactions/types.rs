//! The plain data of transactions in a log.

use highwater_ids::*;
use highwater_records::control::Outcome;

/// A coordinator's order to end a producer's transaction in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransactionMarker {
    pub producer: ProducerId,
    pub producer_epoch: ProducerEpoch,
    pub outcome: Outcome,
    pub coordinator_epoch: i32,
    /// The epoch was raised for this marker (KIP-890). Records of that epoch belong to a later transaction.
    pub has_new_epoch: bool,
    /// The offset of the decision in the coordinator's log. All copies of one marker have the same.
    pub decision: Option<Offset>,
}

/// A transaction that was aborted. Consumers skip the producer's records between the two offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTransaction {
    pub producer: ProducerId,
    pub first_offset: Offset,
    pub marker_offset: Offset,
}

/// One producer of a log, as DescribeProducers shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerState {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
    /// −1 if the producer has sent nothing in this epoch.
    pub last_sequence: i32,
    /// When this replica took in the producer's last batch.
    pub last_timestamp_ms: i64,
    /// The coordinator epoch of the last marker; −1 if there was none.
    pub coordinator_epoch: i32,
    /// The first offset of the producer's open transaction.
    pub transaction_start: Option<Offset>,
}
