//! Decompresses within the node's budget, on a thread that may block. The caller must hold no memory for decoding.

use super::batch::BatchHeader;
use super::compression::Compression;
use super::error::RecordError;
use super::record::Records;
use highwater_budget::{Lease, Share, pool};

/// The first guess at how far bytes expand, and the factor by which a wrong guess grows.
const EXPANSION: usize = 8;
/// The state of a decoder.
const DECODER_BYTES: usize = 256 << 10;
/// The largest block or window that clients use by default.
const WINDOW_BYTES: usize = 4 << 20;

/// Like [`Records::open`]. Keep the lease as long as the records.
pub fn open(batch: &[u8], decompressed_max: usize) -> Result<(Records<'_>, Lease), RecordError> {
    if !is_compressed(batch) {
        return Ok((Records::open(batch, decompressed_max)?, pool(Share::Decoding).charge(0)));
    }
    within_budget(batch.len(), decompressed_max, |bound| Records::open(batch, bound))
}

/// Runs `decode` with a bound whose memory is leased. Only decompressing tells the size, so it may run several times.
pub fn within_budget<T>(
    compressed_bytes: usize,
    decompressed_max: usize,
    decode: impl Fn(usize) -> Result<T, RecordError>,
) -> Result<(T, Lease), RecordError> {
    // A large pool affords a generous guess, which saves the second run.
    let mut bound = compressed_bytes.saturating_mul(EXPANSION).max(pool(Share::Decoding).limit() / 64).max(1);
    loop {
        bound = bound.min(decompressed_max);
        let memory = pool(Share::Decoding).lease_blocking(bound + DECODER_BYTES);
        match decode(bound) {
            Err(RecordError::TooLarge(_)) if bound < decompressed_max => bound = bound.saturating_mul(EXPANSION),
            decoded => return decoded.map(|decoded| (decoded, memory)),
        }
    }
}

/// Waits for the memory with which [`crate::scan::scan`] reads a batch.
pub fn for_scan(batch: &[u8]) -> Lease {
    pool(Share::Decoding).lease_blocking(scan_bytes(batch))
}

/// Estimates that memory.
pub fn scan_bytes(batch: &[u8]) -> usize {
    if is_compressed(batch) { DECODER_BYTES + batch.len().saturating_mul(EXPANSION).min(WINDOW_BYTES) } else { 0 }
}

fn is_compressed(batch: &[u8]) -> bool {
    BatchHeader::parse(batch).and_then(|header| header.compression()).is_ok_and(|codec| codec != Compression::None)
}
