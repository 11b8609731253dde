//! Lets short requests with large responses take turns. A connection counts a response only once it is encoded.

use super::coordinator::Coordinator;
use super::handle::GroupHandle;
use highwater_budget::{PortionLease, Share, pool};
use std::sync::Arc;

/// Smaller responses are built at once.
const UNCOUNTED_BYTES: usize = 64 << 10;

impl Coordinator {
    /// Waits for the memory in which a response is built. The largest responses are built one at a time.
    pub async fn lease_response(&self, bytes: usize) -> Option<PortionLease> {
        if bytes <= UNCOUNTED_BYTES {
            return None;
        }
        let lease = self.runtime.memory.responses.lease(bytes).await;
        // Responses are built faster than clients read them.
        pool(Share::Handlers).let_drain().await;
        Some(lease)
    }

    /// Waits for the memory of a response that lists all groups.
    pub async fn lease_listing(&self) -> Option<PortionLease> {
        self.lease_response(self.runtime.memory.groups.held() / 2).await
    }

    /// Estimates the memory of a response that describes these groups.
    pub fn description_bytes<'a>(&self, groups: impl Iterator<Item = &'a str>) -> usize {
        let bytes = |handle: Arc<GroupHandle>| 2 * handle.lock().machine.heap_bytes();
        groups
            .filter_map(|group| self.known(group))
            .map(bytes)
            .sum::<usize>()
            .min(2 * self.runtime.memory.groups.held())
    }

    /// Estimates the memory of a response with all offsets of a group.
    pub fn offsets_bytes(&self, group: &str) -> usize {
        let Some(handle) = self.known(group) else { return 0 };
        let state = handle.lock();
        3 * (state.offsets.visible_bytes() + state.offsets.shares.heap_bytes())
    }

    fn known(&self, group: &str) -> Option<Arc<GroupHandle>> {
        self.runtime.partition_of(group).ok()?.group(group).ok()?
    }
}
