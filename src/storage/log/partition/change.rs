//! The changes of a log's batches that the simulator observes.

use bytes::Bytes;

pub enum LogChange {
    /// These batches were added at the end.
    Appended(Bytes),
    /// The log was cut or emptied, or its batches got other leader epochs.
    Rewritten,
    /// Compacted segments have replaced others, or older records were put in front.
    Swapped,
}
