//! Verifies the batches of a transaction with its coordinator, before they are appended (KIP-890).
//!
//! Only the first batch of a transaction in a partition costs a question. All partitions of a request share it.
//!
//! The connection's later requests wait during the question, so its batches keep their order.

use super::entry::{Checked, Entry};
use super::failure::{Failure, Unverified};
use crate::authorize::produce::AuthorizedProduce;
use crate::context::RequestContext;
use crate::handlers::transactions::codes;
use highwater_replica::request::TransactionGuard;
use highwater_transaction::error::TransactionError;
use highwater_transaction::types::{PartitionName, Producer, Verification};

/// From this version of Produce on, the leader adds its partitions to the transaction.
const ADDS_PARTITIONS: i16 = 12;

/// Gives each entry with a transactional batch its verdict. Returns whether the coordinator was asked.
pub(crate) async fn verify(
    context: &RequestContext,
    request: &AuthorizedProduce,
    entries: &mut [Entry<Checked>],
) -> bool {
    let Some(producer) = entries.iter().flat_map(|entry| &entry.outcome).find_map(producer_of) else { return false };
    let mut transactional: Vec<&mut Checked> = entries.iter_mut().flat_map(|entry| &mut entry.outcome).collect();
    transactional.retain(|checked| producer_of(checked).is_some());
    let Some(id) = request.transactional_id() else {
        for checked in transactional {
            checked.verdict = Some(Err(Unverified::NoTransactionalId.into()));
        }
        return false;
    };

    // The guards are taken before the question, so that the append notices a marker that arrives meanwhile.
    let (owners, version) = (&context.services.state.producer_owners, context.version);
    let needs_owner = request.needs_owner() && !owners.is_confirmed(id, producer.id);
    for checked in &mut transactional {
        checked.verdict = Some(guard(checked, producer));
    }
    let is_asked = |checked: &Checked| matches!(&checked.verdict, Some(Ok(guard)) if !guard.is_open || needs_owner);
    let partitions: Vec<_> = transactional.iter().filter(|one| is_asked(one)).map(|one| name_of(one)).collect();
    if partitions.is_empty() {
        return false;
    }

    let adds = version >= ADDS_PARTITIONS;
    let question = Verification { transactional_id: id.to_string(), producer, partitions, adds };
    // Boxed, so that the future of every produce need not have room for this one.
    let answers = Box::pin(context.services.transactions.verify(question)).await;
    if needs_owner && answers.iter().any(Result::is_ok) {
        owners.confirm(id, producer.id);
    }
    let mut answers = answers.into_iter();
    for checked in transactional {
        if is_asked(checked)
            && let Err(error) = answers.next().unwrap_or(Err(TransactionError::NotAvailable))
        {
            let error = codes::suited_to(&context.client_id, error);
            checked.verdict = Some(Err(Unverified::Coordinator { error, version }.into()));
        }
        if let Some(Ok(guard)) = &mut checked.verdict {
            guard.begins_at_zero = adds;
        }
    }
    true
}

/// Returns `None` for batches outside of any transaction.
fn producer_of(checked: &Checked) -> Option<Producer> {
    let batch = checked.batches.headers().find(|batch| batch.is_transactional())?;
    Some(Producer { id: batch.producer_id, epoch: batch.producer_epoch })
}

fn guard(checked: &Checked, producer: Producer) -> Result<TransactionGuard, Failure> {
    if producer_of(checked) != Some(producer) {
        return Err(Unverified::SeveralProducers.into());
    }
    Ok(checked.partition.transaction_guard(producer.id, producer.epoch)?)
}

fn name_of(Checked { partition, .. }: &Checked) -> PartitionName {
    PartitionName { topic: partition.topic.clone(), partition: partition.id.partition }
}
