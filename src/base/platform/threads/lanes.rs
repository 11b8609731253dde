//! The number of lanes: parts that all partitions share exist once for each, so that many cores do not queue at one.
//!
//! The other locks that all partitions share, such as the flusher's queues and the cache of fetch sessions, are each
//! held for at most 0.3 % of the CPU time on two cores.

use crate::simulated;
use std::sync::atomic::{AtomicU8, Ordering};

pub const LANES_MAX: u8 = 16;
/// One lane serves this many data threads. More lanes would only make smaller groups of records.
const THREADS_PER_LANE: usize = 4;

static LANES: AtomicU8 = AtomicU8::new(1);

/// Sets the number for a node with this many data threads. Must be called before the node starts.
pub fn set_for(data_threads: usize) {
    LANES.store((data_threads / THREADS_PER_LANE).clamp(1, LANES_MAX.into()) as u8, Ordering::Relaxed);
}

/// Returns a number from 1 to [`LANES_MAX`].
pub fn count() -> u8 {
    simulated::limit("lanes", LANES.load(Ordering::Relaxed).into()) as u8
}
