//! Asks the image whether a position still names the same records, and notes forks. `history.rs` has the types.

use super::root::Image;
use super::topics::Partition;
use crate::group_partition::OFFSETS_TOPIC;
use crate::history::{Continuity, Fork, Position};
use crate::levels::Feature;
use highwater_ids::*;

impl Image {
    /// Returns the position that `offset` has in the partition's present history.
    pub fn position(&self, partition: TopicPartition, offset: Offset) -> Option<Position> {
        let state = self.partition(partition)?;
        // An epoch without a leader may still become a fork, if its replica returns without its page cache.
        let epoch = LeaderEpoch(state.leader_epoch.0 - i32::from(state.leader.is_none()));
        Some(Position { partition, epoch, offset })
    }

    /// Tells whether the records below `position` are still those that its holder has seen.
    ///
    /// Below level 6 only recoveries count, because nothing would ever close the fork of an unclean election.
    pub fn continuity(&self, position: Position) -> Continuity {
        if self.partition(position.partition).is_none() {
            return Continuity::OtherTopic;
        }
        let is_open = |fork: &Fork| fork.offset.is_none() && fork.epoch > position.epoch;
        if position.offset > Offset::ZERO && self.history.of(position.partition).iter().any(is_open) {
            return Continuity::Undecided;
        }
        let common_end = self.continued(position);
        if common_end < position.offset { Continuity::PartsAt(common_end) } else { Continuity::Same }
    }

    /// Returns the end of the records below `position` that are still the same. `None` if that is not known.
    pub fn intact_end(&self, position: Position) -> Option<Offset> {
        match self.continuity(position) {
            Continuity::Same => Some(position.offset),
            Continuity::PartsAt(offset) => Some(offset),
            Continuity::Undecided | Continuity::OtherTopic => None,
        }
    }

    /// Returns the offset at which the holder of `position` goes on. It does not wait for an open fork.
    pub fn continued(&self, position: Position) -> Offset {
        let later = self.forks(position.partition).into_iter().filter(|fork| fork.epoch > position.epoch);
        later.filter_map(|fork| fork.offset).fold(position.offset, Offset::min)
    }

    /// Returns the forks of a partition, the oldest first.
    ///
    /// Below level 6 these are the last four recoveries and the last unclean election, whose offset stays unknown.
    pub fn forks(&self, id: TopicPartition) -> Vec<Fork> {
        let (stored, unclean) = (self.history.of(id), self.partition(id).and_then(|state| state.unclean_epoch));
        let Some(unclean) = unclean.filter(|_| !self.allows(Feature::Forks)) else { return stored.to_vec() };
        let mut forks: Vec<Fork> = self.forks_of_recoveries(id).collect();
        if forks.last().is_none_or(|last| last.epoch < unclean) {
            forks.push(Fork { epoch: unclean, offset: None });
        }
        forks
    }

    /// Notes that the log goes on at `offset` in `epoch`. Without an offset, the partition's leader will report it.
    pub(super) fn note_fork(&mut self, id: TopicPartition, epoch: LeaderEpoch, offset: Option<Offset>) {
        if self.allows(Feature::Forks) {
            self.history.add(id, Fork { epoch, offset });
        }
    }

    /// Called when a leader epoch begins. If an unclean election has chosen a log with a doubtful tail, its fork lies
    /// below that tail. Any other tail is forgotten, so an election that has failed sets no group back.
    pub(super) fn settle_doubtful_tails(&mut self, id: TopicPartition, new: &Partition) {
        // A removal would copy a node of the map even if it found nothing.
        if !self.history.doubtful_tails.contains_key(&id) {
            return;
        }
        for tail in self.history.doubtful_tails.remove(&id).unwrap_or_default() {
            let epoch = LeaderEpoch(tail.fork_epoch);
            if epoch == new.leader_epoch
                && (new.leader, new.unclean_epoch) == (Some(BrokerId(tail.broker)), Some(epoch))
            {
                self.note_doubtful_tail(id, epoch, (LeaderEpoch(tail.last_epoch), Offset(tail.end.max(0))));
            }
        }
    }

    /// Notes the fork of a log that is certain only below `end`, and ends in `last_epoch`.
    pub(super) fn note_doubtful_tail(&mut self, id: TopicPartition, epoch: LeaderEpoch, last: (LeaderEpoch, Offset)) {
        let (last_epoch, end) = last;
        let uploaded = self.tiers.partitions.get(&id).map_or(Offset::ZERO, |entry| entry.covered_end());
        self.note_fork(id, epoch, None);
        self.history.close(id, epoch, (last_epoch, end.max(uploaded)));
    }

    /// Whether a log that ends in `last_epoch` may have records above its high watermark that a later leader has
    /// replaced. Groups have then read the other records at those offsets.
    pub fn may_have_replaced(&self, id: TopicPartition, last_epoch: LeaderEpoch) -> bool {
        self.allows(Feature::Forks) && self.position(id, Offset::ZERO).is_some_and(|led| last_epoch < led.epoch)
    }

    /// Marks the groups whose progress is in this partition, which may have lost acknowledged records.
    pub(super) fn note_lost_progress(&mut self, id: TopicPartition) {
        if self.allows(Feature::Forks) && self.topic_ids.get(OFFSETS_TOPIC) == Some(&id.topic) {
            let affected = self.groups.groups.keys().filter(|group| self.offsets_partition_of(group) == Some(id));
            let marks: Vec<(String, i64)> = affected.map(|group| (group.clone(), 0)).collect();
            self.history.lost_progress.extend(marks);
        }
    }

    /// Stores the forks of recoveries when the level rises to 6. An earlier unclean election is left out, because nothing
    /// tells which stored offsets are older than it.
    pub(super) fn store_earlier_forks(&mut self) {
        for (topic, state) in self.topics.clone() {
            for id in (0..).take(state.partitions.len()).map(|number| TopicPartition::new(topic, number)) {
                for fork in Vec::from_iter(self.forks_of_recoveries(id)) {
                    self.history.add(id, fork);
                }
            }
        }
    }
}
