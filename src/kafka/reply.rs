//! Responses on their way to the socket.

use super::budget::{Budget, Lease};
use bytes::{Buf, Bytes};
use highwater_ids::TopicPartition;
use highwater_wire::codec;
use std::collections::VecDeque;
use std::io::IoSlice;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Bytes of a reply that need no room in the node's budget.
const REPLY_BYTES_FREE: usize = 1 << 20;

/// One whole response frame, length first. It stays in the pieces that it was made of, so that records are not
/// copied.
#[derive(Debug, Default)]
pub(crate) struct Reply {
    pub segments: VecDeque<Bytes>,
    held: Option<Lease>,
    pub timing: HandlerTiming,
}

/// The facts about a request's time that only its handler knows.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct HandlerTiming {
    /// The partition that a produce waited for longest, or that gave a fetch the most bytes.
    pub partition: Option<TopicPartition>,
    /// When a produce stopped waiting for the leader's disk.
    pub synced_at: Option<Instant>,
    /// The time that a fetch waited for new records.
    pub waited: Duration,
}

impl Reply {
    pub(crate) fn of(frame: Bytes) -> Reply {
        Reply::of_segments(VecDeque::from([frame]))
    }

    pub(crate) fn of_segments(segments: VecDeque<Bytes>) -> Reply {
        Reply { segments, ..Reply::default() }
    }

    /// Returns a reply whose bytes count in the node's budget until the kernel has taken the last one.
    pub(crate) fn counted(segments: VecDeque<Bytes>, lease: Lease) -> Reply {
        Reply { segments, held: Some(lease), ..Reply::default() }
    }

    /// Counts a large reply in `budget`. Returns false if the budget has no room for it.
    pub(crate) fn reserve(&mut self, budget: &Arc<Budget>) -> bool {
        let uncounted = self.len().saturating_sub(self.held.as_ref().map_or(0, Lease::bytes));
        if uncounted <= REPLY_BYTES_FREE {
            return true;
        }
        let has_room = uncounted <= budget.available();
        if has_room {
            self.held.get_or_insert_with(|| budget.lease(0)).grow(uncounted);
        }
        has_room
    }

    /// Overwrites the throttle time, if this version of the response has one.
    pub(crate) fn set_throttle_time(&mut self, key: i16, version: i16, time_ms: i32) {
        // The length may be a piece of its own. The second piece then holds the field.
        let front: Vec<Bytes> = self.segments.drain(..self.segments.len().min(2)).collect();
        let mut front = Bytes::from(front.concat());
        codec::set_throttle_time(key, version, &mut front, time_ms);
        self.segments.push_front(front);
    }

    pub(crate) fn len(&self) -> usize {
        self.segments.iter().map(Bytes::len).sum()
    }
}

/// Replies of one connection that wait to be written, in order.
///
/// Invariants: `replies` holds no empty segment and no reply without a segment; `bytes` is the sum of all segments.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    replies: VecDeque<Reply>,
    bytes: usize,
}

impl Outbox {
    pub(crate) fn push(&mut self, mut reply: Reply) {
        reply.segments.retain(|segment| !segment.is_empty());
        if !reply.segments.is_empty() {
            self.bytes += reply.len();
            self.replies.push_back(reply);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.replies.is_empty()
    }

    /// Counts the replies that are not yet completely written.
    pub(crate) fn count(&self) -> usize {
        self.replies.len()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Fills `slices` with the next bytes to write. Returns how many slices were filled.
    pub(crate) fn fill<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        let pieces = self.replies.iter().flat_map(|reply| &reply.segments);
        slices.iter_mut().zip(pieces).map(|(slice, piece)| *slice = IoSlice::new(piece)).count()
    }

    /// Removes `count` bytes that were written.
    pub(crate) fn advance(&mut self, mut count: usize) {
        assert!(count <= self.bytes, "the socket took more bytes than the outbox holds");
        self.bytes -= count;
        while count > 0 {
            let reply = self.replies.front_mut().expect("`bytes` is the sum of the replies");
            let segment = reply.segments.front_mut().expect("every reply has a segment");
            let step = count.min(segment.len());
            segment.advance(step);
            count -= step;
            if segment.is_empty() {
                reply.segments.pop_front();
            }
            if reply.segments.is_empty() {
                self.replies.pop_front();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn large_replies_share_the_budget_and_small_ones_always_pass() {
        let (budget, reply) = (Budget::new(3 << 20), |bytes| Reply::of(vec![0; bytes].into()));
        let mut unread = reply(3 << 20);
        assert!(unread.reserve(&budget));
        assert!(!reply(2 << 20).reserve(&budget) && reply(REPLY_BYTES_FREE).reserve(&budget));
        drop(unread);
        assert!(reply(2 << 20).reserve(&budget));
    }

    proptest! {
        #[test]
        fn any_partial_writes_give_the_bytes_in_order(
            replies in proptest::collection::vec(proptest::collection::vec(0usize..9, 0..4), 0..6),
            steps in proptest::collection::vec(1usize..7, 1..100),
        ) {
            let mut outbox = Outbox::default();
            let mut expected = Vec::new();
            for sizes in &replies {
                let mut reply = Reply::default();
                for size in sizes {
                    let bytes: Vec<u8> = (0..*size).map(|i| (expected.len() + i) as u8).collect();
                    expected.extend_from_slice(&bytes);
                    reply.segments.push_back(Bytes::from(bytes));
                }
                outbox.push(reply);
            }
            prop_assert_eq!(outbox.bytes(), expected.len());
            let mut written = Vec::new();
            for step in steps.iter().cycle() {
                if outbox.is_empty() {
                    break;
                }
                let mut slices = [IoSlice::new(&[]); 3];
                let filled = outbox.fill(&mut slices);
                let front: Vec<u8> = slices[..filled].iter().flat_map(|slice| slice.to_vec()).collect();
                let count = (*step).min(front.len());
                written.extend_from_slice(&front[..count]);
                outbox.advance(count);
            }
            prop_assert_eq!(written, expected);
            prop_assert_eq!(outbox.bytes(), 0);
        }
    }
}
