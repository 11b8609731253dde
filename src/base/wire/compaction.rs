//! The facts about compaction that brokers tell each other in their fetches, in two tagged fields of our own.
//!
//! Replicas compact for themselves. These facts keep them from losing a deletion. A tombstone may go only once every
//! replica has removed the values that it deletes. A replica that misses such a tombstone copies the log anew.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use highwater_ids::Offset;
use kafka_protocol::messages::fetch_request::FetchPartition;
use kafka_protocol::messages::fetch_response::PartitionData;

/// The tags lie far above any tag in Kafka's schemas.
const FOLLOWER_TAG: i32 = 10_003;
const LEADER_TAG: i32 = 10_002;

/// A follower's report on its own log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FollowerCompaction {
    /// The follower has compacted its log up to this offset.
    pub clean_end: Offset,
    /// No replica had removed a tombstone below this offset before it took effect in the follower's log.
    pub deletions_end: Offset,
}

/// The leader's answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaderCompaction {
    /// Below this offset the leader's log may have gaps.
    pub gaps_end: Offset,
    /// The same as in [`FollowerCompaction`], for the leader's log.
    pub deletions_end: Offset,
    /// Tombstones below this offset may be gone from the leader's log.
    pub removed_tombstones_end: Offset,
    /// Below this offset all replicas are compacted, so tombstones there are no longer needed.
    pub tombstones_needed_from: Offset,
    /// The follower's log may hold deleted values, and the leader no longer has their tombstones. The follower must
    /// copy the whole log again.
    pub must_restart: bool,
    /// The leader's producer state holds no batch below this offset, so a follower that copies such batches need not
    /// remember their producers. Release 0.5 neither sends nor reads this.
    pub producers_start: Offset,
}

impl FollowerCompaction {
    /// Adds the report to a partition's part of a Fetch request. A log that was never compacted reports nothing.
    pub fn add_to(self, partition: &mut FetchPartition) {
        if self != FollowerCompaction::default() {
            let mut bytes = BytesMut::with_capacity(16);
            bytes.put_i64(self.clean_end.0);
            bytes.put_i64(self.deletions_end.0);
            partition.unknown_tagged_fields.insert(FOLLOWER_TAG, bytes.freeze());
        }
    }

    /// Returns the report in a partition's part of a Fetch request.
    pub fn of(partition: &FetchPartition) -> FollowerCompaction {
        let read = |mut bytes: &[u8]| {
            Some(FollowerCompaction { clean_end: take_offset(&mut bytes)?, deletions_end: take_offset(&mut bytes)? })
        };
        partition.unknown_tagged_fields.get(&FOLLOWER_TAG).and_then(|bytes| read(bytes)).unwrap_or_default()
    }
}

impl LeaderCompaction {
    /// Adds the facts to a partition's part of a Fetch answer.
    pub fn add_to(self, data: &mut PartitionData) {
        if self != LeaderCompaction::default() {
            data.unknown_tagged_fields.insert(LEADER_TAG, self.encode());
        }
    }

    /// Returns the facts in a partition's part of a Fetch answer.
    pub fn of(data: &PartitionData) -> LeaderCompaction {
        let read = |mut bytes: &[u8]| {
            Some(LeaderCompaction {
                gaps_end: take_offset(&mut bytes)?,
                deletions_end: take_offset(&mut bytes)?,
                removed_tombstones_end: take_offset(&mut bytes)?,
                tombstones_needed_from: take_offset(&mut bytes)?,
                must_restart: bytes.try_get_u8().ok() == Some(1),
                producers_start: take_offset(&mut bytes).unwrap_or_default(),
            })
        };
        data.unknown_tagged_fields.get(&LEADER_TAG).and_then(|bytes| read(bytes)).unwrap_or_default()
    }

    fn encode(self) -> Bytes {
        let mut bytes = BytesMut::with_capacity(41);
        let LeaderCompaction { gaps_end, deletions_end, removed_tombstones_end, tombstones_needed_from, .. } = self;
        for offset in [gaps_end, deletions_end, removed_tombstones_end, tombstones_needed_from] {
            bytes.put_i64(offset.0);
        }
        bytes.put_u8(u8::from(self.must_restart));
        if self.producers_start > Offset::ZERO {
            bytes.put_i64(self.producers_start.0);
        }
        bytes.freeze()
    }
}

fn take_offset(bytes: &mut &[u8]) -> Option<Offset> {
    bytes.try_get_i64().ok().map(Offset).filter(|offset| *offset >= Offset::ZERO)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_sides_read_what_the_other_says() {
        let report = FollowerCompaction { clean_end: Offset(7), deletions_end: Offset(1 << 40) };
        let mut partition = FetchPartition::default();
        FollowerCompaction::default().add_to(&mut partition);
        assert_eq!(
            (partition.unknown_tagged_fields.len(), FollowerCompaction::of(&partition)),
            (0, Default::default())
        );
        report.add_to(&mut partition);
        assert_eq!(FollowerCompaction::of(&partition), report);
        let facts = LeaderCompaction {
            gaps_end: Offset(1),
            deletions_end: Offset(2),
            removed_tombstones_end: Offset(4),
            tombstones_needed_from: Offset(3),
            must_restart: true,
            producers_start: Offset(5),
        };
        let mut data = PartitionData::default();
        facts.add_to(&mut data);
        assert_eq!(LeaderCompaction::of(&data), facts);
        data.unknown_tagged_fields.insert(LEADER_TAG, Bytes::from_static(&[255; 33]));
        assert_eq!(LeaderCompaction::of(&data), LeaderCompaction::default(), "negative offsets tell nothing");
    }
}
