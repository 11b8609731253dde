//! The logs of a data folder that are open. Two open logs of one partition would write over each other.

use highwater_ids::TopicPartition;
use parking_lot::Mutex;
use std::collections::HashSet;
use std::sync::Arc;

/// The partitions whose logs are open.
#[derive(Clone, Default)]
pub(crate) struct OpenLogs {
    ids: Arc<Mutex<HashSet<TopicPartition>>>,
}

/// Marks a partition's log as open. Dropping it ends that.
pub(crate) struct OpenLogGuard {
    id: TopicPartition,
    logs: OpenLogs,
}

impl OpenLogs {
    /// Marks the partition's log as open. Returns `None` if it is open already.
    pub(crate) fn begin(&self, id: TopicPartition) -> Option<OpenLogGuard> {
        let is_new = self.ids.lock().insert(id);
        is_new.then(|| OpenLogGuard { id, logs: self.clone() })
    }

    pub(crate) fn contains(&self, id: TopicPartition) -> bool {
        self.ids.lock().contains(&id)
    }
}

impl Drop for OpenLogGuard {
    fn drop(&mut self) {
        self.logs.ids.lock().remove(&self.id);
    }
}
