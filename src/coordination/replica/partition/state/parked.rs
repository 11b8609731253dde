//! Replies to acks=all requests that wait for the high watermark.

use crate::error::PartitionError;
use crate::request::Acknowledged;
use highwater_ids::Offset;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::sync::oneshot;

pub(crate) type ReplySender = oneshot::Sender<Result<Acknowledged, PartitionError>>;
pub(crate) type ReplyReceiver = oneshot::Receiver<Result<Acknowledged, PartitionError>>;

struct Waiting {
    /// The high watermark must reach this.
    required: Offset,
    reply: ReplySender,
    acknowledged: Acknowledged,
}

/// Invariant: ordered by `required`. Bound: the requests in flight that connections allow.
#[derive(Default)]
pub(crate) struct Parked {
    waiting: VecDeque<Waiting>,
}

/// The capacity that an empty queue may keep, so that idle partitions need little memory.
const KEPT_CAPACITY: usize = 64;

impl Parked {
    pub(crate) fn park(&mut self, required: Offset) -> ReplyReceiver {
        let (reply, receiver) = oneshot::channel();
        // A new append has the highest offset. Only a retry of an earlier batch is inserted before others.
        let at = match self.waiting.back() {
            Some(last) if last.required > required => self.waiting.partition_point(|w| w.required <= required),
            _ => self.waiting.len(),
        };
        self.waiting.insert(at, Waiting { required, reply, acknowledged: Acknowledged::default() });
        receiver
    }

    /// Returns the lowest offset for which a reply waits.
    pub(super) fn first_required(&self) -> Option<Offset> {
        self.waiting.front().map(|first| first.required)
    }

    /// Notes the time for the replies whose records have just reached the leader's disk.
    pub(crate) fn note_synced(&mut self, durable_end: Offset, took: Duration) {
        let synced = self.waiting.partition_point(|w| w.required <= durable_end);
        for waiting in self.waiting.range_mut(..synced).rev().take_while(|w| w.acknowledged.sync_time.is_none()) {
            waiting.acknowledged.sync_time = Some(took);
        }
    }

    /// Moves the replies that the high watermark has reached to `released`. They must be sent outside the lock.
    pub(crate) fn release(&mut self, high_watermark: Offset, released: &mut Vec<(ReplySender, Acknowledged)>) {
        if self.waiting.front().is_none_or(|first| first.required > high_watermark) {
            return;
        }
        let reached = self.waiting.partition_point(|w| w.required <= high_watermark);
        released.extend(self.waiting.drain(..reached).map(|w| (w.reply, w.acknowledged)));
        if self.waiting.is_empty() && self.waiting.capacity() > KEPT_CAPACITY {
            self.waiting = VecDeque::new();
        }
    }

    /// Takes all replies, because none of them can succeed here any more.
    pub(crate) fn take_all(&mut self) -> Vec<ReplySender> {
        std::mem::take(&mut self.waiting).into_iter().map(|w| w.reply).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_keeps_the_time_of_the_first_sync_that_covered_it() {
        let mut parked = Parked::default();
        let _receivers = [10, 20, 30].map(|end| parked.park(Offset(end)));
        let [first, second] = [7, 3].map(Duration::from_millis);
        parked.note_synced(Offset(10), first);
        parked.note_synced(Offset(25), second);
        let mut released = Vec::new();
        parked.release(Offset(30), &mut released);
        let times: Vec<_> = released.iter().map(|(_, acknowledged)| acknowledged.sync_time).collect();
        assert_eq!(times, [Some(first), Some(second), None]);
    }

    #[test]
    fn replies_leave_as_the_high_watermark_passes_them() {
        let mut parked = Parked::default();
        let mut ten = parked.park(Offset(10));
        let mut twenty = parked.park(Offset(20));
        // A retry of the first batch comes after the second.
        let mut again = parked.park(Offset(10));
        let mut released = Vec::new();
        parked.release(Offset(9), &mut released);
        assert!(released.is_empty());
        parked.release(Offset(19), &mut released);
        assert_eq!(released.len(), 2);
        released.into_iter().for_each(|(reply, acknowledged)| reply.send(Ok(acknowledged)).unwrap());
        assert!(ten.try_recv().unwrap().is_ok());
        assert!(again.try_recv().unwrap().is_ok());
        assert!(twenty.try_recv().is_err(), "not yet");
        parked.take_all().into_iter().for_each(|r| r.send(Err(PartitionError::NotHosted)).unwrap());
        assert!(matches!(twenty.try_recv().unwrap(), Err(PartitionError::NotHosted)));
    }
}
