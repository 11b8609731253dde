//! Prepares a produce for its append: waits for its partitions where needed, and checks its records.
//!
//! ```text
//! little to decompress ─▶ prepared here ──────────────────────────────┐
//! much ─▶ NotYet ─▶ a thread for blocking work ─▶ the request begins again ─▶ append::start appends
//! ```
//!
//! The first batch of a transaction waits in the same way for its coordinator.
//!
//! The connection holds back all later requests meanwhile, so appends stay in order. Other connections are still
//! served.

use super::append::{self, unchecked_records, wait_for_opening};
use super::verification::Verifications;
use super::{growth, pace};
use crate::ids::TopicPartition;
use crate::kafka::authorize::produce::AuthorizedProduce;
use crate::kafka::context::RequestContext;
use crate::kafka::outcome::Started;
use crate::kafka::throttle::{Meter, charged};
use crate::replica::produce::checks::{Prepared, UncheckedRecords};
use crate::transaction::types::Producer;
use crate::wire::codec::Header;
use std::time::Instant;
use tokio::sync::oneshot;

/// Requests above this weight are prepared on a thread of their own ([`UncheckedRecords::weight`]).
const WEIGHT_MAX: usize = 64 << 10;

/// How far a produce has come that was answered with [`Started::NotYet`].
#[derive(Debug, Default)]
pub enum Progress {
    #[default]
    New,
    /// The produce has waited for its partitions to be opened here, or for their replicas to catch up. The instant is
    /// the deadline of the second kind of wait.
    Waited(Option<Instant>),
    /// The produce's records were checked. The receiver gives one entry for each partition, in the request's order.
    Prepared(oneshot::Receiver<Vec<Option<Prepared>>>),
    /// The coordinator of the produce's transaction was asked.
    Verified(oneshot::Receiver<(Vec<Option<Prepared>>, Verifications)>),
}

/// Begins a produce, or continues one that had to wait.
pub fn begin(
    context: &RequestContext,
    header: &Header,
    request: AuthorizedProduce,
    progress: &mut Progress,
) -> Started {
    let mut until = match std::mem::take(progress) {
        Progress::New => match wait_for_opening(context, &request) {
            Some(wait) => {
                *progress = Progress::Waited(None);
                return Started::NotYet(wait);
            }
            None => None,
        },
        Progress::Waited(until) => until,
        Progress::Prepared(mut prepared) => {
            // The receiver is empty if the node is stopping. Each batch is then prepared as it is appended.
            let prepared = prepared.try_recv().unwrap_or_default();
            return verify_and_append(context, header, request, prepared, progress);
        }
        Progress::Verified(mut verified) => {
            // Without verifications, the partitions refuse transactional batches.
            let (prepared, verifications) = verified.try_recv().unwrap_or_default();
            return append::start(context, header, request, prepared, verifications);
        }
    };
    // Checked again after each wait, because other produces that waited for the same replicas may have begun first.
    if let Some(wait) = pace::wait(context, &request, &mut until) {
        *progress = Progress::Waited(until);
        return Started::NotYet(wait);
    }
    let unchecked = unchecked_partitions(context, &request);
    let weight = unchecked.iter().flatten().fold(0, |sum: usize, records| sum.saturating_add(records.weight()));
    if weight <= WEIGHT_MAX
        && let Some(prepared) = prepare_small(&unchecked)
    {
        return verify_and_append(context, header, request, prepared, progress);
    }
    let (done, prepared) = oneshot::channel();
    *progress = Progress::Prepared(prepared);
    let threads = context.services.state.record_threads.clone();
    let meter = Meter::of(context);
    Started::NotYet(Box::pin(async move {
        let permit = threads.acquire_owned().await;
        let working = tokio::task::spawn_blocking(move || {
            let prepared = charged(meter.as_ref(), || growth::prepare_all(&unchecked));
            drop(permit);
            // The connection may be gone.
            drop(done.send(prepared));
        });
        // A panic ends the process. If the runtime is stopping and never starts the task, nothing is sent.
        drop(working.await);
    }))
}

/// Appends at once, unless the coordinator of a transaction must be asked first.
fn verify_and_append(
    context: &RequestContext,
    header: &Header,
    request: AuthorizedProduce,
    prepared: Vec<Option<Prepared>>,
    progress: &mut Progress,
) -> Started {
    let mut verifications = take_guards(context, &request, &prepared);
    if !verifications.needs_coordinator() {
        return append::start(context, header, request, prepared, verifications);
    }
    let (done, verified) = oneshot::channel();
    *progress = Progress::Verified(verified);
    let (services, version) = (context.services.clone(), context.version);
    Started::NotYet(Box::pin(async move {
        verifications.ask(&services.transactions, &services.state.producer_owners, version).await;
        drop(done.send((prepared, verifications)));
    }))
}

fn take_guards(context: &RequestContext, request: &AuthorizedProduce, prepared: &[Option<Prepared>]) -> Verifications {
    let (services, mut verifications) = (&context.services, Verifications::default());
    let (id, needs_owner) = (request.transactional_id(), request.needs_owner());
    for (place, (allowed, prepared)) in request.partitions().zip(prepared).enumerate() {
        if let Some((topic, data)) = allowed
            && let Some(Ok(batches)) = prepared
            && let Some(batch) = batches.headers().find(|batch| batch.is_transactional())
            && let Some(topic) = append::find(&services.quorum.image(), context.version, topic)
            && let Some(partition) = services.local_partitions.get(TopicPartition::new(topic.id, data.index))
        {
            let producer = Producer { id: batch.producer_id, epoch: batch.producer_epoch };
            verifications.needs_owner |=
                needs_owner && !id.is_some_and(|id| services.state.producer_owners.is_confirmed(id, producer.id));
            verifications.add(place, id, producer, &partition);
        }
    }
    verifications
}

fn unchecked_partitions(context: &RequestContext, request: &AuthorizedProduce) -> Vec<Option<UncheckedRecords>> {
    let image = context.services.quorum.image();
    let is_wanted = (-1..=1).contains(&request.acks());
    let partitions = request.partitions().map(|allowed| allowed.filter(|_| is_wanted));
    partitions
        .map(|allowed| allowed.and_then(|(topic, data)| unchecked_records(context, &image, topic, data)))
        .collect()
}

/// Prepares all batches on this thread. Returns `None` if a batch grows too much for that.
fn prepare_small(unchecked: &[Option<UncheckedRecords>]) -> Option<Vec<Option<Prepared>>> {
    let prepare = |records: &Option<UncheckedRecords>| {
        let Some(records) = records else { return Some(None) };
        growth::prepare_cheaply(records).map(Some)
    };
    unchecked.iter().map(prepare).collect()
}
