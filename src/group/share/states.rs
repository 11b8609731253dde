//! The stored states of one share group's partitions, and the rules for changing them.
//!
//! Each decision returns changes. The caller appends them to the log and then applies them, under one lock. So the
//! states in memory are those at the end of the log. A leader relies on a state only after a replicated append.

use super::requests::StateWrite;
use crate::error::GroupError;
use crate::lag::unconsumed;
use highwater_ids::{LeaderEpoch, Offset, TopicId, TopicPartition};
use highwater_metadata::image::Image;
use highwater_metadata::share_state::{NO_START, RUNS_MAX, RunState, StoredRun};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};

/// How far a share group has got in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionState {
    /// Changes with each read and reset. A write must carry the present one.
    pub state_epoch: i32,
    /// The epoch of the last leader that read the state.
    pub leader_epoch: LeaderEpoch,
    /// The number of the last write in this state epoch.
    pub sequence: u64,
    /// All records below this offset are finished. [`NO_START`] until the leader has chosen it.
    pub start: Offset,
    /// Ascending, and not below `start`. Records in no run are available and were never delivered.
    pub runs: Vec<StoredRun>,
}

impl PartitionState {
    fn at(start: Offset, state_epoch: i32) -> PartitionState {
        PartitionState { state_epoch, leader_epoch: LeaderEpoch::NONE, sequence: 0, start, runs: Vec::new() }
    }

    /// Returns the finished records above the start.
    fn finished(&self) -> Vec<Range<Offset>> {
        let finished = self.runs.iter().filter(|run| run.state.is_finished());
        finished.map(|run| run.first..Offset(run.last.0.saturating_add(1))).collect()
    }

    /// Counts the dead records whose letters are not written yet.
    pub fn waiting_letters(&self) -> u64 {
        let waiting = self.runs.iter().filter(|run| run.state == RunState::Archiving);
        waiting.map(|run| run.last.0.abs_diff(run.first.0) + 1).sum()
    }

    /// Counts the unfinished records of a log with this start and end; -1 if their number is unknown.
    pub fn lag(&self, log_start: Offset, log_end: Offset) -> i64 {
        unconsumed(self.start, &self.finished(), &(log_start..log_end))
            .and_then(|count| i64::try_from(count).ok())
            .unwrap_or(-1)
    }
}

/// New states by partition. `None` deletes a state.
pub(crate) type StateChanges = BTreeMap<TopicPartition, Option<PartitionState>>;

/// Invariant: a topic has a state for each partition that it had when the group first read it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ShareStates(BTreeMap<TopicPartition, PartitionState>);

impl ShareStates {
    pub(crate) fn all(&self) -> &BTreeMap<TopicPartition, PartitionState> {
        &self.0
    }

    /// Returns the start offsets that are chosen, with the finished records above each.
    pub(crate) fn starts(&self) -> impl Iterator<Item = (TopicPartition, Offset, Vec<Range<Offset>>)> + '_ {
        let begun = self.0.iter().filter(|(_, state)| state.start != NO_START);
        begun.map(|(partition, state)| (*partition, state.start, state.finished()))
    }

    /// Returns the partitions that were added to the group's topics, and that no leader has read yet. They start at 0.
    pub(crate) fn added_partitions(&self, image: &Image) -> Vec<TopicPartition> {
        let ids: BTreeSet<TopicId> = self.0.keys().map(|partition| partition.topic).collect();
        let topics = ids.into_iter().filter_map(|id| image.topic(id));
        let all = topics.flat_map(|topic| (0..).take(topic.partitions.len()).map(|n| TopicPartition::new(topic.id, n)));
        all.filter(|partition| !self.0.contains_key(partition)).collect()
    }

    /// Counts the dead records in these partitions whose letters are not written yet.
    pub(crate) fn waiting_letters_in<'a>(&self, partitions: impl Iterator<Item = &'a TopicPartition>) -> u64 {
        partitions.filter_map(|id| self.0.get(id)).map(PartitionState::waiting_letters).sum()
    }

    pub(crate) fn has_topic(&self, topic: TopicId) -> bool {
        self.0.range(partitions_of(topic)).next().is_some()
    }

    /// Returns the partitions whose leaders have work that must not wait for a fetch. Members have the `assigned` ones.
    pub(crate) fn to_load(&self, assigned: &BTreeSet<TopicPartition>, image: &Image) -> Vec<TopicPartition> {
        let is_read = |state: &PartitionState| state.leader_epoch != LeaderEpoch::NONE;
        let read_topics: BTreeSet<TopicId> =
            self.0.iter().filter(|(_, state)| is_read(state)).map(|(id, _)| id.topic).collect();
        let with_work = self.0.iter().filter(|&(id, state)| {
            // The group began the topic, but its members left before they got to this partition.
            let is_left_out = !is_read(state) && read_topics.contains(&id.topic);
            let needs_start = state.start == NO_START && (is_left_out || assigned.contains(id));
            // The leader must see the shortened log before new records take the finished offsets.
            let unclean_epoch = image.partition(*id).and_then(|partition| partition.unclean_epoch);
            let may_be_cut = is_read(state) && unclean_epoch.is_some_and(|epoch| epoch > state.leader_epoch);
            needs_start || may_be_cut || state.waiting_letters() > 0
        });
        let of_new_topics = assigned.iter().filter(|id| !self.has_topic(id.topic));
        with_work.map(|(id, _)| id).chain(of_new_topics).copied().collect()
    }

    pub(crate) fn apply(&mut self, partition: TopicPartition, state: Option<PartitionState>) {
        match state {
            Some(state) => self.0.insert(partition, state),
            None => self.0.remove(&partition),
        };
    }

    /// Gives the state to a leader, and fences all earlier writes by `state_epoch`. The topic has `count` partitions.
    pub(crate) fn read(
        &self,
        partition: TopicPartition,
        count: usize,
        (leader_epoch, state_epoch): (LeaderEpoch, i32),
        changes: &mut StateChanges,
    ) -> Result<PartitionState, GroupError> {
        self.begin_topic(partition.topic, count, state_epoch, changes);
        let known = match self.newest(partition, changes) {
            Some(known) if known.leader_epoch > leader_epoch => return Err(GroupError::FencedLeaderEpoch),
            Some(known) => known.clone(),
            // The partition was added after the group began the topic, so all its records are new (KAFKA-20742).
            None => PartitionState::at(Offset::ZERO, state_epoch),
        };
        let state = PartitionState { state_epoch, leader_epoch, sequence: 0, ..known };
        changes.insert(partition, Some(state.clone()));
        Ok(state)
    }

    /// Replaces a partition's state, unless the write is fenced, late or malformed.
    pub(crate) fn write(&self, write: StateWrite, changes: &mut StateChanges) -> Result<(), GroupError> {
        let StateWrite { partition, leader_epoch, state_epoch, sequence, start, runs } = write;
        if !is_well_formed(start, &runs) {
            return Err(GroupError::InvalidRequest("the state batches are too many, overlap, or lie below the start"));
        }
        match self.newest(partition, changes) {
            Some(known) if known.leader_epoch > leader_epoch => return Err(GroupError::FencedLeaderEpoch),
            Some(known) if known.state_epoch == state_epoch && known.sequence > sequence => {
                return Err(GroupError::LateWrite);
            }
            Some(known) if known.state_epoch == state_epoch => {}
            _ => return Err(GroupError::FencedStateEpoch),
        }
        changes.insert(partition, Some(PartitionState { state_epoch, leader_epoch, sequence, start, runs }));
        Ok(())
    }

    /// Moves a partition's start, and forgets its runs. The topic has `count` partitions.
    pub(crate) fn reset(
        &self,
        partition: TopicPartition,
        count: usize,
        (start, state_epoch): (Offset, i32),
        changes: &mut StateChanges,
    ) {
        self.begin_topic(partition.topic, count, state_epoch, changes);
        let leader_epoch = self.0.get(&partition).map_or(LeaderEpoch::NONE, |known| known.leader_epoch);
        changes.insert(partition, Some(PartitionState { leader_epoch, ..PartitionState::at(start, state_epoch) }));
    }

    /// Deletes the states of the topics that `which` selects.
    pub(crate) fn deletions(&self, which: impl Fn(TopicId) -> bool) -> StateChanges {
        self.0.keys().filter(|partition| which(partition.topic)).map(|partition| (*partition, None)).collect()
    }

    /// Notes the partitions of a topic that is new to the group, so that partitions added later can be told from them.
    fn begin_topic(&self, topic: TopicId, count: usize, state_epoch: i32, changes: &mut StateChanges) {
        if !self.has_topic(topic) && changes.range(partitions_of(topic)).next().is_none() {
            let unbegun =
                |number| (TopicPartition::new(topic, number), Some(PartitionState::at(NO_START, state_epoch)));
            changes.extend((0..).take(count).map(unbegun));
        }
    }

    fn newest<'a>(&'a self, partition: TopicPartition, changes: &'a StateChanges) -> Option<&'a PartitionState> {
        changes.get(&partition).map_or_else(|| self.0.get(&partition), Option::as_ref)
    }
}

fn partitions_of(topic: TopicId) -> RangeInclusive<TopicPartition> {
    TopicPartition::new(topic, 0)..=TopicPartition::new(topic, i32::MAX)
}

fn is_well_formed(start: Offset, runs: &[StoredRun]) -> bool {
    start >= Offset::ZERO
        && runs.len() <= RUNS_MAX
        && runs.first().is_none_or(|run| run.first >= start)
        && runs.iter().all(|run| run.first <= run.last && run.last.0 < i64::MAX && run.delivery_count >= 0)
        && runs.windows(2).all(|pair| pair[0].last < pair[1].first)
}
