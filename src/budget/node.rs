//! The pools of this process.

use super::plan::{self, ByShare};
use super::pool::Pool;
use super::share::Share;
use highwater_platform::memory::{LimitSource, MemoryLimit};
use highwater_platform::per_process;
use parking_lot::Mutex;
use std::sync::{Arc, OnceLock};

/// The limit of a process that is no node, such as a command or a unit test.
const UNSET: MemoryLimit = MemoryLimit { bytes: 16 << 30, source: LimitSource::Machine };
const UNUSED: ByShare = [0; Share::ALL.len()];

per_process! {
    static BUDGET: OnceLock<NodeBudget> = OnceLock::new();
}

struct NodeBudget {
    limit: Mutex<MemoryLimit>,
    pools: [Arc<Pool>; Share::ALL.len()],
}

fn budget() -> &'static NodeBudget {
    BUDGET.get_or_init(|| {
        let limits = plan::limits(UNSET.bytes, &UNUSED, 0);
        NodeBudget { limit: Mutex::new(UNSET), pools: Share::ALL.map(|share| Pool::new(share, limits[share as usize])) }
    })
}

/// Returns the node's pool of a share.
pub fn pool(share: Share) -> &'static Arc<Pool> {
    &budget().pools[share as usize]
}

/// Returns the limit of the whole node.
pub fn limit() -> MemoryLimit {
    *budget().limit.lock()
}

/// Sets the limit of the whole node. A node calls this before it starts any part.
pub fn set_limit(limit: MemoryLimit) {
    *budget().limit.lock() = limit;
    divide(0);
}

/// Gives each pool its limit for the present use, and trims caches. `measured_bytes` is 0 if it is unknown.
pub fn divide(measured_bytes: usize) {
    let (node_limit, used) = (limit().bytes, Share::ALL.map(|share| pool(share).used()));
    let (capacities, limits) = (plan::limits(node_limit, &UNUSED, 0), plan::limits(node_limit, &used, measured_bytes));
    for share in Share::ALL {
        pool(share).follow(capacities[share as usize], limits[share as usize]);
    }
}
