//! The stored states of one share group's partitions, and the rules for changing them.
//!
//! Each decision returns changes. The caller appends them to the log and then applies them, under one lock. So the
//! states in memory are those at the end of the log. A leader relies on a state only after a replicated append.

use super::requests::StateWrite;
use crate::error::GroupError;
use crate::lag::unconsumed;
use crate::small_map::SmallMap;
use highwater_config::share::DEFERRED_RECORDS_MAX;
use highwater_ids::{LeaderEpoch, Offset, TopicId, TopicPartition};
use highwater_metadata::history::{Continuity, Position};
use highwater_metadata::image::Image;
use highwater_metadata::share_state::patch::{ALL_OFFSETS, StoredRuns};
use highwater_metadata::share_state::{NO_START, RUNS_MAX, RunState, StoredRun, from_steps, redrive, to_steps};
use highwater_proto::metadata::{RedriveJob, ShareExtras, Sweep};
use prost::Message;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};

/// The most runs of one state. Finished runs lie between the unfinished ones.
const STATE_RUNS_MAX: usize = 2 * (DEFERRED_RECORDS_MAX as usize + RUNS_MAX);
/// The heap of a state without runs, and of a run, in maps whose nodes are not full.
pub(super) const STATE_BYTES: usize = size_of::<PartitionState>() * 7 / 4;
const RUN_BYTES: usize = 2 * size_of::<(Offset, StoredRun)>();

/// How far a share group has got in one partition.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PartitionState {
    /// Changes with each read and reset. A write must carry the present one.
    pub state_epoch: i32,
    /// The epoch of the last leader that read the state. The offsets are valid in this epoch.
    pub leader_epoch: LeaderEpoch,
    /// The number of the last write in this state epoch.
    pub sequence: u64,
    /// All records below this offset are finished. [`NO_START`] until the leader has chosen it.
    pub start: Offset,
    /// Ascending, and not below `start`. Records in no run are available and were never delivered.
    pub runs: StoredRuns,
    pub extras: ShareExtras,
    /// The partition's part of the last redrive.
    pub job: Option<RedriveJob>,
    /// An operator has reset the state in a topic that has been a mirror since this time, so the link leaves the start
    /// alone. A leader's read ends that.
    pub(crate) reset_in_mirror_of_ms: Option<i64>,
    /// `None` while one record holds the whole state.
    pub(crate) sweep: Option<Sweep>,
}

impl PartitionState {
    fn at(start: Offset, state_epoch: i32) -> PartitionState {
        PartitionState { state_epoch, leader_epoch: LeaderEpoch::NONE, start, ..PartitionState::default() }
    }

    /// Returns a position above all offsets of the state.
    fn end(&self, partition: TopicPartition) -> Position {
        Position { partition, epoch: self.leader_epoch, offset: ALL_OFFSETS.end }
    }

    /// Returns the state without the records that were lost, because new ones get their offsets.
    pub(crate) fn continued(mut self, partition: TopicPartition, image: &Image) -> PartitionState {
        let end = image.continued(self.end(partition));
        if end < ALL_OFFSETS.end {
            self.start = self.start.min(end);
            self.runs.remove(end..ALL_OFFSETS.end);
            self.extras.read_end = self.extras.read_end.min(end.0);
            if let Some(step) = &mut self.extras.letters {
                step.offsets = to_steps(from_steps(&step.offsets).filter(|offset| *offset < end.0));
            }
        }
        self
    }

    fn heap_bytes(&self) -> usize {
        // A byte of these messages may be a number of eight bytes.
        let messages = self.extras.encoded_len() + self.job.as_ref().map_or(0, Message::encoded_len);
        STATE_BYTES + self.runs.len().next_multiple_of(8) * RUN_BYTES + 8 * messages
    }

    pub(super) fn departed(&self) -> BTreeSet<&String> {
        self.extras.holders.iter().filter(|holder| holder.has_left).map(|holder| &holder.member).collect()
    }

    /// Whether the partition's leader has work for a redrive.
    pub(crate) fn has_open_redrive(&self) -> bool {
        let progress = self.extras.redrive.as_ref();
        self.job.as_ref().is_some_and(|job| redrive::is_open(job, progress))
    }

    /// Counts the records whose back-off ends after this time.
    pub fn deferred(&self, now_ms: i64) -> u64 {
        self.count(|run| run.state == RunState::Available && run.time_ms > now_ms)
    }

    fn count(&self, is_counted: impl Fn(&StoredRun) -> bool) -> u64 {
        self.runs.iter().filter(|run| is_counted(run)).map(|run| run.last.0.abs_diff(run.first.0) + 1).sum()
    }

    /// Returns the finished records above the start.
    fn finished(&self) -> Vec<Range<Offset>> {
        let finished = self.runs.iter().filter(|run| run.state.is_finished());
        finished.map(StoredRun::offsets).collect()
    }

    /// Counts the dead records whose letters are not written yet.
    pub fn waiting_letters(&self) -> u64 {
        self.count(|run| run.state == RunState::Archiving)
    }

    /// Counts the unfinished records of a log with this start and end; -1 if their number is unknown.
    pub fn lag(&self, log_start: Offset, log_end: Offset) -> i64 {
        unconsumed(self.start, &self.finished(), &(log_start..log_end))
            .and_then(|count| i64::try_from(count).ok())
            .unwrap_or(-1)
    }
}

/// The next state of a partition.
#[derive(Clone, Debug)]
pub(crate) struct NextState {
    pub state: PartitionState,
    /// The runs differ from those of the present state only within these ranges.
    pub changed: Vec<Range<Offset>>,
}

impl NextState {
    fn whole(state: PartitionState) -> Option<NextState> {
        Some(NextState { state, changed: vec![ALL_OFFSETS] })
    }
}

/// New states by partition. `None` deletes a state.
pub(crate) type StateChanges = BTreeMap<TopicPartition, Option<NextState>>;

/// Invariant: if a topic has any state, its partitions without one start at offset 0.
#[derive(Clone, Debug, Default)]
pub(crate) struct ShareStates {
    states: SmallMap<TopicPartition, PartitionState>,
    heap_bytes: usize,
}

impl ShareStates {
    pub(crate) fn all(&self) -> &SmallMap<TopicPartition, PartitionState> {
        &self.states
    }

    /// Returns the start offsets that are chosen, with the finished records above each.
    pub(crate) fn starts(&self, image: &Image) -> impl Iterator<Item = (TopicPartition, Offset, Vec<Range<Offset>>)> {
        let begun = self.states.iter().filter(|(_, state)| state.start != NO_START);
        begun.map(move |(partition, state)| {
            let state = state.clone().continued(*partition, image);
            (*partition, state.start, state.finished())
        })
    }

    /// Returns the partitions that were added to the group's topics, and that no leader has read yet. They start at 0.
    pub(crate) fn added_partitions(&self, image: &Image) -> Vec<TopicPartition> {
        let ids: BTreeSet<TopicId> = self.states.keys().map(|partition| partition.topic).collect();
        let topics = ids.into_iter().filter_map(|id| image.topic(id));
        let all = topics.flat_map(|topic| (0..).take(topic.partitions.len()).map(|n| TopicPartition::new(topic.id, n)));
        all.filter(|partition| !self.states.contains_key(partition)).collect()
    }

    /// Counts the dead records in these partitions whose letters are not written yet.
    pub(crate) fn waiting_letters_in<'a>(&self, partitions: impl Iterator<Item = &'a TopicPartition>) -> u64 {
        partitions.filter_map(|id| self.states.get(id)).map(PartitionState::waiting_letters).sum()
    }

    pub(crate) fn has_topic(&self, topic: TopicId) -> bool {
        self.states.key_from(&TopicPartition::new(topic, 0)).is_some_and(|first| first.topic == topic)
    }

    /// Returns the partitions whose leaders have work that must not wait for a fetch. Members have the `assigned` ones.
    pub(crate) fn to_load(&self, assigned: &BTreeSet<TopicPartition>, image: &Image) -> Vec<TopicPartition> {
        let is_read = |state: &PartitionState| state.leader_epoch != LeaderEpoch::NONE;
        let read_topics: BTreeSet<TopicId> =
            self.states.iter().filter(|(_, state)| is_read(state)).map(|(id, _)| id.topic).collect();
        let with_work = self.states.iter().filter(|&(id, state)| {
            if redrive::has_lost_output(&state.extras, image) {
                return true;
            }
            // The group began the topic, but its members left before they got to this partition.
            let is_left_out = !is_read(state) && read_topics.contains(&id.topic);
            let needs_start = state.start == NO_START && (is_left_out || assigned.contains(id));
            // Below level 6 only the leader can see the shortened log, until new records take the finished offsets.
            // A read would end the mark of a reset in a mirror topic.
            let may_be_cut = is_read(state)
                && state.reset_in_mirror_of_ms.is_none()
                && image.forks(*id).last().is_some_and(|fork| fork.epoch > state.leader_epoch);
            // Stored locks run only from the load on, and only a leader reports deferred and blocked records.
            let has_new_leader = image.partition(*id).is_some_and(|it| it.leader_epoch > state.leader_epoch);
            let has_timers = has_new_leader && state.runs.iter().any(|run| run.time_ms != 0);
            needs_start || may_be_cut || has_timers || state.has_open_redrive() || state.waiting_letters() > 0
        });
        let of_new_topics = assigned.iter().filter(|id| !self.has_topic(id.topic));
        with_work.map(|(id, _)| id).chain(of_new_topics).copied().collect()
    }

    pub(crate) fn apply(&mut self, partition: TopicPartition, state: Option<PartitionState>) {
        let former = match state {
            Some(mut state) => {
                // An emptied map would keep its last node.
                if state.runs.is_empty() {
                    state.runs = StoredRuns::default();
                }
                self.heap_bytes += state.heap_bytes();
                self.states.insert(partition, state)
            }
            None => self.states.remove(&partition),
        };
        self.heap_bytes -= former.map_or(0, |former| former.heap_bytes());
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.heap_bytes
    }

    /// Gives the state to a leader, and fences all earlier writes by `state_epoch`. A group that
    /// `has_lost_progress` begins at the oldest record, whatever `share.auto.offset.reset` says.
    pub(crate) fn read(
        &self,
        partition: TopicPartition,
        image: &Image,
        (leader_epoch, state_epoch): (LeaderEpoch, i32),
        has_lost_progress: bool,
        changes: &mut StateChanges,
    ) -> Result<PartitionState, GroupError> {
        // The state is about to get the leader's epoch, so all forks up to that one must be known.
        let is_behind = image.partition(partition).is_some_and(|known| known.leader_epoch < leader_epoch);
        let continuity = self.states.get(&partition).map(|known| image.continuity(known.end(partition)));
        let changed = match continuity {
            Some(continuity) if is_behind || continuity == Continuity::Undecided => return Err(GroupError::Loading),
            Some(Continuity::PartsAt(end)) => Some(end..ALL_OFFSETS.end),
            _ => None,
        };
        self.begin_topic(partition.topic, image, state_epoch, changes);
        let known = match self.newest(partition, changes) {
            Some(known) if known.leader_epoch > leader_epoch => return Err(GroupError::FencedLeaderEpoch),
            Some(known) => known.clone().continued(partition, image),
            // The partition was added after the group began the topic, so all its records are new (KAFKA-20742).
            None => PartitionState::at(Offset::ZERO, state_epoch),
        };
        let start = if has_lost_progress { known.start.max(Offset::ZERO) } else { known.start };
        let state =
            PartitionState { state_epoch, leader_epoch, sequence: 0, start, reset_in_mirror_of_ms: None, ..known };
        note(changes, partition, state.clone(), Vec::from_iter(changed));
        Ok(state)
    }

    /// Changes a partition's state, unless the write is fenced, late or malformed. Returns the partition's redrive.
    pub(crate) fn write(
        &self,
        write: StateWrite,
        changes: &mut StateChanges,
    ) -> Result<Option<RedriveJob>, GroupError> {
        const MALFORMED: GroupError =
            GroupError::InvalidRequest("the state batches are too many, overlap, or lie below the start");
        let StateWrite { partition, leader_epoch, state_epoch, sequence, start, patch, base_sequence, extras } = write;
        if start < Offset::ZERO || !patch.is_well_formed() || patch.runs.first().is_some_and(|run| run.first < start) {
            return Err(MALFORMED);
        }
        let known = match self.newest(partition, changes) {
            Some(known) if known.leader_epoch > leader_epoch => return Err(GroupError::FencedLeaderEpoch),
            Some(known) if known.state_epoch == state_epoch && known.sequence > sequence => {
                return Err(GroupError::LateWrite);
            }
            // After an unclean election this log may lack writes that a patch builds on.
            Some(known) if known.state_epoch == state_epoch && known.sequence >= base_sequence => known,
            _ => return Err(GroupError::FencedStateEpoch),
        };
        let mut state = PartitionState { leader_epoch, sequence, start, extras, ..known.clone() };
        let departed = known.departed();
        state.extras.holders.iter_mut().for_each(|holder| holder.has_left = departed.contains(&holder.member));
        state.runs.apply(&patch, start);
        if state.runs.len() > if patch.is_whole() { RUNS_MAX } else { STATE_RUNS_MAX } {
            return Err(MALFORMED);
        }
        // An ended job stays, and every later write repeats it.
        if !state.has_open_redrive() {
            state.job.iter_mut().for_each(|job| job.groups.clear());
        }
        let job = state.job.clone();
        note(changes, partition, state, patch.ranges);
        Ok(job)
    }

    /// Notes with a member's locks whether it has left the group.
    ///
    /// A closing consumer tells only those leaders with which it has a session, and a new leader is none of them. The
    /// image cannot tell that leader either, because it also drops a member that is cut off and still at work.
    pub(super) fn set_departed(&self, member: &str, has_left: bool) -> StateChanges {
        let mut changes = StateChanges::new();
        for (partition, known) in self.states.iter() {
            if known.extras.holders.iter().any(|holder| holder.member == member && holder.has_left != has_left) {
                let mut state = known.clone();
                state.extras.holders.iter_mut().filter(|it| it.member == member).for_each(|it| it.has_left = has_left);
                note(&mut changes, *partition, state, Vec::new());
            }
        }
        changes
    }

    /// Replaces the partition's redrive. Its leader finds that in the response to its next write.
    pub(crate) fn set_job(&self, partition: TopicPartition, job: RedriveJob, changes: &mut StateChanges) {
        if let Some(known) = self.newest(partition, changes) {
            note(changes, partition, PartitionState { job: Some(job), ..known.clone() }, Vec::new());
        }
    }

    /// Moves a partition's start, and forgets its runs.
    pub(crate) fn reset(
        &self,
        partition: TopicPartition,
        image: &Image,
        (start, state_epoch): (Offset, i32),
        changes: &mut StateChanges,
    ) {
        self.begin_topic(partition.topic, image, state_epoch, changes);
        let mut state = PartitionState::at(start, state_epoch);
        if let Some(known) = self.states.get(&partition) {
            // The letters that redrives have used stay used, and a redrive under way goes on.
            (state.leader_epoch, state.job) = (known.leader_epoch, known.job.clone());
            state.extras.redrive.clone_from(&known.extras.redrive);
        }
        // The new start is one of the present history, so no earlier fork may lower it.
        if image.continuity(Position { offset: start, ..state.end(partition) }) != Continuity::Same {
            state.leader_epoch = image.position(partition, start).map_or(state.leader_epoch, |present| present.epoch);
        }
        changes.insert(partition, NextState::whole(state));
    }

    /// Deletes the states of the topics that `which` selects.
    pub(crate) fn deletions(&self, which: impl Fn(TopicId) -> bool) -> StateChanges {
        self.states.keys().filter(|partition| which(partition.topic)).map(|partition| (*partition, None)).collect()
    }

    /// Notes the partitions of a topic that is new to the group, so that partitions added later can be told from them.
    fn begin_topic(&self, topic: TopicId, image: &Image, state_epoch: i32, changes: &mut StateChanges) {
        if !self.has_topic(topic) && changes.range(partitions_of(topic)).next().is_none() {
            let unbegun = |number| {
                (TopicPartition::new(topic, number), NextState::whole(PartitionState::at(NO_START, state_epoch)))
            };
            let count = image.topic(topic).map_or(0, |topic| topic.partitions.len());
            changes.extend((0..).take(count).map(unbegun));
        }
    }

    fn newest<'a>(&'a self, partition: TopicPartition, changes: &'a StateChanges) -> Option<&'a PartitionState> {
        changes.get(&partition).map_or_else(|| self.states.get(&partition), |next| Some(&next.as_ref()?.state))
    }
}

fn partitions_of(topic: TopicId) -> RangeInclusive<TopicPartition> {
    TopicPartition::new(topic, 0)..=TopicPartition::new(topic, i32::MAX)
}

/// Adds a state to the changes of one request, which may have an earlier one of the partition.
fn note(changes: &mut StateChanges, partition: TopicPartition, state: PartitionState, mut changed: Vec<Range<Offset>>) {
    changed.extend(changes.remove(&partition).flatten().into_iter().flat_map(|earlier| earlier.changed));
    changes.insert(partition, Some(NextState { state, changed }));
}
