//! Checks the records of a produce. Cheap checks run on the serving thread, and the others as a blocking job.

use super::entry::{Checked, Entry, Resolved};
use super::growth;
use crate::context::RequestContext;
use crate::throttle::{Meter, charged};
use highwater_config::schemas::Validation;
use highwater_platform::threads;
use highwater_replica::error::PartitionError;
use highwater_replica::produce::checks::{Prepared, UncheckedRecords};

/// Requests above this weight are checked in a blocking job ([`UncheckedRecords::weight`]).
const WEIGHT_MAX: usize = 64 << 10;

/// Also returns whether the produce has waited for a job.
pub(crate) async fn check(context: &RequestContext, entries: Vec<Entry<Resolved>>) -> (Vec<Entry<Checked>>, bool) {
    let (prepared, has_waited) = match prepare_here(&entries) {
        Some(prepared) => (prepared, false),
        None => (prepare_in_job(context, unchecked(&entries).cloned().collect(), entries.len()).await, true),
    };
    let mut prepared = prepared.into_iter();
    let mut take_batches = |Resolved { partition, records }| {
        // Results are missing only if the node stops. The producer must then find the next leader.
        let batches = prepared.next().ok_or(PartitionError::NotHosted)??;
        let is_transfer = batches.headers().any(|header| header.producer_id.is_of_transfer());
        let schemas = if is_transfer { Validation::default() } else { records.rules.schemas };
        let schemas_of = records.rules.schedule.and_then(|schedule| schedule.schemas_of);
        Ok(Checked { partition, batches, schemas, schemas_of, verdict: None })
    };
    (entries.into_iter().map(|entry| entry.and_then(&mut take_batches)).collect(), has_waited)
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
    let meter = Meter::of(context);
    let permit = context.services.state.record_threads.clone().acquire_owned().await;
    let job = threads::spawn_blocking(move || {
        let _permit = permit;
        charged(meter.as_ref(), || growth::prepare_all(&unchecked, partition_count))
    });
    // A panic ends the process, so the job fails only if the runtime stops before it begins.
    job.await.unwrap_or_default()
}
