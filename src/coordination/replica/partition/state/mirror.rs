//! The rules of a partition that is or was the mirror of another cluster's (docs/internals/mirroring.md).

use crate::error::MirrorRefusal;
use highwater_ids::*;
use highwater_log::partition::log::PartitionLog;
use highwater_metadata::image::Image;
use highwater_metadata::image::mirrors::{EPOCH_DISTANCE, MirrorState, Reversal};
use highwater_records::validate::ValidBatches;

/// The image's facts about a mirror partition. All but `is_in_cutover` change only with the leader epoch.
#[derive(Clone, Debug)]
pub(crate) struct MirrorRules {
    is_writable: bool,
    is_in_cutover: bool,
    epoch_floor: LeaderEpoch,
    /// The leader epoch and the end of the seal. Set once the partition takes writes.
    mirrored_end: Option<(LeaderEpoch, Offset)>,
    retired_producer_ids_end: i64,
    reversal: Option<Reversal>,
    /// The bucket has this cluster's own records behind the common end. The disk may have none of them.
    has_tiered_tail: bool,
}

impl MirrorRules {
    /// Returns `None` for an ordinary partition.
    pub(crate) fn of(image: &Image, id: TopicPartition) -> Option<Box<MirrorRules>> {
        let (topic, partition) = (image.mirrors.topics.get(&id.topic)?, image.mirrors.partition(id)?);
        let mut rules = MirrorRules {
            is_writable: partition.is_writable,
            is_in_cutover: false,
            epoch_floor: topic.epoch_floor,
            mirrored_end: partition.is_writable.then(|| {
                partition.seal.map_or((LeaderEpoch::NONE, Offset::ZERO), |seal| (seal.leader_epoch, seal.end))
            }),
            retired_producer_ids_end: image.mirrors.retired_producer_ids_end,
            reversal: partition.reversal,
            has_tiered_tail: image.tiered_tail(id).is_some_and(|entry| entry.has_records()),
        };
        rules.follow_state(image, id.topic);
        Some(Box::new(rules))
    }

    pub(crate) fn follow_state(&mut self, image: &Image, topic: TopicId) {
        self.is_in_cutover = image.mirrors.topics.get(&topic).is_some_and(|topic| {
            matches!(topic.state, MirrorState::Promoting | MirrorState::FailingOver | MirrorState::Promoted { .. })
        });
    }

    pub(crate) fn is_read_only(&self) -> bool {
        !self.is_writable
    }

    /// Decides whether a client or a coordinator may append these batches.
    pub(crate) fn admit(&self, records: &ValidBatches) -> Result<(), MirrorRefusal> {
        if !self.is_writable {
            return Err(if self.is_in_cutover { MirrorRefusal::BeingPromoted } else { MirrorRefusal::ReadOnly });
        }
        let retired = 0..self.retired_producer_ids_end;
        match records.headers().find(|header| retired.contains(&header.producer_id.0) && !header.is_control()) {
            Some(header) => Err(MirrorRefusal::RetiredProducerId(header.producer_id)),
            None => Ok(()),
        }
    }

    /// Returns the end of a leader epoch that a consumer brought from the source; `None` for one of this log's own.
    ///
    /// The log would name its start for such an epoch, and the consumer would read everything again. Before the
    /// cut-over the epoch has no known end, because the source may be further than this leader has ever seen. A consumer
    /// that is ahead then waits, and asks again in the leader epoch that the cut-over begins.
    pub(crate) fn end_of_source_epoch(&self, log: &PartitionLog, epoch: LeaderEpoch) -> Option<Offset> {
        let is_own = || log.end_of_epoch(epoch).is_some_and(|(_, end)| log.epoch_at(Offset(end.0 - 1)) == Some(epoch));
        let is_of_source = epoch.0 >= 0 && epoch < self.epoch_floor && !is_own();
        is_of_source.then(|| self.mirrored_end(log).unwrap_or(Offset(i64::MAX)))
    }

    /// Returns the common end of a finished reversal, if `epoch` is from before the other cluster took over.
    ///
    /// The log cannot tell, because a cut may take all records of an epoch. But the source's epochs lie about one
    /// distance below the reversal's, and this cluster's earlier ones at least half a distance below those.
    pub(crate) fn common_end_after(&self, log: &PartitionLog, epoch: LeaderEpoch) -> Option<Offset> {
        let reversal = self.reversal.filter(|_| self.uncopied_tail(log).is_none())?;
        let source_epoch = reversal.epoch.min(self.epoch_floor).0 - EPOCH_DISTANCE;
        (epoch.0 <= source_epoch - EPOCH_DISTANCE / 2).then_some(reversal.common_end)
    }

    /// Returns the end of the mirrored records that the log still has. After a fork, its own records begin below the seal.
    fn mirrored_end(&self, log: &PartitionLog) -> Option<Offset> {
        let (epoch, sealed) = self.mirrored_end?;
        Some(log.end_of_epoch(epoch).map_or(sealed, |(_, end)| end.min(sealed)))
    }

    /// Returns the end of the records from before the cut-over. It lies above the seal if an unclean election or a
    /// recovery has chosen a replica that had copied further.
    pub(crate) fn end_before_cutover(&self, log: &PartitionLog) -> Option<Offset> {
        let (sealed_epoch, _) = self.mirrored_end?;
        // An epoch that retention has removed seems to end at the log start.
        let has_record = |end: &Offset| log.epoch_at(Offset(end.0 - 1)).is_some_and(|last| last <= sealed_epoch);
        log.end_of_epoch(sealed_epoch).map(|(_, end)| end).filter(has_record).or_else(|| self.mirrored_end(log))
    }

    /// Returns the reversal, if the log still ends with records that this cluster took behind the common end.
    pub(crate) fn uncopied_tail(&self, log: &PartitionLog) -> Option<Reversal> {
        let end = log.log_end();
        let is_own = |reversal: &Reversal| log.epoch_at(Offset(end.0 - 1)).is_some_and(|last| last < reversal.epoch);
        self.reversal.filter(|reversal| end > reversal.common_end && (self.has_tiered_tail || is_own(reversal)))
    }

    /// Returns where a former source that leads in `epoch` cuts off its own records, if the operator has allowed it.
    pub(crate) fn cut_before_leading(&self, log: &PartitionLog, epoch: LeaderEpoch) -> Option<Offset> {
        let end = log.log_end();
        // Retention may have left nothing of the tail but its offsets, which the other cluster has given out again.
        let has_expired = |it: &Reversal| it.epoch == epoch && log.log_start() == end && end > it.common_end;
        let allowed = self.uncopied_tail(log).filter(|reversal| reversal.cuts_tail);
        allowed.or(self.reversal.filter(has_expired)).filter(|_| !self.has_tiered_tail).map(|it| it.common_end)
    }
}
