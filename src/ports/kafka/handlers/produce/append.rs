//! Hands the checked batches of a produce to their partitions. Nothing here waits.

use super::entry::{Checked, Entry, RequestedTopic};
use super::failure::{Failure, Unverified};
use super::results::ProduceResults;
use crate::context::RequestContext;
use crate::reply::HandlerTiming;
use highwater_ids::LeaderEpoch;
use highwater_records::validate::ValidBatches;
use highwater_replica::error::{MirrorRefusal, PartitionError};
use highwater_replica::partition::Partition;
use highwater_replica::request::{AppendOutcome, TransactionGuard};
use highwater_telemetry::traffic::flow::Flow;

pub(crate) fn append(
    context: &RequestContext,
    topics: Vec<RequestedTopic>,
    checked: Vec<Entry<Checked>>,
    acks: i16,
) -> ProduceResults {
    let (mut bytes, mut unproven) = (0, Vec::new());
    let entries = checked.into_iter().enumerate().map(|(place, entry)| {
        entry.and_then(|Checked { partition, batches, verdict, .. }| {
            bytes += batches.bytes.len();
            let outcome = match verdict {
                None => partition.append(&batches, acks).map_err(Failure::from),
                Some(verdict) => append_transactional(&partition, &batches, acks, verdict),
            };
            match &outcome {
                Ok(AppendOutcome { appended, .. }) if !appended.duplicate => {
                    let flow = Flow::produced(batches.bytes.len() as u64, appended.record_count());
                    context.traffic.add_records(partition.id, flow);
                }
                Err(Failure::Partition(PartitionError::Append(error))) if error.rests_on_producer_state() => {
                    unproven.push((place, partition.id, partition.status().leader_epoch));
                }
                // A promotion begins a new leader epoch, which this broker may not know yet.
                Err(Failure::Partition(PartitionError::Mirror(MirrorRefusal::ReadOnly))) => {
                    unproven.push((place, partition.id, partition.status().leader_epoch));
                }
                _ => {}
            }
            outcome
        })
    });
    let entries: Vec<_> = entries.collect();
    let timing = HandlerTiming { partition: entries.iter().find_map(|entry| entry.id), ..HandlerTiming::default() };
    ProduceResults { topics, entries, bytes, unproven, timing }
}

fn append_transactional(
    partition: &Partition,
    batches: &ValidBatches,
    acks: i16,
    verdict: Result<TransactionGuard, Failure>,
) -> Result<AppendOutcome, Failure> {
    let failure = match verdict.map(|guard| partition.append_transactional(batches, acks, LeaderEpoch::NONE, guard)) {
        Ok(Err(PartitionError::TransactionEnded)) => Unverified::Outdated.into(),
        Ok(appended) => return Ok(appended?),
        Err(failure) => failure,
    };
    if failure.is_temporary() {
        partition.note_unverified(batches);
    }
    Err(failure)
}
