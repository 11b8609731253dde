//! Remembers the copied records that the source of a mirror has lost, and the source's forks that took none.
//!
//! Kafka does not lower committed offsets when a log loses records. A link would copy such an offset again after the
//! mirror is cut, and its group would then skip the records that have taken the place of the lost ones.
//!
//! A commit's leader epoch cannot tell a lost record from its successor, because some clients send none, or never a
//! newer one.

use super::root::Image;
use crate::levels::Feature;
use crate::share_state::key_of;
use highwater_ids::{LeaderEpoch, Offset, TopicPartition};
use highwater_proto::metadata::SourceLoss;
use std::ops::Range;

/// The most losses of one partition. Beyond that, the two oldest are merged.
const LOSSES_MAX: usize = 8;

impl Image {
    /// Returns the offset at which a group with this `offset` at the source skips no record.
    pub fn before_source_losses(&self, id: TopicPartition, offset: Offset) -> Offset {
        let lower = |at: i64, loss: &SourceLoss| if loss.start < at && at <= loss.end { loss.start } else { at };
        Offset(self.history.source_losses.get(&id).into_iter().flatten().fold(offset.0, lower))
    }

    /// Returns the epoch up to which the source's forks have taken none of the copied records. `None` below the level.
    pub fn passed_fork(&self, id: TopicPartition) -> Option<LeaderEpoch> {
        self.allows(Feature::MirrorRejoin)
            .then(|| self.history.passed_forks.get(&id).copied().unwrap_or(LeaderEpoch(0)))
    }

    pub(super) fn note_passed_fork(&mut self, id: TopicPartition, epoch: LeaderEpoch) {
        if epoch <= LeaderEpoch(0) {
            self.history.passed_forks.remove(&id);
        } else if self.allows(Feature::MirrorRejoin) {
            self.history.passed_forks.insert(id, epoch);
        }
    }

    pub(super) fn note_source_loss(&mut self, id: TopicPartition, lost: Range<Offset>) {
        if !self.allows(Feature::MirrorRejoin) {
            return;
        }
        let losses = self.history.source_losses.entry(id).or_default();
        losses.push(SourceLoss { partition: Some(key_of(id)), start: lost.start.0, end: lost.end.0 });
        if losses.len() > LOSSES_MAX {
            let oldest = losses.remove(0);
            (losses[0].start, losses[0].end) = (oldest.start.min(losses[0].start), oldest.end.max(losses[0].end));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::layout::{decode_image, encode_image};
    use crate::levels::LEVEL_FEATURE;
    use highwater_ids::TopicId;

    #[test]
    fn an_offset_goes_back_through_all_losses_that_it_may_count() {
        let (mut image, id) = (Image::default(), TopicPartition::new(TopicId::default(), 0));
        image.features.insert(LEVEL_FEATURE.into(), 6);
        let lowered = |image: &Image, offset| image.before_source_losses(id, Offset(offset)).0;
        image.note_source_loss(id, Offset(100)..Offset(150));
        assert_eq!([100, 101, 150, 151].map(|offset| lowered(&image, offset)), [100, 100, 100, 151]);
        image.note_source_loss(id, Offset(80)..Offset(120));
        for start in (1_000..2_000).step_by(100) {
            assert_eq!([79, 90, 140].map(|offset| lowered(&image, offset)), [79, 80, 80]);
            image.note_source_loss(id, Offset(start)..Offset(start + 10));
        }
        assert_eq!([1_905, 1_950].map(|offset| lowered(&image, offset)), [1_900, 1_950]);
        assert_eq!(image.history.source_losses[&id].len(), LOSSES_MAX);
        image.note_passed_fork(id, LeaderEpoch(7));
        assert_eq!(decode_image(&encode_image(&image).unwrap()).unwrap().history, image.history);
    }
}
