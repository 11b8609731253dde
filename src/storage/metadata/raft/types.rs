//! The types that openraft works with, and the bounds of its messages.

use crate::command::{Answer, Command};
pub use crate::encoding::{CodecError, decode, digest, encode, encoded_size};
use highwater_ids::{BrokerId, DirectoryId};
pub(crate) use openraft::async_runtime::WatchReceiver;
use openraft::type_config::alias;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fmt;

/// A Raft identity. A node whose folder was wiped is a different node (KIP-853).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RaftNodeId {
    pub node: BrokerId,
    pub directory: DirectoryId,
}

impl fmt::Display for RaftNodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.node, self.directory)
    }
}

/// The address of a member of the group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaftNode {
    /// "host:port" of its cluster port; the name is looked up at each connection.
    pub(crate) address: String,
}

openraft::declare_raft_types!(
    /// The metadata Raft group.
    pub RaftTypes:
        D = Command,
        R = Answer,
        NodeId = RaftNodeId,
        Node = RaftNode,
);

pub type LeaderId = alias::LeaderIdOf<RaftTypes>;
pub type Entry = alias::EntryOf<RaftTypes>;
pub type LogId = alias::LogIdOf<RaftTypes>;
pub type Vote = alias::VoteOf<RaftTypes>;
pub(crate) type Membership = alias::StoredMembershipOf<RaftTypes>;
pub(crate) type RaftMetrics = openraft::RaftMetrics<RaftTypes>;
pub(crate) type SnapshotMeta = alias::SnapshotMetaOf<RaftTypes>;
pub(crate) type AppendResult = openraft::raft::AppendResult<RaftTypes>;
pub(crate) type Fatal = openraft::errors::Fatal<RaftTypes>;

/// openraft's log lines show this text. A command can hold secrets, so it has none of its content.
impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("command")
    }
}

/// Bound of one encoded command. `controller/plan.rs` splits larger changes.
pub const COMMAND_BYTES_MAX: usize = 256 << 10;
/// Bound of one entry of the Raft log: a command or a membership.
pub(crate) const ENTRY_BYTES_MAX: usize = COMMAND_BYTES_MAX + (64 << 10);
/// Bound of one AppendEntries, unless a single entry is larger.
pub(crate) const APPEND_BYTES_MAX: usize = 1 << 20;
/// Bound of one message between nodes, on both sides; larger than any of the above, and than a piece of a snapshot.
pub const MESSAGE_BYTES_MAX: usize = 4 << 20;
/// The most bytes that the gRPC message adds to its payload.
pub(super) const FRAME_BYTES: usize = 1 << 10;
/// Bound of a whole snapshot.
pub const SNAPSHOT_BYTES_MAX: usize = 1 << 30;

/// A message between nodes (an intent, its answer, a registration …) as bytes to carry in a gRPC field.
pub fn encode_message<T: Serialize + ?Sized>(value: &T) -> Result<Vec<u8>, CodecError> {
    encode(value, MESSAGE_BYTES_MAX)
}

/// The reverse of [`encode_message`].
pub fn decode_message<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CodecError> {
    decode(bytes, MESSAGE_BYTES_MAX)
}

/// For tests, among them the suite of openraft, which numbers its nodes.
impl From<u64> for RaftNodeId {
    fn from(n: u64) -> RaftNodeId {
        let node = BrokerId(i32::try_from(n).unwrap_or(i32::MAX));
        RaftNodeId { node, directory: DirectoryId(uuid::Uuid::from_u128(u128::from(n))) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::encoding::VERSION;
    use crate::image::Image;

    #[test]
    fn every_refusal_is_typed() {
        let bytes = encode_message(&Command::UnregisterBroker { broker: BrokerId(3) }).unwrap();
        assert_eq!(bytes[0], VERSION);
        assert_eq!(bytes.len() as u64, encoded_size(&Command::UnregisterBroker { broker: BrokerId(3) }).unwrap());
        assert_eq!(decode_message::<Command>(&bytes), Ok(Command::UnregisterBroker { broker: BrokerId(3) }));
        assert_eq!(decode_message::<Command>(&[]), Err(CodecError::Empty));
        assert_eq!(decode_message::<Command>(&[9, 1]), Err(CodecError::UnknownVersion(9)));
        assert!(matches!(decode::<Command>(&bytes, 2), Err(CodecError::TooLarge { bound: 2, .. })));
        assert!(matches!(encode("a long text", 4), Err(CodecError::TooLarge { bound: 4, .. })));
        let mut longer = bytes;
        longer.push(0);
        assert!(matches!(decode_message::<Command>(&longer), Err(CodecError::Malformed(_))));
    }

    #[test]
    fn a_claimed_length_reserves_nothing() {
        // Every collection of these claims 2⁶⁰ elements (a varint of eight bytes) and then ends.
        let claim = |at: usize| {
            let mut bytes = vec![VERSION];
            bytes.extend(std::iter::repeat_n(0, at));
            bytes.push(253);
            bytes.extend((1u64 << 60).to_le_bytes());
            bytes
        };
        for at in 0..40 {
            let _ = decode_message::<Image>(&claim(at));
            let _ = decode_message::<Command>(&claim(at));
            let _ = decode_message::<Entry>(&claim(at));
        }
    }
}
