//! Tells whether an offset of a former source names the same record in its promoted copy.

use super::mirrors::EPOCH_DISTANCE;
use super::root::Image;
use crate::history::Position;
use highwater_ids::{LeaderEpoch, Offset, TopicId, TopicPartition};

/// The records that a partition still has from its source.
#[derive(Clone, Copy, Debug)]
pub struct MirroredRecords {
    pub source: TopicId,
    /// A leader epoch in which the source had them.
    pub epoch: LeaderEpoch,
    /// The seal, lowered by later forks.
    pub end: Offset,
}

impl MirroredRecords {
    /// Whether they include the record that `topic` had at `offset` in `epoch`. Returns `None` for another topic, and for
    /// the time before the source was itself a mirror, because nobody remembers where that reversal cut it.
    pub fn include(&self, topic: TopicId, epoch: LeaderEpoch, offset: Offset) -> Option<bool> {
        (topic == self.source && epoch.0 > self.epoch.0.saturating_sub(EPOCH_DISTANCE / 2)).then_some(offset < self.end)
    }
}

impl Image {
    /// Returns `None` if the partition was never a mirror, and while a fork is open.
    pub fn mirrored_records(&self, id: TopicPartition) -> Option<MirroredRecords> {
        let topic = self.mirrors.topics.get(&id.topic)?;
        let source = topic.source_topic_id;
        let Some(seal) = self.mirrors.partition(id)?.seal else {
            return Some(MirroredRecords { source, epoch: LeaderEpoch::NONE, end: Offset::ZERO });
        };
        let end = self.intact_end(Position { partition: id, epoch: seal.leader_epoch, offset: seal.end })?;
        Some(MirroredRecords { source, epoch: seal.source_epoch.max(topic.first_source_epoch()), end })
    }
}
