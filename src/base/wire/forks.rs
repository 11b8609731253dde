//! A tagged field of our own in OffsetForLeaderEpoch. With it a link learns where its source has lost records, even after
//! the source has deleted the records that would show it.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use highwater_ids::{LeaderEpoch, Offset};
use kafka_protocol::messages::offset_for_leader_epoch_request::OffsetForLeaderPartition;
use kafka_protocol::messages::offset_for_leader_epoch_response::EpochEndOffset;

const TAG: i32 = 10_025;
const ROW_BYTES: usize = 12;

/// The leader epoch of a fork, and its offset unless it is still open.
pub type ForkRow = (LeaderEpoch, Option<Offset>);

pub fn ask(partition: &mut OffsetForLeaderPartition) {
    partition.unknown_tagged_fields.insert(TAG, Bytes::from_static(&[1]));
}

pub fn are_asked(partition: &OffsetForLeaderPartition) -> bool {
    partition.unknown_tagged_fields.contains_key(&TAG)
}

pub fn add_to(partition: &mut EpochEndOffset, forks: impl Iterator<Item = ForkRow>) {
    let mut bytes = BytesMut::new();
    for (epoch, offset) in forks {
        bytes.put_i32(epoch.0);
        bytes.put_i64(offset.map_or(-1, |offset| offset.0));
    }
    partition.unknown_tagged_fields.insert(TAG, bytes.freeze());
}

/// A source of release 0.5 names none.
pub fn of(partition: &EpochEndOffset) -> Vec<ForkRow> {
    let bytes = partition.unknown_tagged_fields.get(&TAG).map_or(&[][..], |bytes| bytes);
    let row = |mut row: &[u8]| (LeaderEpoch(row.get_i32()), Some(Offset(row.get_i64())).filter(|at| at.0 >= 0));
    bytes.as_chunks::<ROW_BYTES>().0.iter().map(|bytes| row(bytes)).collect()
}
