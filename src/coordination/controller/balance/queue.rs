//! The moves of the plan in hand: waiting, running and ended. Decides which begin next, and proposes nothing itself.
//!
//! A plan is carried out to its end. Planning again after each move would stop at the edge of the tolerance, and would
//! tear exchanges apart.

use super::settings::{self, Initiative};
use highwater_ids::*;
use highwater_metadata::balance::{Activity, BalanceMove};
use highwater_metadata::command::ReassignmentChange;
use highwater_metadata::image::Image;
use std::collections::{BTreeMap, VecDeque};

/// Moves at a time in the whole cluster. It also bounds the partitions whose clients look for a new leader at once.
const RUNNING_MAX: usize = 200;
/// Waiting moves that are looked at in search of ones that can begin.
const LOOK_AHEAD_MAX: usize = 2_000;
const ENDED_KEPT: usize = 200;

#[derive(Default)]
pub(crate) struct MoveQueue {
    pub initiative: Initiative,
    waiting: VecDeque<BalanceMove>,
    running: Vec<BalanceMove>,
    /// The newest first.
    ended: VecDeque<BalanceMove>,
}

impl MoveQueue {
    pub(crate) fn load(&mut self, moves: Vec<BalanceMove>, initiative: Initiative) {
        (self.waiting, self.initiative) = (moves.into(), initiative);
    }

    /// Drops the moves that have not begun.
    pub(crate) fn abandon(&mut self) {
        self.load(Vec::new(), Initiative::Balancer);
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.running.is_empty()
    }

    pub(crate) fn running(&self) -> &[BalanceMove] {
        &self.running
    }

    /// Ends the running moves that the image no longer shows. Returns the partitions whose copies are complete.
    pub(crate) fn retire(&mut self, image: &Image, now_ms: i64) -> Vec<TopicPartition> {
        let mut copied = Vec::new();
        for mut running in std::mem::take(&mut self.running) {
            let partition = image.partition(running.partition).filter(|partition| partition.target() == running.to);
            if partition.is_some_and(|partition| partition.reassignment.is_some()) {
                self.running.push(running);
                continue;
            }
            (running.ended_ms, running.cancelled) = (Some(now_ms), partition.is_none());
            copied.extend(running.adding().next().filter(|_| !running.cancelled).map(|_| running.partition));
            self.ended.push_front(running);
        }
        self.ended.truncate(ENDED_KEPT);
        copied
    }

    /// Counts the next moves as running, and returns their changes. No broker gets more than `moves_max` copies at a
    /// time. A move that no longer fits the image is dropped.
    pub(crate) fn begin_next(&mut self, image: &Image, moves_max: usize, now_ms: i64) -> Vec<ReassignmentChange> {
        let mut copies = BTreeMap::<BrokerId, usize>::new();
        self.running.iter().flat_map(BalanceMove::adding).for_each(|broker| *copies.entry(broker).or_default() += 1);
        let (mut changes, mut passed) = (Vec::new(), Vec::new());
        while self.running.len() < RUNNING_MAX && passed.len() < LOOK_AHEAD_MAX {
            let Some(mut next) = self.waiting.pop_front() else { break };
            if next.adding().any(|broker| copies.get(&broker).is_some_and(|count| *count >= moves_max)) {
                passed.push(next);
            } else if let Some(change) = change_for(image, &next, self.initiative, now_ms) {
                next.adding().for_each(|broker| *copies.entry(broker).or_default() += 1);
                next.began_ms = Some(now_ms);
                changes.push(change);
                self.running.push(next);
            }
        }
        passed.into_iter().rev().for_each(|next| self.waiting.push_front(next));
        changes
    }

    /// Puts a move back whose change was refused, usually because the partition had changed in between.
    pub(crate) fn put_back(&mut self, partition: TopicPartition) {
        if let Some(at) = self.running.iter().position(|running| running.partition == partition) {
            self.waiting.push_front(BalanceMove { began_ms: None, ..self.running.remove(at) });
        }
    }

    pub(crate) fn activity(&self, state: String) -> Activity {
        Activity {
            state,
            moves_left: (self.waiting.len() + self.running.len()) as u64,
            bytes_left: self.waiting.iter().chain(&self.running).map(BalanceMove::bytes).sum(),
            recent: self.running.iter().rev().chain(&self.ended).cloned().collect(),
        }
    }
}

fn change_for(image: &Image, next: &BalanceMove, initiative: Initiative, now_ms: i64) -> Option<ReassignmentChange> {
    let (topic, partition) = (image.topic(next.partition.topic)?, image.partition(next.partition)?);
    let takes_replicas = |broker: BrokerId| image.brokers.get(&broker).is_some_and(|known| known.takes_replicas());
    let fits = partition.reassignment.is_none()
        && partition.replicas == next.from
        && next.adding().all(takes_replicas)
        && !settings::stays(image, topic, initiative, now_ms);
    let (partition_epoch, replicas) = (partition.partition_epoch, Some(next.to.clone()));
    fits.then_some(ReassignmentChange { partition: next.partition, partition_epoch, replicas })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{edit, image_with, topic};
    use highwater_metadata::command::Command;

    #[test]
    fn moves_begin_a_few_at_a_time_and_outdated_ones_never() {
        let mut image = image_with(&[1, 2, 3]);
        let id = topic(&mut image, "t", 1, &[&[1], &[1], &[1], &[1], &[3]]);
        let planned = |(number, to): (i32, i32)| BalanceMove {
            partition: TopicPartition::new(id, number),
            topic: "t".into(),
            from: vec![BrokerId(1)],
            to: vec![BrokerId(to)],
            replica_bytes: 10,
            reason: String::new(),
            began_ms: None,
            ended_ms: None,
            cancelled: false,
        };
        let numbers = |changes: &[ReassignmentChange]| Vec::from_iter(changes.iter().map(|c| c.partition.partition));
        let mut queue = MoveQueue::default();
        queue.load([(0, 2), (1, 2), (2, 2), (3, 3), (4, 2)].map(planned).into(), Initiative::Balancer);
        let changes = queue.begin_next(&image, 2, 0);
        assert_eq!(numbers(&changes), [0, 1, 3], "two copies to broker 2, and one to broker 3");
        image.apply(RaftIndex(1), &Command::AlterReassignments { changes });
        assert!(queue.retire(&image, 0).is_empty() && queue.begin_next(&image, 2, 0).is_empty());

        let [first, second] = [0, 1].map(|number| TopicPartition::new(id, number));
        edit(&mut image, first, |p| (p.replicas, p.reassignment) = (vec![BrokerId(2)], None));
        edit(&mut image, second, |p| (p.replicas, p.reassignment) = (vec![BrokerId(1)], None));
        assert_eq!(queue.retire(&image, 7), [first], "the second move was cancelled");
        assert_eq!(numbers(&queue.begin_next(&image, 2, 7)), [2], "partition 4 is no longer on broker 1");
        let activity = queue.activity(String::new());
        assert_eq!((activity.moves_left, activity.bytes_left, activity.recent.len()), (2, 20, 4));
    }
}
