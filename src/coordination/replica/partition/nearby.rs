//! Consumers read from the replica that is nearest to them (KIP-392).
//!
//! ```text
//! consumer in rack b ─→ leader (rack a): an in-sync replica in b holds the offset ─→ "read from it", no records
//!                    ─→ that follower: records below its high watermark; it wakes waiting consumers when that moves
//! ```

use super::state::PartitionState;
use crate::error::PartitionError;
use crate::leader::LeaderState;
use crate::request::ReadRequest;
use highwater_ids::*;
use highwater_log::partition::log::PartitionLog;
use std::cmp::Reverse;

impl LeaderState {
    /// Returns the in-sync replica among `near` that holds most, or `None` if none of them holds `offset`. Replica
    /// order decides between equals.
    pub(super) fn nearest(&self, near: &[BrokerId], offset: Offset) -> Option<BrokerId> {
        let usable = self.followers().enumerate().filter(|(_, follower)| {
            near.contains(&follower.broker)
                && self.is_in_isr(follower.broker)
                && follower.log_start <= offset
                && follower.end.is_some_and(|end| end >= offset)
        });
        usable.max_by_key(|(place, follower)| (follower.end, Reverse(*place))).map(|(_, follower)| follower.broker)
    }
}

/// Returns the log to read for a consumer: the leader's, or an in-sync follower's if one may serve the request. A
/// follower that fell out of sync may stand still, so its consumers go back to the leader.
pub(crate) fn readable<'a>(
    state: &'a PartitionState,
    request: &ReadRequest,
) -> Result<&'a PartitionLog, PartitionError> {
    match state.leading(request.current_leader_epoch) {
        Ok((log, _)) => {
            // The consumer may come from the source, and must not reset its position because the link lags.
            if request.offset > log.log_end() && state.is_read_only_mirror() {
                return Err(PartitionError::OffsetNotAvailable);
            }
            in_range(request.offset, log).map(|()| log)
        }
        Err(PartitionError::NotLeader(_))
            if request.any_replica && state.role.is_in_sync() && state.role.is_follower() =>
        {
            let log = state.hosted_log()?;
            let (asked, start) = (request.offset, log.log_start());
            if asked < start {
                return Err(PartitionError::OutOfRange { asked, start, end: state.watermarks.high() });
            }
            // The leader has this record, or had it. It has not arrived here yet, or is not known to be committed.
            if asked > state.watermarks.high() { Err(PartitionError::OffsetNotAvailable) } else { Ok(log) }
        }
        Err(error) => Err(error),
    }
}

pub(crate) fn in_range(asked: Offset, log: &PartitionLog) -> Result<(), PartitionError> {
    let (start, end) = (log.log_start(), log.log_end());
    if asked < start || asked > end { Err(PartitionError::OutOfRange { asked, start, end }) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Replica, batch, image, three};
    use crate::watcher::Watcher;
    use highwater_config::topic::Durability;
    use std::sync::atomic::Ordering;
    use std::sync::mpsc;
    use std::time::Duration;

    fn request(offset: i64, epoch: i32) -> ReadRequest {
        ReadRequest { any_replica: true, ..ReadRequest::at(Offset(offset), 1 << 20, LeaderEpoch(epoch)) }
    }

    fn read(replica: &Replica, offset: i64) -> Result<usize, PartitionError> {
        replica.partition.read(&request(offset, 0)).map(|outcome| outcome.chunk.bytes.len())
    }

    /// Broker 1 has three records. Broker 2 holds them all and knows that two are committed. Broker 3 holds two.
    async fn story() -> [Replica; 3] {
        let [one, two, three] = three(Durability::PageCache);
        for value in ["a", "b"] {
            one.partition.append(&batch(&[value]), 1).unwrap();
        }
        two.catch_up(&one).await;
        three.catch_up(&one).await;
        two.catch_up(&one).await;
        one.partition.append(&batch(&["c"]), 1).unwrap();
        two.catch_up(&one).await;
        assert_eq!(two.partition.status().high_watermark, Offset(2));
        [one, two, three]
    }

    #[tokio::test]
    async fn a_follower_serves_consumers_up_to_its_own_high_watermark() {
        let [one, two, three] = story().await;
        assert!(read(&two, 0).unwrap() > 0);
        let tail = two.partition.read(&request(1, 0)).unwrap();
        assert_eq!((tail.high_watermark, tail.chunk.bytes.len()), (Offset(2), read(&one, 1).unwrap()));
        assert_eq!(read(&two, 2).unwrap(), 0, "the third record is not committed yet");
        assert!(matches!(read(&two, 3), Err(PartitionError::OffsetNotAvailable)));
        assert!(matches!(read(&two, 9), Err(PartitionError::OffsetNotAvailable)), "only the leader knows its end");
        assert!(matches!(read(&one, 9), Err(PartitionError::OutOfRange { .. })));
        let mut old_client = request(0, 0);
        old_client.any_replica = false;
        assert!(matches!(two.partition.read(&old_client), Err(PartitionError::NotLeader(_))));
        assert!(matches!(two.partition.read(&request(0, 1)), Err(PartitionError::UnknownEpoch)));
        let consumer = Watcher::of_consumer();
        two.partition.watch(&consumer, 7);
        three.catch_up(&one).await;
        two.catch_up(&one).await;
        assert_eq!(consumer.take(), vec![7], "a waiting consumer is woken when the high watermark rises");
        assert!(read(&two, 2).unwrap() > 0);
    }

    /// The threads that ask these questions serve other requests too.
    #[tokio::test]
    async fn while_a_log_is_truncated_no_client_waits_for_its_lock() {
        let [_one, two, _three] = story().await;
        let partition = two.partition.clone();
        let cutting = partition.state.lock();
        partition.is_truncating.store(true, Ordering::Release);
        let (tell, told) = mpsc::channel();
        let asking = partition.clone();
        std::thread::spawn(move || {
            let redirected = asking.redirect(&request(0, 0), &[BrokerId(3)]).is_some();
            // The test may have given up.
            let _ = tell.send((redirected, asking.is_ahead_of_replicas(), asking.known_leader()));
        });
        let answer = told.recv_timeout(Duration::from_secs(10));
        drop(cutting);
        assert_eq!(answer, Ok((false, false, None)));
    }

    #[tokio::test]
    async fn a_follower_refuses_offsets_below_its_log_start() {
        let [one, two, three] = story().await;
        three.catch_up(&one).await;
        two.catch_up(&one).await;
        one.partition.delete_records(Offset(1)).unwrap();
        two.fetch(&one).await.unwrap();
        assert!(matches!(read(&two, 0), Err(PartitionError::OutOfRange { start: Offset(1), .. })));
    }

    #[tokio::test]
    async fn an_out_of_sync_follower_sends_its_consumers_to_the_leader() {
        let [_one, two, _three] = story().await;
        let consumer = Watcher::of_consumer();
        two.partition.watch(&consumer, 7);
        two.show(&image(1, &[1, 3], 0, 1, None));
        assert_eq!(consumer.take(), vec![7], "a waiting consumer is woken too");
        assert!(matches!(read(&two, 0), Err(PartitionError::NotLeader(hint)) if hint.leader == Some(BrokerId(1))));
        two.show(&image(1, &[1, 3, 2], 0, 2, None));
        assert!(read(&two, 0).is_ok());
    }

    #[tokio::test]
    async fn the_leader_names_an_in_sync_replica_near_the_consumer_that_holds_the_offset() {
        let [one, two, _three] = story().await;
        let preferred = |near: &[i32], offset| {
            let near: Vec<BrokerId> = near.iter().copied().map(BrokerId).collect();
            one.partition.redirect(&request(offset, 0), &near).map(|outcome| outcome.preferred.unwrap().0)
        };
        assert_eq!(preferred(&[], 0), None);
        assert_eq!(preferred(&[2], 0), Some(2));
        assert_eq!(preferred(&[3, 2], 0), Some(2), "broker 2 has more records");
        assert_eq!(preferred(&[3], 3), None, "broker 3 lacks that offset");
        assert_eq!(preferred(&[1, 2], 0), None, "the leader is near enough");
        assert_eq!(preferred(&[9], 0), None, "no replica");
        one.show(&image(1, &[1, 3], 0, 1, None));
        assert_eq!(preferred(&[2], 0), None, "out of sync");
        assert_eq!(preferred(&[2, 3], 0), Some(3));
        assert!(two.partition.redirect(&request(0, 0), &[BrokerId(3)]).is_none(), "only the leader knows");
    }
}
