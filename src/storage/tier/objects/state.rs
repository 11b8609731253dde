//! The producers of a partition at its tiered end. A replica that begins there takes them over.

use super::frame;
use super::name::ObjectKind;
use crate::error::FormatError;
use bytes::Bytes;
use highwater_ids::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndState {
    pub end: Offset,
    /// The transactions whose markers lie above `end`.
    pub open: Vec<OpenTransaction>,
    /// A producer snapshot, in the format of a log's `.snapshot` files.
    pub producers: Vec<u8>,
}

/// Only records below the last stable offset are uploaded, so the outcome of each transaction is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenTransaction {
    pub producer: ProducerId,
    pub first_offset: Offset,
    pub is_aborted: bool,
}

impl EndState {
    pub fn encode(&self) -> Bytes {
        frame::encode(ObjectKind::State, self)
    }

    pub fn decode(bytes: &[u8]) -> Result<EndState, FormatError> {
        frame::decode(ObjectKind::State, bytes)
    }
}
