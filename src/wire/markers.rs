//! The facts that a transaction coordinator adds to each marker of WriteTxnMarkers, in a tagged field of our own.
//!
//! A coordinator sends a marker again when it gets no answer. The first copy may still arrive, after the producer has
//! begun its next transaction. These facts let the partition's leader recognise such a copy.

use crate::ids::Offset;
use bytes::{Buf, BufMut, BytesMut};
use kafka_protocol::messages::write_txn_markers_request::WritableTxnMarker;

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
