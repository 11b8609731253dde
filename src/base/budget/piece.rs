//! The things that must be in memory whole, and the largest size that the node affords for each.

use super::node;

/// A piece may exceed its pool, so its bound follows from the limit of the whole node.
#[derive(Clone, Copy, Debug)]
pub enum Piece {
    /// A batch as it is stored. Each fetcher and each reading thread may hold one beyond its share.
    StoredBatch,
    /// A request, a response, or a producer's decompressed batch. Each is in memory a few times over.
    Message,
    /// One record of a stored batch, decompressed.
    OpenedRecord,
    /// The tree of a key or value that is filtered.
    FilteredValue,
    /// The tree of a key or value that is read with its schema.
    DecodedValue,
    /// A record that is sent as JSON. That can take six times its size, and is copied while it is built.
    RecordAsJson,
    /// The parsing of a client's schema. Each thread and the cache may hold two.
    NewSchema,
    /// The parsing of any schema. Only one that was copied, or that a larger node accepted, comes near.
    StoredSchema,
    /// The texts of another registry's versions.
    RemoteSchemas,
}

impl Piece {
    pub fn bytes_max(self) -> usize {
        node::limit().bytes / self.per_node()
    }

    /// Returns the limit that a node needs for a piece of this size.
    pub fn node_bytes_for(self, bytes: usize) -> usize {
        bytes.saturating_mul(self.per_node())
    }

    fn per_node(self) -> usize {
        match self {
            Piece::StoredSchema => 4,
            Piece::DecodedValue => 6,
            Piece::OpenedRecord | Piece::RemoteSchemas => 8,
            Piece::Message | Piece::FilteredValue | Piece::NewSchema => 16,
            Piece::StoredBatch => 50,
            Piece::RecordAsJson => 128,
        }
    }
}
