//! WriteTxnMarkers from a client, as `kafka-transactions abort` sends it. It aborts only a transaction that hangs.

use super::producers::hosted;
use crate::context::RequestContext;
use crate::errors::{self, Code};
use highwater_log::partition::transactions::types::TransactionMarker;
use highwater_records::control::Outcome;
use highwater_transaction::hanging::HangingError;

pub(crate) async fn abort(
    context: &RequestContext,
    marker: &TransactionMarker,
    topic: &str,
    index: i32,
) -> Result<(), Code> {
    // Only a coordinator can know that all partitions of a transaction commit.
    if marker.outcome != Outcome::Abort {
        return Err(Code::InvalidRequest);
    }
    let partition = hosted(context, topic, index)?;
    let (epoch, open) = partition.open_transactions().map_err(|error| errors::partition(&error))?;
    let found = open.into_iter().find(|open| open.id == marker.producer);
    let refusal = match found.and_then(|open| Some((open.transaction_start?, open))) {
        None => Code::InvalidTxnState,
        Some((_, open)) if marker.producer_epoch < open.epoch => Code::InvalidProducerEpoch,
        Some((_, open)) if marker.coordinator_epoch < open.coordinator_epoch => Code::TransactionCoordinatorFenced,
        Some((first_offset, _)) => match context.services.hanging.abort(partition.id, first_offset).await {
            Ok(_) => return Ok(()),
            Err(HangingError::Partition(error)) => return Err(errors::partition(&error)),
            Err(HangingError::CoordinatorsUnavailable { .. } | HangingError::LeadersUnconfirmed) => {
                return Err(Code::CoordinatorNotAvailable);
            }
            Err(HangingError::NotReplicated) => return Err(Code::RequestTimedOut),
            Err(error @ (HangingError::NoSuchTransaction { .. } | HangingError::NotHanging { .. })) => {
                // The response has no field for a message.
                if context.services.state.log_limit.admit().is_some() {
                    logging::warn!(?partition, %error, "refused a client's request to abort a transaction");
                }
                Code::InvalidTxnState
            }
        },
    };
    Err(if context.services.leadership.leads(partition.id, epoch).await { refusal } else { Code::NotLeaderOrFollower })
}
