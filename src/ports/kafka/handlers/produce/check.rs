//! Checks the records of a produce. Cheap checks run on the serving thread, and the others as a blocking job.

use super::entry::{Checked, Entry, Resolved};
use super::failure::Failure;
use super::{decoding, growth};
use crate::context::RequestContext;
use highwater_budget::Lease;
use highwater_config::schemas::Validation;
use highwater_records::compression::Compression;
use highwater_records::error::RecordError;
use highwater_replica::error::PartitionError;
use highwater_replica::produce::checks::{Prepared, Refusal, UncheckedRecords};

/// Requests above this weight are checked in a blocking job ([`UncheckedRecords::weight`]).
const WEIGHT_MAX: usize = 64 << 10;
/// Above this level, the tables of zstd take up to [`HIGH_LEVEL_COPIES`] times the size of the records.
const ZSTD_LEVEL_USUAL_MAX: i32 = 9;
const HIGH_LEVEL_COPIES: usize = 20;

/// If the produce has waited for a job, this also returns a lease for the batches that the job has made.
pub(crate) async fn check(
    context: &RequestContext,
    entries: Vec<Entry<Resolved>>,
) -> (Vec<Entry<Checked>>, Option<Lease>) {
    let (prepared, lease) = match prepare_here(&entries) {
        Some(prepared) => (prepared, None),
        None => {
            // Boxed, so that the future of every produce need not have room for this one.
            let prepared =
                Box::pin(prepare_in_job(context, unchecked(&entries).cloned().collect(), entries.len())).await;
            let made = prepared.iter().zip(unchecked(&entries)).filter_map(|(prepared, sent)| {
                prepared.as_ref().ok().filter(|batches| batches.bytes.as_ptr() != sent.bytes.as_ptr())
            });
            let lease = context.pools().requests.charge(made.map(|batches| batches.bytes.len()).sum());
            (prepared, Some(lease))
        }
    };
    let mut prepared = prepared.into_iter();
    let mut take_batches = |Resolved { partition, records }| {
        // Results are missing only if the node stops. The producer must then find the next leader.
        let batches = prepared.next().ok_or(PartitionError::NotHosted)??;
        let is_transfer = batches.headers().any(|header| header.producer_id.is_of_transfer());
        let (size, limit) = (batches.bytes.len(), context.services.state.batch_bytes_max);
        if size > limit && !is_transfer {
            return Err(Failure::TooLargeForNode { size, limit });
        }
        let schemas = if is_transfer { Validation::default() } else { records.rules.schemas };
        let schemas_of = records.rules.schedule.and_then(|schedule| schedule.schemas_of);
        Ok(Checked { partition, batches, schemas, schemas_of, verdict: None })
    };
    (entries.into_iter().map(|entry| entry.and_then(&mut take_batches)).collect(), lease)
}

fn unchecked(entries: &[Entry<Resolved>]) -> impl Iterator<Item = &UncheckedRecords> {
    entries.iter().flat_map(|entry| &entry.outcome).map(|resolved| &resolved.records)
}

/// Returns `None` if the batches are too much work for a thread that also serves others.
fn prepare_here(entries: &[Entry<Resolved>]) -> Option<Vec<Prepared>> {
    let weight = unchecked(entries).fold(0, |sum: usize, records| sum.saturating_add(records.weight()));
    if weight > WEIGHT_MAX {
        return None;
    }
    unchecked(entries).map(growth::prepare_cheaply).collect()
}

async fn prepare_in_job(
    context: &RequestContext,
    unchecked: Vec<UncheckedRecords>,
    partition_count: usize,
) -> Vec<Prepared> {
    let has_level = unchecked.iter().any(|records| {
        records.rules.compression == Some(Compression::Zstd)
            && records.rules.compression_level > Some(ZSTD_LEVEL_USUAL_MAX)
    });
    let copies = if has_level { HIGH_LEVEL_COPIES } else { decoding::USUAL_COPIES };
    let prepare = move |memory_max| growth::prepare_all(&unchecked, partition_count, memory_max);
    let is_too_large = |prepared: &Prepared| {
        matches!(prepared, Err(Refusal::Record(RecordError::TooLarge(_)) | Refusal::RequestTooLarge))
    };
    decoding::run(context, copies, prepare, is_too_large).await
}
