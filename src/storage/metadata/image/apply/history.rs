//! Reports about forks and about lost progress. A report from an earlier leader epoch changes nothing.

use super::Change;
use crate::share_state::partition_of;
use highwater_ids::*;
use highwater_proto::metadata::HistoryChange;

/// Former readers are stored just before their topic. If that is missing after this time, its restore has failed.
const CREATION_MS_MAX: u64 = 3_600_000;

impl Change<'_> {
    pub(super) fn change_history(&mut self, change: HistoryChange) {
        for report in change.forks {
            if let Some(id) = partition_of(&report.partition).filter(|id| self.is_led_in(*id, report.leader_epoch)) {
                let end = (LeaderEpoch(report.last_epoch), Offset(report.end.max(0)));
                self.image.history.close(id, LeaderEpoch(report.fork_epoch), end);
            }
        }
        for tail in change.doubtful_tails {
            let epoch_before = tail.fork_epoch.saturating_sub(1);
            if let Some(id) = partition_of(&tail.partition).filter(|id| self.is_led_in(*id, epoch_before)) {
                self.image.history.add_doubtful_tail(id, tail);
            }
        }
        if let Some(readers) = change.former_readers
            && let Some(id) = partition_of(&readers.partition)
        {
            for (other, known) in self.image.history.former_readers.clone() {
                if self.image.topic(other.topic).is_none()
                    && known.restored_ms.abs_diff(readers.restored_ms) > CREATION_MS_MAX
                {
                    self.image.history.former_readers.remove(&other);
                }
            }
            self.image.history.former_readers.insert(id, readers);
        }
        self.image.history.marked_damage.extend(change.marked_damage);
        for report in change.groups {
            let log = self.image.offsets_partition_of(&report.group);
            if log.is_some_and(|id| self.is_led_in(id, report.leader_epoch))
                && self.image.groups.groups.contains_key(&report.group)
            {
                self.image.history.lost_progress.insert(report.group, report.resumed_ms);
            }
        }
    }

    pub(super) fn is_led_in(&self, id: TopicPartition, epoch: i32) -> bool {
        self.image.partition(id).is_some_and(|partition| partition.leader_epoch.0 == epoch)
    }
}

#[cfg(test)]
mod tests {
    use super::super::world::{AFTER_POWER_LOSS, Restart, WIPED, World};
    use super::*;
    use crate::command::{Command, ElectionReason};
    use crate::history::Continuity::{self, OtherTopic, PartsAt, Same, Undecided};
    use crate::history::{DoubtfulTail, ForkReport, Position};
    use crate::image::layout::{decode_image, encode_image};
    use crate::levels::LEVEL_FEATURE;
    use crate::share_state::key_of;
    use highwater_proto::metadata::change::Kind;
    use highwater_proto::metadata::{RecoveredPartition, RecoveredTopic, Recovery};

    fn finalize(w: &mut World, level: i16) {
        w.applies(&Command::FinalizeFeature { name: LEVEL_FEATURE.into(), level });
    }

    fn one_replica(level: i16) -> World {
        let mut w = World::empty();
        finalize(&mut w, level);
        w.registers(1, WIPED);
        w.unfences(1);
        w.creates("t", &[1], &[("highwater.durability", "page-cache")]);
        w
    }

    /// Returns the epoch of the fork.
    fn lose_disk(w: &mut World, folder: u8) -> i32 {
        w.registers(1, Restart { folder, ..WIPED });
        w.unfences(1);
        assert_eq!(w.elects(1, ElectionReason::Unclean), Ok(()));
        w.image.partition(World::partition_id()).unwrap().leader_epoch.0
    }

    fn report(w: &mut World, leader_epoch: i32, fork_epoch: i32, (last_epoch, end): (i32, i64)) {
        let partition = Some(key_of(World::partition_id()));
        let forks = vec![ForkReport { partition, leader_epoch, fork_epoch, end, last_epoch }];
        w.applies(&Command::from(Kind::History(HistoryChange { forks, ..Default::default() })));
        assert_eq!(decode_image(&encode_image(&w.image).unwrap()).unwrap(), w.image);
    }

    fn ask(w: &World, epoch: i32, offset: i64) -> Continuity {
        w.image.continuity(Position {
            partition: World::partition_id(),
            epoch: LeaderEpoch(epoch),
            offset: Offset(offset),
        })
    }

    #[test]
    fn former_readers_stay_as_long_as_their_topic() {
        let (mut w, topic, failed) =
            (one_replica(6), World::partition_id().topic, TopicId(uuid::Uuid::from_u128(987_654)));
        for (id, ms) in [(failed, 0), (topic, 4_000_000)] {
            let former_readers = crate::history::former_readers(id, &["old".to_string()].into(), ms);
            w.applies(&Command::from(Kind::History(HistoryChange { former_readers, ..Default::default() })));
        }
        assert_eq!(["old", "new"].map(|group| w.image.history.restored_for(topic, group)), [Some(4_000_000), None]);
        assert_eq!(decode_image(&encode_image(&w.image).unwrap()).unwrap(), w.image);
        w.applies(&Command::DeleteTopics { topics: vec![topic] });
        assert!(w.image.history.encode().is_empty());
    }

    /// Tells that the log of `broker` is certain only below offset 30. Returns the epoch of the next election.
    fn doubt(w: &mut World, broker: i32) -> i32 {
        let fork_epoch = w.image.partition(World::partition_id()).unwrap().leader_epoch.0 + 1;
        let partition = Some(key_of(World::partition_id()));
        let doubtful_tails = vec![DoubtfulTail { partition, broker, fork_epoch, end: 30, last_epoch: 0 }];
        w.applies(&Command::from(Kind::History(HistoryChange { doubtful_tails, ..Default::default() })));
        assert_eq!(decode_image(&encode_image(&w.image).unwrap()).unwrap(), w.image);
        fork_epoch
    }

    #[test]
    fn a_doubtful_tail_lowers_the_fork_only_if_its_log_is_elected() {
        for (doubted, expected) in [(1, PartsAt(Offset(30))), (2, Same)] {
            let mut w = one_replica(6);
            w.registers(1, Restart { folder: 7, ..WIPED });
            w.unfences(1);
            let epoch = doubt(&mut w, doubted);
            assert_eq!(ask(&w, 0, 40), Same);
            assert_eq!(w.elects(1, ElectionReason::Unclean), Ok(()));
            report(&mut w, epoch, epoch, (0, 50));
            assert_eq!([ask(&w, 0, 40), ask(&w, epoch, 40)], [expected, Same]);
        }
    }

    #[test]
    fn a_doubtful_tail_sets_no_group_back_if_a_whole_replica_returns() {
        let mut w = one_replica(6);
        w.fences(&[1]);
        doubt(&mut w, 2);
        w.unfences(1);
        assert_eq!(ask(&w, 0, 40), Same);
        assert!(w.image.history.encode().is_empty());
    }

    #[test]
    fn a_fork_is_open_until_the_present_leader_reports_it() {
        let mut w = one_replica(6);
        let (first, second) = (lose_disk(&mut w, 3), lose_disk(&mut w, 4));
        report(&mut w, first, first, (0, 70));
        report(&mut w, second, second, (first, 80));
        assert_eq!([ask(&w, 0, 90), ask(&w, first, 90), ask(&w, second, 90)], [Undecided, PartsAt(Offset(80)), Same]);
        report(&mut w, second, first, (0, 50));
        assert_eq!([ask(&w, 0, 50), ask(&w, 0, 51)], [Same, PartsAt(Offset(50))]);
        // The first leader returns with the records that the other two have replaced.
        let third = lose_disk(&mut w, 5);
        report(&mut w, third, third, (0, 100));
        assert_eq!(ask(&w, second, 90), PartsAt(Offset(50)));
        w.applies(&Command::DeleteTopics { topics: vec![World::partition_id().topic] });
        assert!(ask(&w, 0, 1) == OtherTopic && w.image.history.encode().is_empty());
    }

    #[test]
    fn a_position_from_an_outage_lies_before_the_loss_of_the_page_cache() {
        let mut w = one_replica(6);
        w.fences(&[1]);
        let position = w.image.position(World::partition_id(), Offset(9)).unwrap();
        w.registers(1, Restart { folder: WIPED.folder, ..AFTER_POWER_LOSS });
        assert_eq!(w.image.continuity(position), Undecided);
    }

    #[test]
    fn merged_forks_let_no_position_skip_a_record() {
        let mut w = one_replica(6);
        let end = |epoch: i32| Offset(i64::from(epoch * 100 + epoch * 37 % 90));
        (1..100).for_each(|epoch| w.image.note_fork(World::partition_id(), LeaderEpoch(epoch), Some(end(epoch))));
        assert_eq!(w.image.forks(World::partition_id()).len(), 16);
        assert!((1..100).all(|epoch| matches!(ask(&w, epoch - 1, 99_999), PartsAt(at) if at <= end(epoch))));
        w.image.note_fork(World::partition_id(), LeaderEpoch(100), Some(end(99) + 1));
        assert_eq!(ask(&w, 99, 99_999), PartsAt(end(99) + 1));
    }

    #[test]
    fn recoveries_from_level_5_are_stored_with_level_6() {
        let mut w = one_replica(5);
        let partitions = vec![RecoveredPartition { leader: Some(1), end: 40, ..Default::default() }];
        let topics = [(World::partition_id().topic.to_string(), RecoveredTopic { name: "t".into(), partitions })];
        w.image.recover(Recovery { topics: topics.into(), ..Default::default() }, &Default::default());
        let unclean = lose_disk(&mut w, 3);
        assert!(ask(&w, 0, 50) == PartsAt(Offset(40)) && w.image.history.encode().is_empty());
        finalize(&mut w, 6);
        assert_eq!([ask(&w, 0, 50), ask(&w, unclean - 1, 50)], [PartsAt(Offset(40)), Same]);
    }

    #[test]
    fn the_lost_end_of_the_last_copy_counts_as_a_loss() {
        let mut w = one_replica(6);
        w.fences(&[1]);
        for leader in [None, Some(BrokerId(1))] {
            if leader.is_some() {
                w.unfences(1);
            }
            let epoch = w.image.partition(World::partition_id()).unwrap().leader_epoch;
            assert_eq!(w.elects(1, ElectionReason::Damaged), Ok(()));
            assert_eq!(w.image.last_loss(World::partition_id()), Some(epoch.next()));
            assert_eq!(w.image.partition(World::partition_id()).unwrap().leader, leader);
        }
    }
}
