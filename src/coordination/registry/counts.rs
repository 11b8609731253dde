//! The counters of this node's registry, for the metrics.

use std::sync::atomic::AtomicU64;

/// The values of the label `status`, in the order of [`REQUESTS`].
pub const STATUS_CLASSES: [&str; 3] = ["2xx", "4xx", "5xx"];
pub static REQUESTS: [AtomicU64; 3] = [const { AtomicU64::new(0) }; 3];
pub static REFUSED_RECORDS: AtomicU64 = AtomicU64::new(0);
pub static LIMITED_RECORDS: AtomicU64 = AtomicU64::new(0);
pub static PARTLY_CHECKED_RECORDS: AtomicU64 = AtomicU64::new(0);
pub static LONG_TURNS: AtomicU64 = AtomicU64::new(0);
pub static CACHE_MISSES: AtomicU64 = AtomicU64::new(0);
pub static CACHE_EVICTIONS: AtomicU64 = AtomicU64::new(0);
