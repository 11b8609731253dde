//! A tagged field of our own in OffsetForLeaderEpoch. With it a former source learns, over the Kafka port alone, how
//! much of its topic the other cluster had copied when it took over the writes.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use highwater_ids::{LeaderEpoch, Offset, TopicId};
use kafka_protocol::messages::offset_for_leader_epoch_request::OffsetForLeaderPartition;
use kafka_protocol::messages::offset_for_leader_epoch_response::EpochEndOffset;
use uuid::Uuid;

/// The tag lies far above any tag in Kafka's schemas.
const TAG: i32 = 10_020;

/// The source of a partition that is or was a mirror.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MirrorOrigin {
    pub source_topic_id: TopicId,
    /// The end of the mirrored records; `None` until the partition takes writes.
    pub mirrored_end: Option<Offset>,
    /// The end of those that no fork has replaced since, with a leader epoch in which the source had them. `None` while
    /// a fork is open.
    pub intact_end: Option<(LeaderEpoch, Offset)>,
    /// Release 0.5 does not tell this.
    pub is_failed_over: bool,
    /// The sources and intact ends from before the last reversal, the newest first.
    pub earlier: Vec<(TopicId, LeaderEpoch, Offset)>,
}

impl MirrorOrigin {
    pub fn ask(partition: &mut OffsetForLeaderPartition) {
        partition.unknown_tagged_fields.insert(TAG, Bytes::from_static(&[1]));
    }

    pub fn is_asked(partition: &OffsetForLeaderPartition) -> bool {
        partition.unknown_tagged_fields.contains_key(&TAG)
    }

    pub fn add_to(self, partition: &mut EpochEndOffset) {
        let mut bytes = BytesMut::new();
        bytes.put_slice(self.source_topic_id.0.as_bytes());
        bytes.put_i64(self.mirrored_end.map_or(-1, |end| end.0));
        let (epoch, end) = self.intact_end.unwrap_or((LeaderEpoch::NONE, Offset(-1)));
        bytes.put_i32(epoch.0);
        bytes.put_i64(end.0);
        bytes.put_u8(self.is_failed_over.into());
        for (source, epoch, end) in self.earlier {
            bytes.put_slice(source.0.as_bytes());
            bytes.put_i32(epoch.0);
            bytes.put_i64(end.0);
        }
        partition.unknown_tagged_fields.insert(TAG, bytes.freeze());
    }

    pub fn of(partition: &EpochEndOffset) -> Option<MirrorOrigin> {
        let (id, rest) = partition.unknown_tagged_fields.get(&TAG)?.split_first_chunk::<16>()?;
        let offset = |bytes: &[u8; 8]| Some(Offset(i64::from_be_bytes(*bytes))).filter(|offset| offset.0 >= 0);
        let (end, rest) = rest.split_first_chunk::<8>()?;
        let mirrored_end = offset(end);
        let intact_end = match rest.split_first_chunk::<4>() {
            Some((epoch, end)) => offset(end.first_chunk()?).map(|end| (LeaderEpoch(i32::from_be_bytes(*epoch)), end)),
            // Release 0.5 sends no more, so every fork of the source counts.
            None => mirrored_end.map(|end| (LeaderEpoch::NONE, end)),
        };
        let is_failed_over = rest.get(12) == Some(&1);
        let copy = |mut row: &[u8]| {
            (TopicId(Uuid::from_u128(row.get_u128())), LeaderEpoch(row.get_i32()), Offset(row.get_i64()))
        };
        let earlier = rest.get(13..).unwrap_or_default().as_chunks::<28>().0.iter().map(|row| copy(row)).collect();
        Some(MirrorOrigin {
            source_topic_id: TopicId(Uuid::from_bytes(*id)),
            mirrored_end,
            intact_end,
            is_failed_over,
            earlier,
        })
    }
}
