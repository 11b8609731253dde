//! Spreads counters over threads, so that two cores seldom write to one cache line.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Beyond this many threads, some share a shard.
pub(crate) const SHARDS: usize = 32;

/// Keeps a shard off the cache lines of its neighbours.
#[repr(align(128))]
pub(crate) struct Padded<T>(pub T);

/// Returns the shard of the calling thread.
#[inline]
pub(crate) fn own<T>(shards: &[Padded<T>; SHARDS]) -> &T {
    static THREADS: AtomicUsize = AtomicUsize::new(0);
    thread_local! {
        static SHARD: usize = THREADS.fetch_add(1, Relaxed) % SHARDS;
    }
    &shards[SHARD.with(|shard| *shard)].0
}
