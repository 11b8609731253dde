//! InitProducerId, for idempotent and transactional producers.

use crate::authorize::proof::Authorized;
use crate::context::RequestContext;
use crate::errors::Code;
use crate::handlers::transactions::codes;
use highwater_ids::*;
use highwater_transaction::types::Producer;
use kafka_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse};

/// From this version on, the answer may be PRODUCER_FENCED.
const WITH_FENCED: i16 = 4;

/// Answers InitProducerId. Without a transactional id a producer always gets a fresh id, even if it sends one. This
/// broker does not know whether the id that was sent is the producer's own, and an epoch handed out twice would let two
/// producers write as one. A producer that recovers raises its own epoch (KIP-360).
pub(crate) async fn handle(
    context: &RequestContext,
    Authorized { request, .. }: Authorized<InitProducerIdRequest>,
) -> InitProducerIdResponse {
    if let Some(id) = &request.transactional_id {
        return transactional(context, id, &request).await;
    }
    match context.services.transactions.unused_producer_id().await {
        Some(id) => granted(id, ProducerEpoch(0)),
        // Producers retry after this code.
        None => refused(Code::CoordinatorLoadInProgress),
    }
}

async fn transactional(context: &RequestContext, id: &str, request: &InitProducerIdRequest) -> InitProducerIdResponse {
    let caller = Some(Producer::new(request.producer_id.0, request.producer_epoch)).filter(|it| *it != Producer::NONE);
    if caller.is_some_and(|caller| caller.id.0 < 0 || caller.epoch.0 < 0) {
        return refused(Code::InvalidRequest);
    }
    match context.services.transactions.init(id, caller, request.transaction_timeout_ms).await {
        Ok(producer) => granted(producer.id, producer.epoch),
        Err(error) => refused(codes::for_coordinator(error, context.version >= WITH_FENCED)),
    }
}

fn granted(id: ProducerId, epoch: ProducerEpoch) -> InitProducerIdResponse {
    InitProducerIdResponse::default().with_producer_id(id.0.into()).with_producer_epoch(epoch.0)
}

fn refused(code: Code) -> InitProducerIdResponse {
    InitProducerIdResponse::default().with_error_code(code.code()).with_producer_epoch(-1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::handlers::testing;
    use highwater_wire::apis::INIT_PRODUCER_ID;

    #[test]
    fn every_version_encodes() {
        for version in 0..=5 {
            testing::encodes(INIT_PRODUCER_ID, version, &granted(ProducerId(9), ProducerEpoch(1)));
            testing::encodes(INIT_PRODUCER_ID, version, &refused(Code::InvalidTxnState));
        }
    }
}
