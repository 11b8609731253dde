//! Lowers the positions from before a recovery to the ends that their partitions were recovered with.
//!
//! A group may have got further than the surviving replica. New records take the lost offsets, and the group would skip
//! them. The log keeps the old positions, so each load lowers them again.

use super::requests::Committed;
use crate::share::states::PartitionState;
use highwater_ids::{Offset, TopicPartition};
use highwater_metadata::image::Image;
use highwater_metadata::share_state::patch::ALL_OFFSETS;
use std::sync::Arc;

/// The caps for the records of one offsets partition. The default has none.
#[derive(Debug, Default)]
pub(crate) struct PositionCaps(Option<(Arc<Image>, TopicPartition)>);

impl PositionCaps {
    pub(crate) fn new(image: &Arc<Image>, log: TopicPartition) -> PositionCaps {
        PositionCaps(image.last_recovery().map(|_| (image.clone(), log)))
    }

    /// Returns the offset of the record at `at` as it counts.
    pub(crate) fn offset(&self, at: Offset, topic: &str, partition: i32, committed: Committed) -> Committed {
        let id = self.0.as_ref().and_then(|(image, _)| image.topic_ids.get(topic));
        match id.and_then(|id| self.position_max(at, TopicPartition::new(*id, partition))) {
            Some(end) if committed.offset > end.0 => Committed { offset: end.0, leader_epoch: -1, ..committed },
            _ => committed,
        }
    }

    pub(crate) fn share_state(
        &self,
        at: Offset,
        partition: TopicPartition,
        mut state: PartitionState,
    ) -> PartitionState {
        if let Some(end) = self.position_max(at, partition) {
            state.start = state.start.min(end);
            state.runs.remove(end..ALL_OFFSETS.end);
        }
        state
    }

    fn position_max(&self, at: Offset, partition: TopicPartition) -> Option<Offset> {
        self.0.as_ref().and_then(|(image, log)| image.position_max((*log, at), partition))
    }
}
