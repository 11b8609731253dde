//! Runs work that decompresses a producer's batches, as a blocking job within the node's memory.
//!
//! Nobody knows how large a batch is before it is decompressed. So the work gets a modest bound first, and runs
//! again with a higher one if a batch exceeds it.

use crate::context::RequestContext;
use crate::throttle::{Meter, charged};
use highwater_budget::{Piece, Share, pool};
use highwater_platform::threads;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// How many times a decompressed batch is in memory: the codec's window, the records, and their new form.
pub(super) const USUAL_COPIES: usize = 3;

/// Calls `work` with the most bytes that a batch may have. Returns no results if the node stops.
pub(super) async fn run<T: Send + 'static>(
    context: &RequestContext,
    copies: usize,
    work: impl Fn(usize) -> Vec<T> + Send + Sync + 'static,
    is_too_large: impl Fn(&T) -> bool,
) -> Vec<T> {
    run_on(&context.services.state.record_threads, context, copies, work, is_too_large).await
}

/// Like [`run`], but waits for one of these threads.
pub(super) async fn run_on<T: Send + 'static>(
    permits: &Arc<Semaphore>,
    context: &RequestContext,
    copies: usize,
    work: impl Fn(usize) -> Vec<T> + Send + Sync + 'static,
    is_too_large: impl Fn(&T) -> bool,
) -> Vec<T> {
    let (state, memory, work) = (&context.services.state, pool(Share::Decoding), Arc::new(work));
    let largest = Piece::Message.bytes_max() / copies * USUAL_COPIES;
    let mut bound = (memory.limit() / (state.record_threads_max + 1) / copies).min(largest);
    loop {
        let permit = permits.clone().acquire_owned().await;
        let (lease, meter, work) = (memory.lease(bound * copies).await, Meter::of(context), work.clone());
        let job = threads::spawn_blocking(move || {
            let _held = (permit, lease);
            charged(meter.as_ref(), || work(bound))
        });
        // A panic ends the process, so the job fails only if the runtime stops before it begins.
        let results = job.await.unwrap_or_default();
        if bound == largest || !results.iter().any(&is_too_large) {
            return results;
        }
        bound = (4 * bound).clamp(1, largest);
    }
}
