//! An encoded response.

use super::postponed::RecordSource;
use bytes::Bytes;
use highwater_budget::Lease;
use highwater_ids::TopicPartition;
use highwater_wire::codec;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// One whole response frame, length first. It stays in the pieces that it was made of, so that records are not
/// copied.
#[derive(Debug, Default)]
pub(crate) struct Reply {
    pub segments: VecDeque<Bytes>,
    pub(super) records_lease: Option<Lease>,
    pub(super) sources: Vec<RecordSource>,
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

    /// Returns a reply that holds the lease of its records until the kernel has taken them. Segments that are the
    /// batches of a source can be dropped and read again.
    pub(crate) fn with_records(segments: VecDeque<Bytes>, lease: Lease, sources: Vec<RecordSource>) -> Reply {
        Reply { segments, records_lease: Some(lease), sources, timing: HandlerTiming::default() }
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
