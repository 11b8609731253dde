//! Judges the final responses that a transactional producer gets.

use super::id::{Cause, Refusal, Tenure};
use super::producer::TransactionalProducer;
use super::requests::Reply;
use crate::clients::client::Failure;
use crate::{machine, report};
use kafka_protocol::error::ResponseError;

impl TransactionalProducer {
    /// Tries to go on after a refusal, and judges it. A producer that can go on was not fenced, so the refusal must
    /// have another cause. Returns false if the producer has lost the id.
    pub async fn recover(&self, refusal: &Refusal) -> bool {
        let (name, outcome) = (&self.client.name, self.abort_at_once().await);
        match (&outcome, refusal.cause) {
            (Ok(()), Some(cause)) => cause.count(),
            (Ok(()), None) => {
                report::fail("needless refusal", format_args!("{name} got {}, and could go on", refusal.text))
            }
            (Err(_), _) if self.tenure.may_have_expired() => Cause::Expiry.count(),
            (Err(_), _) if self.tenure.explain_fence() => report::count("producers fenced", 1),
            (Err(last), _) => report::fail(
                "needless refusal",
                format_args!("{name} got {} and then {}, but no other has its id", refusal.text, last.text),
            ),
        }
        outcome.is_ok()
    }

    pub(super) fn result_of<T>(&self, reply: Reply<T>, request: &str) -> Result<T, Refusal> {
        reply.outcome.map_err(|error| self.refusal(error, request, None, reply.retries > 0 || !reply.strays.is_empty()))
    }

    /// Fails the run unless a producer may get this error. `partition` is that of a refused batch.
    pub(super) fn refusal(
        &self,
        error: ResponseError,
        request: &str,
        partition: Option<i32>,
        is_after_retry: bool,
    ) -> Refusal {
        use ResponseError::{InvalidTxnState, OutOfOrderSequenceNumber, TransactionAbortable, UnknownProducerId};
        let (strays, Tenure { id, began_at, .. }) = (self.strays.borrow(), &self.tenure);
        let is_rewound = partition.is_some_and(|partition| strays.rewound.contains(&partition));
        let cause = match error {
            UnknownProducerId | OutOfOrderSequenceNumber if is_rewound => Some(Cause::ReusedSequence),
            InvalidTxnState | TransactionAbortable if strays.is_beside_end && id.was_loaded_since(began_at.get()) => {
                Some(Cause::LateEnd)
            }
            _ => self.tenure.cause_of(error, request),
        };
        let (error, age, identity) = (Failure::Refused(error), machine::now() - began_at.get(), self.identity.get());
        let text = format!("{error} for {request} as {identity:?}, after {age:.3?} of {:?}", id.timeout);
        self.client.tell(&text);
        Refusal { text, cause, is_after_retry }
    }

    pub(super) fn fail_as_zombie(&self, invariant: &str, request: &str) -> ! {
        let name = &self.client.name;
        report::fail(invariant, format_args!("{name} began {request} after its successor had started, and succeeded"))
    }
}
