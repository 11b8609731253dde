//! Counts the operations that ACLs denied in this process.

use std::sync::atomic::{AtomicU64, Ordering};

static DENIALS: AtomicU64 = AtomicU64::new(0);

pub fn count_one() {
    DENIALS.fetch_add(1, Ordering::Relaxed);
}

pub fn total() -> u64 {
    DENIALS.load(Ordering::Relaxed)
}
