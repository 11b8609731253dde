//! DeleteRecords: the leader moves its log start, and followers take it over with their next fetch. The caller may wait
//! until no live broker holds the deleted records. The start of a tiered partition is committed through Raft first.

use super::Partition;
use super::state::PartitionState;
use crate::error::PartitionError;
use highwater_ids::*;

impl Partition {
    /// Hides all records below `offset`, which is at most the high watermark. Returns the new log start.
    pub fn delete_records(&self, offset: Offset) -> Result<Offset, PartitionError> {
        self.delete(Some(offset))
    }

    /// Like [`delete_records`](Partition::delete_records), up to the high watermark.
    pub fn delete_replicated_records(&self) -> Result<Offset, PartitionError> {
        self.delete(None)
    }

    fn delete(&self, offset: Option<Offset>) -> Result<Offset, PartitionError> {
        let checked = deletable(&self.state.lock(), offset)?;
        if self.raise_tiered_start(checked) {
            return Ok(checked);
        }
        let rising = {
            let guard = self.state.lock();
            let offset = deletable(&guard, offset)?;
            guard.log.as_ref().ok_or(PartitionError::NotHosted)?.pending_log_start(offset)
        };
        // This waits for the disk, so the lock is not held. An error occurs again below.
        let _ = rising.note();
        self.update(|state, actions| {
            let offset = deletable(state, offset)?;
            if let Some(tier) = &mut state.tier {
                // The topic has become tiered since the check above.
                (tier.wanted_start, actions.tier) = (tier.wanted_start.max(offset), true);
                return Ok(offset);
            }
            let log = state.log.as_mut().ok_or(PartitionError::NotHosted)?;
            log.advance_log_start(offset).map_err(|e| PartitionError::Storage(e.to_string()))?;
            let start = log.log_start();
            // Parked fetches of followers are answered with the new start.
            actions.high_watermark = true;
            // Damaged records may be among the deleted ones.
            state.update_gauge_flags(actions);
            Ok(start)
        })
    }

    /// Returns the lowest log start among this leader and the followers on live brokers. No replica that could lead
    /// next has a record below it.
    pub fn low_watermark(&self) -> Result<Offset, PartitionError> {
        let image = self.node.image.load();
        let guard = self.state.lock();
        let (log, leader) = guard.leading(LeaderEpoch::NONE)?;
        let alive = leader.followers().filter(|follower| image.is_alive(follower.broker));
        let committed = guard.tier.as_ref().map(|tier| tier.entry.map_or(Offset::ZERO, |entry| entry.start));
        Ok(alive.map(|follower| follower.log_start).chain(committed).fold(log.log_start(), Offset::min))
    }
}

/// The offset up to which the leader may delete. `None` asks for everything below the high watermark.
fn deletable(state: &PartitionState, offset: Option<Offset>) -> Result<Offset, PartitionError> {
    let (log, leader) = state.leading(LeaderEpoch::NONE)?;
    let end = state.high_watermark;
    // Right after an election the high watermark may be below the one that clients were told of before.
    if !leader.knows_high_watermark() && offset.is_none_or(|offset| offset > end) {
        return Err(PartitionError::OffsetNotAvailable);
    }
    match offset.unwrap_or(end) {
        offset if offset > end => Err(PartitionError::OutOfRange { asked: offset, start: log.log_start(), end }),
        offset => Ok(offset),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{batch, image, three};
    use crate::watcher::Watcher;
    use futures::FutureExt;
    use highwater_config::topic::Durability;

    #[tokio::test]
    async fn records_are_gone_once_every_live_replica_starts_behind_them() {
        let [one, two, three] = three(Durability::PageCache);
        one.partition.append(&batch(&["a"]), 1).unwrap();
        one.partition.append(&batch(&["b"]), 1).unwrap();
        two.catch_up(&one).await;
        three.catch_up(&one).await;
        let watcher = Watcher::of_deletion();
        one.partition.watch(&watcher, 7);
        assert_eq!(one.partition.delete_replicated_records().unwrap(), Offset(2));
        assert_eq!(one.partition.low_watermark().unwrap(), Offset(0));
        // The first fetch brings the new start, the second one tells the leader so.
        two.fetch(&one).await.unwrap();
        assert!(watcher.marked().now_or_never().is_none(), "no follower has reported a new log start yet");
        two.fetch(&one).await.unwrap();
        assert_eq!(watcher.take(), [7]);
        assert_eq!(one.partition.low_watermark().unwrap(), Offset(0), "broker 3 still has the records");

        let mut without_3 = image(1, &[1, 2], 0, 1, None);
        without_3.brokers.get_mut(&BrokerId(3)).unwrap().fenced = true;
        one.show(&without_3);
        assert_eq!(one.partition.low_watermark().unwrap(), Offset(2), "a dead broker is not waited for");
        assert!(matches!(two.partition.low_watermark(), Err(PartitionError::NotLeader(_))));
    }

    #[tokio::test]
    async fn a_new_leader_deletes_nothing_above_what_it_knows_to_be_replicated() {
        let [one, two, three] = three(Durability::PageCache);
        one.partition.append(&batch(&["a"]), 1).unwrap();
        two.fetch(&one).await.unwrap();
        assert_eq!((two.end(), two.partition.status().high_watermark), (1, Offset(0)));
        let next = image(2, &[2, 3], 1, 1, None);
        two.show(&next);
        three.show(&next);
        for deleted in [two.partition.delete_records(Offset(1)), two.partition.delete_replicated_records()] {
            assert!(matches!(deleted, Err(PartitionError::OffsetNotAvailable)), "{deleted:?}");
        }
        three.catch_up(&two).await;
        assert_eq!(two.partition.delete_records(Offset(1)).unwrap(), Offset(1));
        assert!(matches!(two.partition.delete_records(Offset(2)), Err(PartitionError::OutOfRange { .. })));
    }

    #[tokio::test]
    async fn a_follower_joins_the_isr_only_without_the_deleted_records() {
        let [mut one, two, three] = three(Durability::PageCache);
        one.partition.append(&batch(&["a"]), 1).unwrap();
        two.catch_up(&one).await;
        three.catch_up(&one).await;
        two.fetch(&one).await.unwrap();
        one.show(&image(1, &[1, 2], 0, 1, None));
        assert_eq!(one.partition.delete_replicated_records().unwrap(), Offset(1));
        three.fetch(&one).await.unwrap();
        assert!(one.proposals.recv().now_or_never().is_none(), "broker 3 still has the deleted record");
        assert_eq!(three.partition.status().log_start, Offset(1));
        three.fetch(&one).await.unwrap();
        assert!(one.proposals.recv().now_or_never().is_some());
    }
}
