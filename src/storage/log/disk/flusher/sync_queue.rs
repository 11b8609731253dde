//! Decides which of the waiting syncs of segments may begin.
//!
//! A disk serves many syncs at once, and a sync mostly waits. So many may run. But every write waits in the disk behind
//! the bytes that are under way, so those are bounded. Small flushes have a queue of their own, and pass large ones.

use crate::disk::journal::writer::APPEND_BYTES_MAX;
use std::collections::VecDeque;

/// A flush counts with this size at most, so that a few run at once however large they are.
const WEIGHT_MAX: u64 = 1 << 20;
/// So many small flushes take the place of one large flush.
const SMALL_PER_LARGE: usize = (WEIGHT_MAX / APPEND_BYTES_MAX) as usize;

/// The share that a running flush has. Give it back with [`SyncQueue::end`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Turn {
    Small,
    Large { weight: u64 },
}

pub(super) struct SyncQueue<T> {
    small: VecDeque<T>,
    large: VecDeque<(T, u64)>,
    small_running: usize,
    large_running: usize,
    large_weight: u64,
    /// How many flushes of any size may run at once.
    width: usize,
    /// The most running flushes of each of the two kinds.
    running_max: usize,
}

impl<T> SyncQueue<T> {
    pub(super) fn new(width: usize, running_max: usize) -> SyncQueue<T> {
        let (small, large) = Default::default();
        let running_max = running_max.clamp(width, width * SMALL_PER_LARGE);
        SyncQueue { small, large, small_running: 0, large_running: 0, large_weight: 0, width, running_max }
    }

    pub(super) fn push(&mut self, flush: T, bytes: u64) {
        match bytes <= APPEND_BYTES_MAX {
            true => self.small.push_back(flush),
            false => self.large.push_back((flush, bytes.min(WEIGHT_MAX))),
        }
    }

    /// Returns how many flushes run or wait.
    pub(super) fn len(&self) -> usize {
        self.small.len() + self.large.len() + self.running()
    }

    pub(super) fn running(&self) -> usize {
        self.small_running + self.large_running
    }

    pub(super) fn may_begin(&self) -> bool {
        self.may_begin_small() || self.may_begin_large()
    }

    pub(super) fn begin(&mut self) -> Option<(T, Turn)> {
        if self.may_begin_small() {
            self.small_running += 1;
            return self.small.pop_front().map(|flush| (flush, Turn::Small));
        }
        let (flush, weight) = self.may_begin_large().then(|| self.large.pop_front())??;
        (self.large_running, self.large_weight) = (self.large_running + 1, self.large_weight + weight);
        Some((flush, Turn::Large { weight }))
    }

    pub(super) fn end(&mut self, turn: Turn) {
        match turn {
            Turn::Small => self.small_running -= 1,
            Turn::Large { weight } => {
                (self.large_running, self.large_weight) = (self.large_running - 1, self.large_weight - weight);
            }
        }
    }

    fn may_begin_small(&self) -> bool {
        !self.small.is_empty() && self.small_running < self.running_max
    }

    fn may_begin_large(&self) -> bool {
        let fits = |(_, weight): &(T, u64)| self.large_weight + weight <= self.width as u64 * WEIGHT_MAX;
        self.large_running < self.running_max && self.large.front().is_some_and(fits)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn begin_all(queue: &mut SyncQueue<u64>) -> Vec<(u64, Turn)> {
        std::iter::from_fn(|| queue.begin()).collect()
    }

    #[test]
    fn the_larger_the_flushes_the_fewer_run_at_once() {
        let running = |bytes: u64, running_max| {
            let mut queue = SyncQueue::new(4, running_max);
            (0..200).for_each(|flush| queue.push(flush, bytes));
            begin_all(&mut queue).len()
        };
        assert_eq!([30_000, 70_000, 500_000, 1 << 30].map(|bytes| running(bytes, 1_000)), [64, 59, 8, 4]);
        assert_eq!([running(30_000, 10), running(70_000, 10), running(70_000, 0)], [10, 10, 4]);
    }

    #[test]
    fn a_small_flush_passes_the_large_ones_which_keep_their_order() {
        let mut queue = SyncQueue::new(1, 16);
        [900_000, 900_000, 70_000, 100].into_iter().zip(0..).for_each(|(bytes, flush)| queue.push(flush, bytes));
        let begun = begin_all(&mut queue);
        assert_eq!(begun, [(3, Turn::Small), (0, Turn::Large { weight: 900_000 })]);
        assert_eq!((queue.len(), queue.may_begin()), (4, false));
        begun.into_iter().for_each(|(_, turn)| queue.end(turn));
        assert_eq!(Vec::from_iter(begin_all(&mut queue).into_iter().map(|(flush, _)| flush)), [1, 2]);
    }
}
