//! The pools of this process. They are static, so that no constructor has to pass them down.

use super::plan::{self, ByShare};
use super::pool::Pool;
use super::share::Share;
use highwater_platform::memory::{LimitSource, MemoryLimit};
use highwater_platform::per_process;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

/// The limit of a process that is no node, such as a command or a unit test.
const UNSET: MemoryLimit = MemoryLimit { bytes: 16 << 30, source: LimitSource::Machine };
const UNUSED: ByShare = [0; Share::ALL.len()];
/// About the bytes that TLS and the kernel hold for a stalled connection.
const STALLED_CLIENT_BYTES: usize = 128 << 10;

per_process! {
    static BUDGET: OnceLock<NodeBudget> = OnceLock::new();
}

struct NodeBudget {
    limit: OnceLock<MemoryLimit>,
    /// How many more clients must lose their connection before the next measurement.
    clients_to_shed: AtomicUsize,
    pools: [Arc<Pool>; Share::ALL.len()],
}

fn budget() -> &'static NodeBudget {
    BUDGET.get_or_init(|| {
        let limits = plan::limits(UNSET.bytes, &UNUSED, 0);
        let pools = Share::ALL.map(|share| Pool::new(share, limits[share as usize]));
        NodeBudget { limit: OnceLock::new(), clients_to_shed: AtomicUsize::new(0), pools }
    })
}

/// Returns the node's pool of a share.
pub fn pool(share: Share) -> &'static Arc<Pool> {
    &budget().pools[share as usize]
}

/// Returns the limit of the whole node.
pub fn limit() -> MemoryLimit {
    budget().limit.get().copied().unwrap_or(UNSET)
}

/// Sets the limit of the whole node. A node calls this once, before it starts any part.
pub fn set_limit(limit: MemoryLimit) {
    budget().limit.get_or_init(|| limit);
    divide(0);
}

/// Gives each pool its limit for the present use, and trims caches. `measured_bytes` is 0 if it is unknown.
pub fn divide(measured_bytes: usize) {
    let (node_limit, used) = (limit().bytes, Share::ALL.map(|share| pool(share).used()));
    let (capacities, limits) = (plan::limits(node_limit, &UNUSED, 0), plan::limits(node_limit, &used, measured_bytes));
    let excess = measured_bytes.saturating_sub(node_limit / 100 * plan::SHEDDING_PERCENT);
    budget().clients_to_shed.store(excess / STALLED_CLIENT_BYTES, Relaxed);
    for share in Share::ALL {
        pool(share).follow(capacities[share as usize], limits[share as usize]);
    }
}

/// Tells a stalled connection whether it must close. This is the last resort of a node that is near its limit.
pub fn must_shed_client() -> bool {
    budget().clients_to_shed.try_update(Relaxed, Relaxed, |count| count.checked_sub(1)).is_ok()
}
