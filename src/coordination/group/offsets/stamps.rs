//! Gives each commit the id of its topic, and the leader epoch in which its offset is valid (docs/internals/history.md).
//!
//! That is the partition's present epoch, unless the consumer has missed a fork. Its commit is then *held*: it keeps an
//! epoch from before the fork, so that the group's next consumer goes back there.
//!
//! Commits in transactions are held too, so an exactly-once job that runs through a fork may repeat records.

use super::committed::Offsets;
use super::records::OffsetRecord;
use super::requests::{Committed, Stamp};
use highwater_ids::{LeaderEpoch, Offset, TopicPartition};
use highwater_metadata::history::{Continuity, Position};
use highwater_metadata::image::Image;
use highwater_metadata::levels::Feature;

/// A consumer that still advances after this time is believed, because some clients never send a newer epoch. It is
/// twice Kafka's default `max.poll.interval.ms`, within which a consumer has used up its buffered records.
const HOLD_MS: i64 = 600_000;

/// The sender of a commit.
#[derive(Clone, Copy, Debug)]
pub(super) struct CommitSender {
    /// It consumes. Otherwise it may be an operator, a link or a restore.
    pub is_member: bool,
    pub has_lost_progress: bool,
}

impl Offsets {
    pub(super) fn stamp(&mut self, records: &mut [OffsetRecord], sender: CommitSender, image: &Image) {
        let is_stored = image.allows(Feature::Forks);
        for OffsetRecord { key, value } in records {
            let Some(commit) = value else { continue };
            // The id of no topic stands for one that was just deleted.
            let topic = image.topic_ids.get(&*key.topic).copied().unwrap_or_default();
            let present = image.position(TopicPartition::new(topic, key.partition), Offset(commit.offset));
            let epoch = present.map_or(LeaderEpoch::NONE, |present| {
                // In a mirror topic, the leader epoch of a reset only tells it from the link's copies.
                if !sender.is_member && image.mirrors.is_read_only(topic) {
                    return present.epoch;
                }
                let held = self.held_epoch(&key.topic, commit, present, sender, image);
                if held.is_none() {
                    self.held_since_ms.remove(&present.partition);
                } else if !self.held_since_ms.contains_key(&present.partition)
                    && held.is_some_and(|epoch| image.continued(Position { epoch, ..present }) < present.offset)
                {
                    self.held_since_ms.insert(present.partition, commit.commit_ms);
                    logging::warn!(
                        group = &*key.group,
                        topic = &*key.topic,
                        partition = key.partition,
                        offset = commit.offset,
                        "a consumer commits an offset that the log has lost, and may skip new records; restart it"
                    );
                }
                held.or_else(|| self.lagging_epoch(&key.topic, commit, present, sender, image)).unwrap_or(present.epoch)
            });
            commit.stamp = Stamp { topic: is_stored.then_some(topic), epoch };
        }
    }

    /// Returns the epoch of a commit that is held.
    ///
    /// Three kinds of commits pass, because a correct client sends the same. Kafka's tools reset offsets with neither a
    /// member nor an epoch, and a first commit with epoch 0 or none may be from after the fork. After a tool has
    /// fetched the offset, a commit looks like that of a consumer which went back, because OffsetFetch names no member
    /// of a classic group.
    fn held_epoch(
        &self,
        topic: &str,
        commit: &Committed,
        present: Position,
        sender: CommitSender,
        image: &Image,
    ) -> Option<LeaderEpoch> {
        let forks = image.forks(present.partition);
        forks.last()?;
        let is_gone =
            |epoch, offset| image.continuity(Position { epoch, offset: Offset(offset), ..present }) != Continuity::Same;
        let given = Some(LeaderEpoch(commit.leader_epoch)).filter(|epoch| epoch.0 >= 0);
        let Some(before) = self.current(image, topic, present.partition.partition) else {
            // Some clients always send epoch 0, and their new groups must not go back to an old fork.
            let is_real = |given: &LeaderEpoch| sender.has_lost_progress || given.0 > 0;
            return given.filter(|given| is_real(given) && is_gone(*given, commit.offset));
        };
        let is_repeated = (commit.offset, commit.leader_epoch) == (before.offset, before.leader_epoch);
        let since_ms = self.held_since_ms.get(&present.partition);
        if !is_repeated && since_ms.is_some_and(|since_ms| commit.commit_ms.saturating_sub(*since_ms) > HOLD_MS) {
            return None;
        }
        match given {
            Some(given) => {
                let known = if is_repeated { before.epoch } else { before.fetched_epoch };
                Some(known.max(given)).filter(|epoch| is_gone(*epoch, commit.offset))
            }
            None => {
                // An idle consumer that assigns its own partitions repeats its last commit.
                let is_consumer = sender.is_member || is_repeated;
                Some(before.fetched_epoch).filter(|epoch| is_consumer && is_gone(*epoch, commit.offset))
            }
        }
    }

    /// Returns the epoch of a consumer that has not reached a fork. Its buffer may still have lost records.
    fn lagging_epoch(
        &self,
        topic: &str,
        commit: &Committed,
        present: Position,
        sender: CommitSender,
        image: &Image,
    ) -> Option<LeaderEpoch> {
        let fork = image.forks(present.partition).pop()?;
        let before = self
            .current(image, topic, present.partition.partition)
            .filter(|before| commit.leader_epoch >= 0 || (sender.is_member && commit.offset >= before.offset))?;
        let epoch = before.fetched_epoch.max(LeaderEpoch(commit.leader_epoch));
        (epoch < fork.epoch && image.continuity(Position { epoch, ..present }) == Continuity::Same).then_some(epoch)
    }

    /// Notes that a consumer was given this offset, and so goes on in the partition's present history.
    pub(super) fn note_fetched(&mut self, image: &Image, topic: &str, partition: i32) {
        if !self.awaits_fork(image, topic, partition)
            && let Some(entries) = self.by_topic.get_mut(topic)
            && let Ok(index) = entries.binary_search_by_key(&partition, |entry| entry.partition)
            && let Some(id) = image.topic_ids.get(topic)
            && let Some(present) = image.position(TopicPartition::new(*id, partition), Offset::ZERO)
        {
            // After a recovery, the fork is known before the partition has a leader.
            let closed = image.forks(present.partition).into_iter().filter(|fork| fork.offset.is_some());
            entries[index].fetched_epoch = closed.map(|fork| fork.epoch).fold(present.epoch, LeaderEpoch::max);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::offsets::records::OffsetKey;
    use highwater_ids::{BrokerId, TopicId};
    use highwater_proto::metadata::{RecoveredPartition, RecoveredTopic, Recovery};
    use std::sync::Arc;

    const TOPIC: TopicId = TopicId(uuid::Uuid::from_u128(1));
    const NEW_EPOCH: i32 = 20_000;

    /// A group that had committed an offset in epoch 0 when its partition forked at offset 50.
    struct Forked {
        image: Image,
        offsets: Offsets,
        now_ms: i64,
    }

    impl Forked {
        fn after(offset: i64) -> Forked {
            let (mut image, mut offsets) = (Image::default(), Offsets::default());
            image.add_unseen_partition((TOPIC, "t"), vec![BrokerId(1)], LeaderEpoch(0));
            let partitions = vec![RecoveredPartition { end: 50, ..Default::default() }];
            let topics = [(TOPIC.to_string(), RecoveredTopic { name: "t".into(), partitions })].into();
            image.recover(Recovery { topics, ..Default::default() }, &Default::default());
            Arc::make_mut(image.topics.get_mut(&TOPIC).unwrap()).partitions[0].leader_epoch = LeaderEpoch(NEW_EPOCH);
            offsets.apply(Offset(0), &"t".into(), 0, Some(Committed { offset, ..Committed::default() }));
            Forked { image, offsets, now_ms: 0 }
        }

        /// Returns the offset at which the group's next consumer would go on.
        fn commit(&mut self, offset: i64, leader_epoch: i32, is_member: bool) -> i64 {
            let key = OffsetKey { group: "g".into(), topic: "t".into(), partition: 0 };
            let value = Some(Committed { offset, leader_epoch, commit_ms: self.now_ms, ..Committed::default() });
            let mut records = [OffsetRecord { key, value }];
            self.offsets.stamp(&mut records, CommitSender { is_member, has_lost_progress: false }, &self.image);
            self.offsets.apply(Offset(0), &"t".into(), 0, records[0].value.clone());
            self.offsets.get_current(&self.image, "t", 0).unwrap().offset
        }
    }

    #[test]
    fn commits_of_buffered_records_are_held_at_the_fork_until_the_consumer_reads_new_ones() {
        let mut group = Forked::after(40);
        assert_eq!([45, 55, 100].map(|offset| group.commit(offset, 0, true)), [45, 50, 50]);
        assert_eq!(group.commit(60, NEW_EPOCH, true), 60);
    }

    #[test]
    fn a_member_without_epochs_is_held_until_it_fetches_its_offset_and_an_operator_never() {
        let mut group = Forked::after(100);
        assert_eq!([100, 110].map(|offset| group.commit(offset, -1, true)), [50, 50]);
        group.offsets.note_fetched(&group.image, "t", 0);
        assert_eq!(group.commit(110, -1, true), 110);
        assert_eq!(Forked::after(100).commit(120, -1, false), 120);
    }

    #[test]
    fn a_repeated_commit_without_a_member_is_held_and_so_is_the_first_one_of_a_member() {
        let mut group = Forked::after(100);
        let without_epoch = Committed { offset: 100, leader_epoch: -1, ..Committed::default() };
        group.offsets.apply(Offset(0), &"t".into(), 0, Some(without_epoch));
        assert_eq!(group.commit(100, -1, false), 50);
        let first = |epoch| Forked { offsets: Offsets::default(), ..Forked::after(0) }.commit(100, epoch, true);
        assert_eq!([1, 0, NEW_EPOCH].map(first), [50, 100, 100]);
    }

    #[test]
    fn a_member_without_epochs_is_held_when_it_passes_the_fork_unless_it_went_back() {
        assert_eq!(Forked::after(50).commit(75, -1, true), 50);
        let mut group = Forked::after(40);
        assert_eq!([45, 55, 100].map(|offset| group.commit(offset, -1, true)), [45, 50, 50]);
        assert_eq!([50, 60].map(|offset| group.commit(offset, -1, true)), [50, 60]);
    }

    #[test]
    fn a_member_without_epochs_is_held_if_it_falls_back_to_an_offset_above_the_fork() {
        let mut group = Forked::after(100);
        assert_eq!([70, 80].map(|offset| group.commit(offset, -1, true)), [50, 50]);
        assert_eq!(Forked::after(100).commit(70, -1, false), 70);
    }

    #[test]
    fn a_first_commit_with_a_lost_epoch_is_held_without_a_member_too() {
        let first = |epoch| Forked { offsets: Offsets::default(), ..Forked::after(0) }.commit(100, epoch, false);
        assert_eq!([1, -1, NEW_EPOCH].map(first), [50, 100, 100]);
    }

    #[test]
    fn a_client_whose_epoch_never_changes_is_believed_once_it_has_advanced_for_long() {
        let mut group = Forked::after(50);
        assert_eq!(group.commit(60, 0, true), 50);
        group.now_ms = HOLD_MS + 1;
        assert_eq!([60, 70, 70, 80].map(|offset| group.commit(offset, 0, true)), [50, 70, 70, 80]);
    }

    #[test]
    fn a_member_that_went_back_before_the_partition_had_a_leader_is_not_held() {
        let mut group = Forked::after(100);
        let mut leaderless = group.image.clone();
        let fork = leaderless.forks(TopicPartition::new(TOPIC, 0))[0];
        Arc::make_mut(leaderless.topics.get_mut(&TOPIC).unwrap()).partitions[0].leader_epoch = fork.epoch;
        group.offsets.note_fetched(&leaderless, "t", 0);
        assert_eq!(group.commit(110, -1, true), 110);
    }
}
