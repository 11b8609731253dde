//! The truncations that a leader's responses demand. Each takes several syncs, so they run beside the fetcher and beside
//! each other. After a change of leaders, a slow disk then holds up only the logs that need a cut.

use crate::disk_turns::DiskTurns;
use crate::error::FollowError;
use crate::partition::Partition;
use highwater_ids::{LeaderEpoch, Offset, TopicPartition};
use highwater_platform::threads;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::task::JoinSet;

/// The longest wait of a fetch while cuts are under way. Their partitions go on with the next one.
const WAIT_MAX: Duration = Duration::from_millis(10);

/// The reason for a cut, with the offset that the leader has named.
#[derive(Clone, Copy)]
pub(super) enum Cut {
    Diverging(LeaderEpoch, Offset),
    OutOfRange(Offset),
    MissedDeletions(Offset),
}

pub(super) struct EndedCut {
    pub id: TopicPartition,
    pub epoch: LeaderEpoch,
    pub outcome: Result<(), FollowError>,
}

/// Bound: one for each partition, because no fetcher asks for a partition whose cut is pending.
#[derive(Default)]
pub(super) struct Cuts(JoinSet<Option<EndedCut>>);

/// Keeps all fetchers off a partition. Otherwise the cut could take records that were fetched after its response.
struct Pending(Arc<Partition>);

impl Pending {
    fn new(partition: Arc<Partition>) -> Pending {
        partition.pending_cuts.fetch_add(1, Ordering::AcqRel);
        Pending(partition)
    }

    fn carry_out(self, epoch: LeaderEpoch, cut: Cut) -> EndedCut {
        let outcome = match cut {
            Cut::Diverging(common_epoch, end) => self.0.on_diverging(epoch, (common_epoch, end)),
            Cut::OutOfRange(leader_start) => self.0.on_out_of_range(epoch, leader_start),
            Cut::MissedDeletions(leader_start) => self.0.on_missed_deletions(epoch, leader_start),
        };
        EndedCut { id: self.0.id, epoch, outcome }
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        self.0.pending_cuts.fetch_sub(1, Ordering::AcqRel);
    }
}

pub(super) fn is_pending(partition: &Partition) -> bool {
    partition.pending_cuts.load(Ordering::Acquire) > 0
}

impl Cuts {
    pub(super) fn begin(&mut self, turns: &DiskTurns, partition: Arc<Partition>, epoch: LeaderEpoch, cut: Cut) {
        let (turns, pending) = (turns.of(partition.disk_number()), Pending::new(partition));
        self.0.spawn(async move {
            let _turn = turns.acquire().await;
            threads::spawn_blocking(move || pending.carry_out(epoch, cut)).await.ok()
        });
    }

    pub(super) fn take_ended(&mut self) -> Option<EndedCut> {
        self.0.try_join_next()?.ok()?
    }

    pub(super) fn wait_max(&self) -> Duration {
        if self.0.is_empty() { Duration::MAX } else { WAIT_MAX }
    }
}
