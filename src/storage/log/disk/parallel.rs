//! Runs one step for many files or logs on several threads, so that a disk can merge their syncs.

use highwater_platform::threads::in_parallel;
use parking_lot::Mutex;
use std::io;
use std::sync::OnceLock;

pub(crate) const THREADS_MAX: usize = 8;
/// Fewer syncs do not pay for a thread.
const SYNCS_PER_THREAD_MIN: usize = 32;

/// Returns how many threads share this many syncs.
fn threads_for(syncs: usize) -> usize {
    (syncs / SYNCS_PER_THREAD_MIN).clamp(1, THREADS_MAX)
}

/// Runs `step` for every item. The caller's thread is one of the `threads`.
pub(crate) fn for_each<T>(items: impl Iterator<Item = T> + Send, threads: usize, step: impl Fn(T) + Sync) {
    let waiting = Mutex::new(items);
    let next = || waiting.lock().next();
    in_parallel(threads, || std::iter::from_fn(&next).for_each(&step));
}

/// Runs a step that syncs one file for every item. No step begins after the first error.
pub(crate) fn sync_each<T>(
    items: impl ExactSizeIterator<Item = T> + Send,
    step: impl Fn(T) -> io::Result<()> + Sync,
) -> io::Result<()> {
    let (threads, first_error) = (threads_for(items.len()), OnceLock::new());
    for_each(items.take_while(|_| first_error.get().is_none()), threads, |item| {
        if let Err(error) = step(item) {
            first_error.get_or_init(|| error);
        }
    });
    first_error.into_inner().map_or(Ok(()), Err)
}
