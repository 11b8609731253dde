//! The responses of one connection that wait to be written, in order.

use super::postponed::{self, DroppedRun, Part, RecordSource};
use super::response::Reply;
use crate::memory::{COVERED_BYTES, Pools, is_short};
use bytes::{Buf, Bytes};
use highwater_budget::{Lease, Pool};
use highwater_records::batch::batches;
use std::collections::VecDeque;
use std::io::IoSlice;
use std::sync::Arc;

/// A response up to this size is never refused, and may move from the pool of records to that of handlers.
const SMALL_BYTES_MAX: usize = 64 << 10;

/// Invariants: no segment is empty; a reply without segments goes on with dropped records; `bytes` is the sum of all
/// unwritten bytes, dropped ones included.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    replies: VecDeque<Unwritten>,
    bytes: usize,
}

#[derive(Debug)]
struct Unwritten {
    segments: VecDeque<Bytes>,
    /// The parts that follow the segments.
    postponed: VecDeque<Part>,
    sources: Vec<RecordSource>,
    /// Covers the segments while they have records.
    records_lease: Option<Lease>,
    /// Covers everything else.
    lease: Option<Lease>,
}

impl Outbox {
    /// Returns false, and drops the reply, if it is large and many others were built at the same time.
    pub(crate) fn push(&mut self, mut reply: Reply, pools: &Pools) -> bool {
        reply.segments.retain(|segment| !segment.is_empty());
        let (bytes, handlers) = (reply.len(), &pools.handlers);
        let mut records_lease = reply.records_lease.filter(|lease| lease.bytes() > 0);
        if let Some(lease) = &mut records_lease {
            lease.resize(bytes.max(lease.bytes()));
        } else if bytes > SMALL_BYTES_MAX && handlers.used() > 2 * handlers.capacity() {
            handlers.refuse();
            return false;
        }
        if bytes > 0 {
            self.bytes += bytes;
            let lease = (records_lease.is_none() && self.bytes > COVERED_BYTES).then(|| handlers.charge(bytes));
            let (segments, sources) = (reply.segments, reply.sources);
            self.replies.push_back(Unwritten { segments, postponed: VecDeque::new(), sources, records_lease, lease });
        }
        true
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

    pub(crate) fn leased_bytes(&self) -> usize {
        self.leases().map(Lease::bytes).sum()
    }

    /// Returns a pool in which others wait for more than a little memory that these replies hold.
    pub(crate) fn blocked_pool(&self) -> Option<&Arc<Pool>> {
        self.leases().map(Lease::pool).find(|pool| is_short(pool)).filter(|_| self.leased_bytes() > COVERED_BYTES)
    }

    /// Fills `slices` with the next bytes to write. Returns how many slices were filled.
    pub(crate) fn fill<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        let whole = self.replies.iter().take_while(|reply| reply.postponed.is_empty()).count();
        let pieces = self.replies.iter().take(whole + 1).flat_map(|reply| &reply.segments);
        slices.iter_mut().zip(pieces).map(|(slice, piece)| *slice = IoSlice::new(piece)).count()
    }

    /// Removes `count` bytes that were written.
    pub(crate) fn advance(&mut self, mut count: usize) {
        assert!(count <= self.bytes, "the socket took more bytes than the outbox holds");
        self.bytes -= count;
        while count > 0 {
            let reply = self.replies.front_mut().expect("`bytes` is the sum of the replies");
            let segment = reply.segments.front_mut().expect("only segments are written");
            let step = count.min(segment.len());
            segment.advance(step);
            count -= step;
            if segment.is_empty() {
                reply.segments.pop_front();
            }
            if reply.segments.is_empty() && reply.postponed.is_empty() {
                self.replies.pop_front();
            } else if reply.segments.is_empty() {
                (reply.sources, reply.records_lease) = (Vec::new(), None);
            }
        }
    }

    /// Returns the size of the largest batch that could be dropped.
    pub(crate) fn largest_batch_bytes(&self) -> usize {
        let sources = self.replies.iter().flat_map(|reply| &reply.sources);
        sources
            .flat_map(|source| batches(&source.batches).map_while(Result::ok))
            .map(|batch| batch.size)
            .max()
            .unwrap_or(0)
    }

    /// Gives back the memory of all records that can be read again.
    pub(crate) fn drop_records(&mut self, pools: &Pools) {
        for reply in self.replies.iter_mut().filter(|reply| reply.records_lease.is_some()) {
            let mut parts = postponed::without_records(&reply.segments, &reply.sources);
            let kept_bytes = parts.iter().chain(&reply.postponed).map(Part::memory_bytes).sum();
            reply.sources = Vec::new();
            if kept_bytes > SMALL_BYTES_MAX && reply.postponed.is_empty() {
                continue;
            }
            parts.append(&mut reply.postponed);
            (reply.segments, reply.postponed) = (VecDeque::new(), parts);
            (reply.records_lease, reply.lease) = (None, Some(pools.handlers.charge(kept_bytes)));
            reply.take_kept_parts();
        }
    }

    /// Returns the records that must be read again before anything more can be written.
    pub(crate) fn missing_records(&self) -> Option<DroppedRun> {
        match self.replies.front().filter(|reply| reply.segments.is_empty())?.postponed.front()? {
            Part::Dropped(run) => Some(*run),
            Part::Kept(_) => None,
        }
    }

    /// Takes the batches that [`Outbox::missing_records`] has asked for.
    pub(crate) fn restore(&mut self, batches: Bytes, lease: Lease) {
        let run = self.missing_records().expect("only missing records are read again");
        assert_eq!(batches.len(), run.bytes, "the length of the frame is sent already");
        let reply = self.replies.front_mut().expect("a reply misses records");
        reply.postponed.pop_front();
        reply.segments.push_back(batches.slice(run.sent_bytes..));
        reply.sources = vec![RecordSource { partition: run.partition, batches, may_be_cut: false }];
        reply.records_lease = Some(lease);
        reply.take_kept_parts();
    }

    fn leases(&self) -> impl Iterator<Item = &Lease> {
        self.replies.iter().flat_map(|reply| reply.records_lease.iter().chain(&reply.lease))
    }
}

impl Unwritten {
    fn take_kept_parts(&mut self) {
        while let Some(Part::Kept(bytes)) = self.postponed.front() {
            self.segments.push_back(bytes.clone());
            self.postponed.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reply::samples::{log, read, reply_with};
    use proptest::collection::vec;
    use proptest::prelude::*;

    #[test]
    fn large_replies_share_the_budget_and_small_ones_always_pass() {
        let (pools, mut unread) = (Pools::with_limit(1 << 20), Outbox::default());
        let fits = |outbox: &mut Outbox, bytes| outbox.push(Reply::of(vec![0; bytes].into()), &pools);
        assert!(fits(&mut unread, 3 << 20));
        assert!(!fits(&mut Outbox::default(), 2 << 20) && fits(&mut Outbox::default(), SMALL_BYTES_MAX));
        drop(unread);
        assert!(fits(&mut Outbox::default(), 2 << 20));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn any_partial_writes_and_drops_give_the_bytes_in_order(
            replies in vec(vec(0usize..4, 0..4), 0..4),
            steps in vec((prop_oneof![1usize..90, 1usize..30_000], any::<bool>()), 1..40),
        ) {
            let (pools, log) = (Pools::with_limit(1 << 20), log(4, 5_000));
            let (mut outbox, mut expected, mut written) = (Outbox::default(), Vec::new(), Vec::new());
            for numbers in &replies {
                let reply = reply_with(&numbers.iter().map(|number| log[*number].clone()).collect::<Vec<_>>(), &pools);
                reply.segments.iter().for_each(|segment| expected.extend_from_slice(segment));
                prop_assert!(outbox.push(reply, &pools));
            }
            prop_assert_eq!(outbox.bytes(), expected.len());
            for (step, drops) in steps.into_iter().chain(std::iter::repeat((9_000, true))) {
                if outbox.is_empty() {
                    break;
                }
                if let Some(run) = outbox.missing_records() {
                    outbox.restore(read(&log, run), pools.responses.charge(run.bytes));
                }
                let mut slices = [IoSlice::new(&[]); 5];
                let filled = outbox.fill(&mut slices);
                let front = slices[..filled].iter().map(|slice| &slice[..]).collect::<Vec<_>>().concat();
                let count = step.min(front.len());
                written.extend_from_slice(&front[..count]);
                outbox.advance(count);
                if drops {
                    outbox.drop_records(&pools);
                    prop_assert!(pools.responses.used() == 0 && pools.handlers.used() < COVERED_BYTES);
                }
            }
            prop_assert!(written == expected);
            prop_assert_eq!((outbox.bytes(), pools.handlers.used()), (0, 0));
        }
    }
}
