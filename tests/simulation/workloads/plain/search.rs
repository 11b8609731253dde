//! One search for an offset, and whether its response agrees with the log at the end.

use crate::clients::batches::Stamp;
use crate::clients::log_questions::{EARLIEST, FoundOffset, LATEST, MAX_TIMESTAMP};

#[derive(Debug)]
pub(super) struct Search {
    /// Counts the partitions of all topics.
    pub place: usize,
    pub broker: i32,
    pub wanted: Wanted,
    /// The leader's high watermark before the search, or 0 if the client cannot name the leader's epoch.
    pub known_end: i64,
    pub found: FoundOffset,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Wanted {
    Timestamp(i64),
    EndOfEpoch(i32),
}

impl Search {
    pub fn has_right_offset(&self, log: &[Stamp]) -> bool {
        let FoundOffset { offset, timestamp_ms, .. } = self.found;
        let first_from = |wanted_ms| log.iter().position(|it| it.timestamp_ms >= wanted_ms).map(|at| at as i64);
        let is_first_from =
            |wanted_ms| first_from(wanted_ms) == Some(offset) && log[offset as usize].timestamp_ms == timestamp_ms;
        let known = &log[..log.len().min(self.known_end as usize)];
        match self.wanted {
            Wanted::EndOfEpoch(_) => true,
            Wanted::Timestamp(EARLIEST) => offset == 0,
            Wanted::Timestamp(LATEST) => (0..=log.len() as i64).contains(&offset),
            Wanted::Timestamp(MAX_TIMESTAMP) => {
                known.iter().all(|it| it.timestamp_ms <= timestamp_ms) && (offset < 0 || is_first_from(timestamp_ms))
            }
            Wanted::Timestamp(wanted_ms) if offset < 0 => known.iter().all(|it| it.timestamp_ms < wanted_ms),
            Wanted::Timestamp(wanted_ms) => is_first_from(wanted_ms),
        }
    }

    pub fn has_right_epoch(&self, log: &[Stamp]) -> bool {
        let FoundOffset { offset, epoch, .. } = self.found;
        match self.wanted {
            Wanted::EndOfEpoch(wanted) => {
                let is_on_its_side = |(at, it): (i64, &Stamp)| {
                    if at < offset { it.leader_epoch <= epoch } else { it.leader_epoch > wanted }
                };
                (0..=wanted).contains(&epoch) && (0..self.known_end).zip(log).all(is_on_its_side)
            }
            _ if epoch < 0 => true,
            // A new leader tells no end before it knows that all records of earlier epochs are committed (KIP-207).
            Wanted::Timestamp(LATEST) => {
                log.iter().position(|it| it.leader_epoch == epoch).is_none_or(|at| at as i64 <= offset)
            }
            Wanted::Timestamp(EARLIEST) => true,
            Wanted::Timestamp(_) => offset < 0 || log[offset as usize].leader_epoch == epoch,
        }
    }
}
