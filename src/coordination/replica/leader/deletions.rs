//! Deletions in compacted topics. Replicas compact for themselves, and a tombstone must outlive the values that it
//! deletes, on every replica.

use super::{FollowerFetch, LeaderState};
use highwater_ids::*;

impl LeaderState {
    /// Returns the offset up to which every replica is compacted, this leader up to `own`. No replica has a value that
    /// a tombstone below this offset deletes, so these tombstones may go. Replicas on dead brokers count, because they
    /// may come back.
    pub(crate) fn compacted_everywhere(&self, own: Offset) -> Offset {
        self.others.iter().map(|follower| follower.clean_end).fold(own, Offset::min)
    }

    /// Returns whether a follower outside the ISR has an empty log that begins above `start`.
    pub(crate) fn is_empty_above(&self, fetch: &FollowerFetch, start: Offset) -> bool {
        fetch.end == fetch.log_start && fetch.log_start > start && !self.is_waited_for(fetch.broker)
    }

    /// Returns whether a follower may hold deleted values whose tombstones this leader has removed, up to
    /// `removed_tombstones_end`. The leader waits for all replicas before it does that. So this replica was none at that
    /// time, and has come back with its old log.
    ///
    /// `deletions_end` is the follower's own offset up to which it knows all deletions. A member of the ISR is never
    /// meant, because it had every record that was committed. The caller makes sure that no member of the ELR is.
    pub(crate) fn has_missed_deletions(
        &self,
        fetch: &FollowerFetch,
        deletions_end: Offset,
        removed_tombstones_end: Offset,
    ) -> bool {
        let misses = fetch.end.max(deletions_end) < removed_tombstones_end;
        misses && fetch.end > fetch.log_start && !self.is_waited_for(fetch.broker)
    }
}
