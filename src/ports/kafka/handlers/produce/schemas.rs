//! Checks the records of topics that demand schemas. A produce to other topics passes with one look at each partition.
//!
//! A request gets one short turn on the threads that all producers share. Its remaining records take long turns on one
//! further thread, in a queue with the other costly requests. So a costly producer slows only itself and its like.

use super::decoding;
use super::entry::{Checked, Entry};
use super::failure::Failure;
use crate::context::RequestContext;
use bytes::Bytes;
use highwater_config::schemas::Validation;
use highwater_records::error::RecordError;
use highwater_registry::validation::{self, Progress, Turn};
use highwater_registry::view::View;
use highwater_replica::error::PartitionError;
use highwater_replica::produce::checks::Refusal;
use std::sync::Arc;

/// Requests above this weight are checked in a blocking job ([`validation::weight`]).
const WEIGHT_MAX: usize = 64 << 10;
/// How many times its size a batch may grow on a thread that also serves others.
const CHEAP_GROWTH_MAX: usize = 16;

#[derive(Clone)]
struct Batch {
    /// The place among the request's entries.
    place: usize,
    topic: String,
    demands: Validation,
    bytes: Bytes,
}

type Verdict = Result<Progress, RecordError>;

pub(crate) fn is_needed(entries: &[Entry<Checked>]) -> bool {
    entries.iter().flat_map(|entry| &entry.outcome).any(|checked| checked.schemas.is_on())
}

pub(crate) async fn check(context: &RequestContext, entries: &mut [Entry<Checked>]) {
    let image = context.services.quorum.image();
    let demanding = entries.iter().enumerate().filter_map(|(place, entry)| {
        let Checked { partition, batches, schemas, schemas_of, .. } = entry.outcome.as_ref().ok()?;
        let target = schemas_of.and_then(|id| image.topic(id));
        schemas.is_on().then(|| Batch {
            place,
            topic: target.map_or_else(|| partition.topic.to_string(), |target| target.name.clone()),
            demands: *schemas,
            bytes: batches.bytes.clone(),
        })
    });
    let (registry, batches) = (&context.services.registry, Vec::from_iter(demanding));
    let doubtful = judge(context, registry.view(), batches, entries, false).await;
    if doubtful.is_empty() {
        return;
    }
    // The schema may just have been registered through another node.
    match registry.proven_view().await {
        Ok(view) => drop(judge(context, view, doubtful, entries, true).await),
        Err(_) => doubtful.iter().for_each(|batch| fail_for_now(&mut entries[batch.place], Failure::MaybeDeposed)),
    }
}

/// Refuses the batches that do not fit. Unless the view is proven, it returns those that name an unknown schema
/// instead.
async fn judge(
    context: &RequestContext,
    view: View,
    batches: Vec<Batch>,
    entries: &mut [Entry<Checked>],
    is_proven: bool,
) -> Vec<Batch> {
    let verdicts = match cheap_verdicts(&view, &batches) {
        Some(verdicts) => verdicts,
        None => verdicts_of_jobs(context, view, batches.clone()).await,
    };
    let (mut verdicts, mut doubtful) = (verdicts.into_iter(), Vec::new());
    for batch in batches {
        let entry = &mut entries[batch.place];
        match verdicts.next() {
            // Verdicts are missing only if the node stops.
            None => fail_for_now(entry, PartitionError::NotHosted.into()),
            Some(Err(error)) => entry.outcome = Err(Refusal::from(error).into()),
            Some(Ok(Progress { misfits, .. })) if misfits.lacks_schema && !is_proven => doubtful.push(batch),
            Some(Ok(Progress { misfits, .. })) => {
                misfits.note_refusal();
                if let Some(refusal) = Refusal::of_records(misfits.count, misfits.listed) {
                    entry.outcome = Err(refusal.into());
                }
            }
        }
    }
    doubtful
}

/// The producer will send the batch again, and its later ones must not overtake it.
fn fail_for_now(entry: &mut Entry<Checked>, failure: Failure) {
    if let Ok(Checked { partition, batches, .. }) = std::mem::replace(&mut entry.outcome, Err(failure)) {
        partition.note_unverified(&batches);
    }
}

/// Returns `None` if the batches are too much work for a thread that also serves others.
fn cheap_verdicts(view: &View, batches: &[Batch]) -> Option<Vec<Verdict>> {
    let weight =
        batches.iter().fold(0, |sum: usize, batch| sum.saturating_add(validation::weight(batch.demands, &batch.bytes)));
    if weight > WEIGHT_MAX {
        return None;
    }
    let all = take_turn(view, batches, &[], Turn::short(), |batch| CHEAP_GROWTH_MAX * batch.bytes.len());
    (!all.iter().any(|verdict| is_too_large(verdict) || is_open(verdict))).then_some(all)
}

async fn verdicts_of_jobs(context: &RequestContext, view: View, batches: Vec<Batch>) -> Vec<Verdict> {
    let (state, shared) = (&context.services.state, Arc::new((view, batches)));
    let (mut threads, mut turn, mut verdicts) = (&state.record_threads, Turn::short as fn() -> Turn, Vec::new());
    loop {
        let shared = shared.clone();
        let work = move |memory_max| take_turn(&shared.0, &shared.1, &verdicts, turn(), |_| memory_max);
        verdicts = decoding::run_on(threads, context, decoding::USUAL_COPIES, work, is_too_large).await;
        if !verdicts.iter().any(is_open) {
            return verdicts;
        }
        (threads, turn) = (&state.costly_check_thread, Turn::long);
    }
}

/// `earlier` holds the verdicts of the last turn, if there was one.
fn take_turn(
    view: &View,
    batches: &[Batch],
    earlier: &[Verdict],
    mut turn: Turn,
    decompressed_max: impl Fn(&Batch) -> usize,
) -> Vec<Verdict> {
    let each = batches.iter().enumerate().map(|(place, batch)| {
        let progress = earlier.get(place).cloned().unwrap_or_else(|| Ok(Progress::default()))?;
        if progress.is_done {
            return Ok(progress);
        }
        let (demands, bytes) = ((batch.topic.as_str(), batch.demands), (&batch.bytes[..], decompressed_max(batch)));
        validation::advance(view, demands, bytes, progress, &mut turn)
    });
    each.collect()
}

fn is_open(verdict: &Verdict) -> bool {
    verdict.as_ref().is_ok_and(|progress| !progress.is_done)
}

fn is_too_large(verdict: &Verdict) -> bool {
    matches!(verdict, Err(RecordError::TooLarge(_)))
}
