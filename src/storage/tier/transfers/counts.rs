//! The counters of this broker's uploads and reads from the bucket.

use std::sync::atomic::{AtomicU64, Ordering};

#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    pub fn add(&self, count: u64) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }

    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

#[derive(Debug, Default)]
pub struct TierCounts {
    pub uploaded_bytes: Counter,
    pub uploaded_segments: Counter,
    /// Failed uploads, and other failed changes of a partition's objects.
    pub upload_errors: Counter,
    /// Bytes of records that readers got from the bucket or its cache.
    pub read_bytes: Counter,
    pub read_errors: Counter,
    pub cache_hits: Counter,
    pub cache_misses: Counter,
    pub compactions: Counter,
    /// Logs that began at the tiered end.
    pub restarts: Counter,
}
