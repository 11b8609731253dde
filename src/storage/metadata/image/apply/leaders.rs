//! Purges and resignations of leaders. A request from an earlier leader epoch changes nothing.

use super::Change;
use super::transition::resigned;
use crate::command::ElectionReason;
use crate::share_state::partition_of;
use highwater_proto::metadata::LeadersChange;

impl Change<'_> {
    pub(super) fn change_by_leaders(&mut self, change: &LeadersChange) {
        for purge in &change.purges {
            if let Some(id) = partition_of(&purge.partition).filter(|id| self.is_led_in(*id, purge.leader_epoch)) {
                self.image.purges.add(id, purge);
            }
        }
        for leader in &change.resignations {
            if let Some(id) = partition_of(&leader.partition).filter(|id| self.is_led_in(*id, leader.leader_epoch)) {
                let next = self.image.partition(id).and_then(|old| resigned(old, self.image));
                self.change_partition(id, ElectionReason::Damaged, |_, _, _| next);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::world::World;
    use super::*;
    use crate::command::Command;
    use crate::image::layout::{decode_image, encode_image};
    use crate::levels::LEVEL_FEATURE;
    use crate::share_state::key_of;
    use highwater_proto::metadata::change::Kind;
    use highwater_proto::metadata::{Resignation, StoredPurge};

    fn resign(w: &mut World, leader_epoch: i32) {
        let resignations = vec![Resignation { partition: Some(key_of(World::partition_id())), leader_epoch }];
        w.applies(&Command::from(Kind::Leaders(LeadersChange { resignations, purges: Vec::new() })));
    }

    fn purge(w: &mut World, leader_epoch: i32, offset: i64) -> Vec<(i32, i64)> {
        let purges = vec![StoredPurge { partition: Some(key_of(World::partition_id())), leader_epoch, offset }];
        w.applies(&Command::from(Kind::Leaders(LeadersChange { purges, resignations: Vec::new() })));
        assert_eq!(decode_image(&encode_image(&w.image).unwrap()).unwrap(), w.image);
        w.image.purges.of(World::partition_id()).iter().map(|purge| (purge.epoch.0, purge.offset.0)).collect()
    }

    #[test]
    fn a_purge_is_kept_until_a_later_one_covers_it() {
        let mut w = World::three();
        w.applies(&Command::FinalizeFeature { name: LEVEL_FEATURE.into(), level: 6 });
        assert_eq!([purge(&mut w, 0, 100), purge(&mut w, 0, 90)], [[(0, 100)]; 2]);
        resign(&mut w, 0);
        assert_eq!(purge(&mut w, 0, 200), [(0, 100)], "a deposed leader purges nothing");
        assert_eq!(purge(&mut w, 1, 60), [(0, 100), (1, 60)]);
        assert_eq!(purge(&mut w, 1, 100), [(1, 100)]);
        w.applies(&Command::DeleteTopics { topics: vec![World::partition_id().topic] });
        assert_eq!(purge(&mut w, 1, 100), []);
    }

    #[test]
    fn leaders_that_resign_stay_eligible_and_take_turns() {
        let mut w = World::three();
        w.fences(&[2, 3]);
        resign(&mut w, 0);
        w.expects("leader 1 · isr 1 · elr 2 3 · epochs 0/1");
        w.unfences(2);
        w.unfences(3);
        resign(&mut w, 0);
        w.expects("leader 2 · isr 2 · elr 1 3 · epochs 1/2");
        resign(&mut w, 1);
        w.expects("leader 3 · isr 3 · elr 1 2 · epochs 2/3");
    }
}
