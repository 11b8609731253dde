//! The flushes that a fetcher has stopped waiting for, so that they do not hold up its other partitions.
//!
//! A large flush, a roll or a slow directory takes longer than a commit of the journal. Its partition leaves the fetch
//! session until the flush has ended, and the next fetch then acknowledges its records.

use crate::partition::flush::PendingFlushes;
use highwater_ids::TopicPartition;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// A fetcher waits for its flushes this much longer than two commits of the journal take.
const PATIENCE: Duration = Duration::from_millis(10);
/// Bounds of a fetch's wait while flushes are under way. A parked fetch cannot acknowledge them.
const WAIT_MIN: Duration = Duration::from_millis(2);
const WAIT_MAX: Duration = Duration::from_millis(50);

/// Bound: each partition is in one round at most, and the fetcher limits [`SlowFlushes::response_bytes`].
#[derive(Default)]
pub(super) struct SlowFlushes {
    /// The oldest comes first.
    rounds: Vec<Round>,
}

/// The unfinished flushes of one response.
pub(super) struct Round {
    pub partitions: BTreeSet<TopicPartition>,
    pub flushes: PendingFlushes,
    pub began: Instant,
    /// The unwritten records keep the whole response in memory.
    pub response_bytes: usize,
}

/// Returns how long a fetcher waits for all flushes of a response. A commit may have to wait for the one before it.
pub(super) fn patience(commit_time: Duration) -> Duration {
    2 * commit_time + PATIENCE
}

impl SlowFlushes {
    pub(super) fn push(&mut self, round: Round) {
        self.rounds.push(round);
    }

    pub(super) fn contains(&self, id: TopicPartition) -> bool {
        self.rounds.iter().any(|round| round.partitions.contains(&id))
    }

    pub(super) fn response_bytes(&self) -> usize {
        self.rounds.iter().map(|round| round.response_bytes).sum()
    }

    /// Returns the partitions whose flushes have ended.
    pub(super) fn take_ended(&mut self) -> impl Iterator<Item = TopicPartition> {
        self.rounds.extract_if(.., |round| round.flushes.have_ended()).flat_map(|round| round.partitions)
    }

    /// Returns the longest wait of the next fetch. It adds about an eighth to the time of the newest flushes.
    pub(super) fn wait_max(&self, now: Instant) -> Option<Duration> {
        let age = now.saturating_duration_since(self.rounds.last()?.began);
        Some((age / 8).clamp(WAIT_MIN, WAIT_MAX))
    }

    /// Resolves once the newest flushes have ended. Without any, it never does.
    pub(super) async fn newest_ended(&mut self) {
        match self.rounds.last_mut() {
            Some(round) => round.flushes.ended().await,
            None => std::future::pending().await,
        }
    }
}
