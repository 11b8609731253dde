//! The facts that a transaction coordinator adds to each marker of WriteTxnMarkers, in tagged fields of our own.
//!
//! A coordinator sends a marker again when it gets no answer. The first copy may still arrive, after the producer has
//! begun its next transaction. These facts let the partition's leader recognise such a copy.

use bytes::{Buf, BufMut, BytesMut};
use highwater_ids::{LeaderEpoch, Offset};
use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};

/// The tag lies far above any tag in Kafka's schemas.
const TAG: i32 = 10_010;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MarkerFacts {
    /// The marker's epoch is higher than that of the records that it ends (KIP-890, KIP-1228).
    pub is_epoch_raised: bool,
    /// The offset of the decision in `__transaction_state`. It rises with each transaction of a producer.
    pub decision: Offset,
}

impl MarkerFacts {
    pub fn add_to(self, marker: &mut WritableTxnMarker) {
        let mut bytes = BytesMut::with_capacity(9);
        bytes.put_u8(u8::from(self.is_epoch_raised));
        bytes.put_i64(self.decision.0);
        marker.unknown_tagged_fields.insert(TAG, bytes.freeze());
    }

    /// Returns the facts of a marker; `None` if no coordinator sent it.
    pub fn of(marker: &WritableTxnMarker) -> Option<MarkerFacts> {
        let mut bytes: &[u8] = marker.unknown_tagged_fields.get(&TAG)?;
        Some(MarkerFacts {
            is_epoch_raised: bytes.try_get_u8().ok()? != 0,
            decision: Offset(bytes.try_get_i64().ok()?),
        })
    }
}

/// Binds a marker to one leader epoch for each partition of `topic`. A broker that has lost and regained a partition
/// does not know the decisions that other leaders wrote meanwhile, so it must refuse a copy from before.
pub fn set_leader_epochs(topic: &mut WritableTxnMarkerTopic, epochs: &[LeaderEpoch]) {
    topic.unknown_tagged_fields.insert(TAG, epochs.iter().flat_map(|epoch| epoch.0.to_be_bytes()).collect());
}

/// Returns the leader epoch for the partition at this place in `topic`; −1 if no coordinator sent the marker.
pub fn leader_epoch(topic: &WritableTxnMarkerTopic, place: usize) -> LeaderEpoch {
    let bytes = topic.unknown_tagged_fields.get(&TAG).and_then(|bytes| bytes.as_chunks::<4>().0.get(place));
    bytes.map_or(LeaderEpoch::NONE, |bytes| LeaderEpoch(i32::from_be_bytes(*bytes)))
}
