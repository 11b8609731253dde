//! Tells whether an offset of a former source names the same record in its promoted copy.

use super::mirrors::EPOCH_DISTANCE;
use super::root::Image;
use crate::history::Position;
use crate::levels::Feature;
use crate::share_state::{key_of, partition_of};
use highwater_ids::{LeaderEpoch, Offset, TopicId, TopicPartition};
use highwater_proto::metadata::EarlierCopy;

/// The most earlier copies that a partition remembers.
const EARLIER_COPIES_MAX: usize = 8;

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
    /// the time before the source was itself a mirror. An earlier copy tells about that time.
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

    /// Returns the records from the times before the last reversal, the newest first.
    pub fn earlier_mirrored_records(&self, id: TopicPartition) -> Vec<MirroredRecords> {
        let records = |copy: &EarlierCopy| {
            let sealed = Position { partition: id, epoch: LeaderEpoch(copy.leader_epoch), offset: Offset(copy.end) };
            let (source, epoch) = (partition_of(&copy.source)?.topic, LeaderEpoch(copy.source_epoch));
            Some(MirroredRecords { source, epoch, end: self.intact_end(sealed)? })
        };
        self.history.earlier_copies.get(&id).into_iter().flatten().map_while(records).collect()
    }

    /// Keeps the seal that a reversal is about to replace.
    pub(super) fn remember_seal(&mut self, id: TopicPartition) {
        let seal = self.mirrors.partition(id).and_then(|partition| partition.seal);
        let Some((topic, seal)) = self.mirrors.topics.get(&id.topic).zip(seal) else { return };
        let (source, epoch) = (topic.source_topic_id, seal.source_epoch.max(topic.first_source_epoch()));
        self.remember(id, seal.leader_epoch, MirroredRecords { source, epoch, end: seal.end });
    }

    /// Notes that a partition is copied again from `leader_epoch` on. The records below the common end get new epochs,
    /// but they are those that it has had since its last fork.
    pub(super) fn remember_common_records(&mut self, id: TopicPartition, leader_epoch: LeaderEpoch) {
        let Some(reversal) = self.mirrors.partition(id).and_then(|partition| partition.reversal) else { return };
        let last_fork = self.forks(id).into_iter().rfind(|fork| fork.offset < Some(reversal.common_end));
        // `include` reaches half of the distance back.
        let epoch = LeaderEpoch(last_fork.map_or(0, |fork| fork.epoch.0).saturating_add(EPOCH_DISTANCE / 2 - 1));
        self.remember(id, leader_epoch, MirroredRecords { source: id.topic, epoch, end: reversal.common_end });
    }

    fn remember(&mut self, id: TopicPartition, leader_epoch: LeaderEpoch, records: MirroredRecords) {
        if self.allows(Feature::MirrorRejoin) {
            let copy = EarlierCopy {
                partition: Some(key_of(id)),
                source: Some(key_of(TopicPartition::new(records.source, id.partition))),
                source_epoch: records.epoch.0,
                leader_epoch: leader_epoch.0,
                end: records.end.0,
            };
            let copies = self.history.earlier_copies.entry(id).or_default();
            copies.truncate(EARLIER_COPIES_MAX - 1);
            copies.reserve_exact(1);
            copies.insert(0, copy);
        }
    }
}
