//! The error of this crate: bytes that are no good record batch.

use highwater_ids::Offset;

/// The reasons for which a batch or its records cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    #[error("{0} bytes are too short for a record batch")]
    TooShort(usize),
    #[error("the batch's length {length} does not fit the {available} bytes there")]
    BadLength { length: i32, available: usize },
    #[error("magic {0} is not supported; only record batches of magic 2 are")]
    UnsupportedMagic(i8),
    #[error("the CRC is {computed:#010x}, the header says {stored:#010x}")]
    BadCrc { stored: u32, computed: u32 },
    #[error("a client may not send control batches")]
    ControlBatch,
    #[error("the record count {count} does not match the last offset delta {last_offset_delta}")]
    BadCount { count: i32, last_offset_delta: i32 },
    #[error("compression {0} is unknown")]
    UnknownCompression(u8),
    #[error("the records decompress to more than {0} bytes")]
    TooLarge(usize),
    /// A node with more memory has accepted this record.
    #[error(
        "the record at offset {offset} has {bytes} bytes once decompressed; give this node at least {} MiB of memory",
        .node_bytes.div_ceil(1 << 20)
    )]
    TooLargeForNode { offset: Offset, bytes: usize, node_bytes: usize },
    #[error("{0}")]
    Malformed(String),
    #[error("there is no record batch")]
    Empty,
}
