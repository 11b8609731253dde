//! Decides whether a checkpoint has the group offsets that were committed before a sync.
//!
//! This compares the offsets and not their times. Those come from the clocks of several controllers, which may differ
//! or jump.

use super::checkpoint::format::Checkpoint;
use super::checkpoint::offsets::{OffsetsIndex, PartitionOffset, TopicOffsets};

/// The offsets that no checkpoint has saved yet. `None` before the first checkpoint that all coordinators responded to.
#[derive(Default)]
pub struct WantedOffsets(Option<Vec<TopicOffsets>>);

impl WantedOffsets {
    /// Takes the next checkpoint that was written since the sync began. Returns whether a restore gets all offsets.
    pub fn are_saved_in(&mut self, checkpoint: &Checkpoint) -> bool {
        let supplement = &checkpoint.supplement;
        if supplement.lacks_offsets {
            return false;
        }
        let saved = OffsetsIndex::of(checkpoint.contents.offsets.values().flatten());
        let ahead = OffsetsIndex::of(&supplement.newest_offsets);
        let wanted = self.0.get_or_insert_with(|| supplement.newest_offsets.clone());
        // An offset that is no longer ahead is saved or deleted. One that was reset meanwhile is wanted at its new place.
        wanted.retain_mut(|topic| {
            let (saved, ahead) = (saved.matching(topic), ahead.matching(topic));
            let unsaved = topic.partitions.iter().filter_map(|one| {
                let offset = one.offset.min(ahead.get(&one.partition)?.offset);
                let is_saved = saved.get(&one.partition).is_some_and(|saved| saved.offset >= offset);
                (!is_saved).then_some(PartitionOffset { offset, ..one })
            });
            topic.partitions = unsaved.collect();
            !topic.partitions.is_empty()
        });
        wanted.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::checkpoint::contents::Contents;

    use crate::backup::checkpoint::supplement::Supplement;

    /// Returns a checkpoint whose offsets carry a time from a clock that was far ahead.
    fn checkpoint(saved: i64, present: i64) -> Checkpoint {
        let offsets = |offset| {
            let partitions = vec![PartitionOffset { partition: 0, offset, metadata: String::new() }].into();
            vec![TopicOffsets { group: "job".into(), topic: "in".into(), partitions }]
        };
        let newest_offsets = if saved == present { Vec::new() } else { offsets(present) };
        let supplement = Supplement { offsets_ms: Some(i64::MAX), newest_offsets, ..Supplement::default() };
        let contents = Contents { offsets: [(0, offsets(saved))].into(), ..Contents::default() };
        Checkpoint { contents, supplement, ..Checkpoint::default() }
    }

    fn outcomes<const N: usize>(checkpoints: [(i64, i64); N]) -> [bool; N] {
        let mut wanted = WantedOffsets::default();
        checkpoints.map(|(saved, present)| wanted.are_saved_in(&checkpoint(saved, present)))
    }

    #[test]
    fn a_sync_waits_for_the_offsets_of_its_first_checkpoint_whatever_the_clocks_say() {
        assert_eq!(outcomes([(5, 5)]), [true]);
        assert_eq!(outcomes([(0, 5), (4, 7), (5, 9)]), [false, false, true]);
        assert_eq!(outcomes([(0, 50), (0, 3), (3, 4)]), [false, false, true], "the group was reset");
    }

    #[test]
    fn a_silent_coordinator_may_have_newer_offsets() {
        let mut incomplete = checkpoint(5, 5);
        incomplete.supplement.lacks_offsets = true;
        assert!(!WantedOffsets::default().are_saved_in(&incomplete));
    }
}
