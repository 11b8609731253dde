//! EndTxn: commits or aborts a transaction.

use super::codes;
use crate::authorize::proof::Authorized;
use crate::context::RequestContext;
use crate::outcome::CloseReason;
use highwater_transaction::error::TransactionError;
use highwater_transaction::types::{End, Producer};
use kafka_protocol::messages::{EndTxnRequest, EndTxnResponse};

const WITH_FENCED: i16 = 2;
/// From this version on, the answer gives the producer a new epoch (KIP-890).
const WITH_EPOCH: i16 = 5;

pub(crate) async fn handle(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<EndTxnRequest>,
) -> Result<EndTxnResponse, CloseReason> {
    let end = End {
        producer: Producer::new(request.producer_id.0, request.producer_epoch),
        commits: request.committed,
        raises_epoch: context.version >= WITH_EPOCH,
        connection: context.connection,
    };
    let response = EndTxnResponse::default();
    let response = match context.services.transactions.end(&request.transactional_id, end).await {
        Ok(next) if end.raises_epoch => response.with_producer_id(next.id.0.into()).with_producer_epoch(next.epoch.0),
        Ok(_) => response,
        // If a producer does wait for this answer, it sends the request again on a new connection.
        Err(TransactionError::OldConnection) => return Err(CloseReason::LateEndTxn),
        Err(error) => {
            let error = codes::suited_to(&context.client_id, error);
            response.with_error_code(codes::for_coordinator(error, context.version >= WITH_FENCED).code())
        }
    };
    Ok(response)
}
