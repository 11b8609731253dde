//! Decompresses within the node's budget, on a thread that may block. The caller must hold no memory for decoding.

use super::batch::BatchHeader;
use super::compression::Compression;
use super::decoder;
use super::error::RecordError;
use highwater_budget::{Lease, Share, pool};

/// The first guess at how far bytes expand, and the factor by which a wrong guess grows.
const EXPANSION: usize = 8;
/// The state of a decoder.
const DECODER_BYTES: usize = 256 << 10;
/// The largest block or window that clients use by default.
const WINDOW_BYTES: usize = 4 << 20;
/// A record is in memory twice, because most readers copy it.
const RECORD_COPIES: usize = 2;
/// The first lease covers a record of this size.
pub(super) const USUAL_RECORD_BYTES: usize = 64 << 10;

/// The way in which decompressed bytes count against the node's budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Memory {
    /// The thread waits for its lease. It must hold no other memory for decoding.
    Awaited,
    /// The lease is taken at once, for a caller that has waited for its turn already.
    Charged,
    /// No lease is taken, and a record may have any size. This is for commands, and for a caller whose lease covers it.
    Uncounted,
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

/// Waits for the memory of a batch's decoder.
pub fn for_scan(batch: &[u8]) -> Lease {
    pool(Share::Decoding).lease_blocking(scan_bytes(batch))
}

/// Estimates that memory.
pub fn scan_bytes(batch: &[u8]) -> usize {
    let Ok(header) = BatchHeader::parse(batch) else { return 0 };
    match header.compression() {
        Ok(Compression::None) | Err(_) => 0,
        Ok(codec) => {
            let stated = header.body_of(batch).map_or(0, |body| decoder::stated_window_bytes(codec, body));
            DECODER_BYTES + batch.len().saturating_mul(EXPANSION).min(WINDOW_BYTES).max(stated)
        }
    }
}

/// The memory of the decoder, and of the largest record or key so far.
pub(super) struct StreamLease {
    pub lease: Lease,
    decoder_bytes: usize,
    memory: Memory,
}

impl StreamLease {
    pub(super) fn new(batch: &[u8], memory: Memory) -> StreamLease {
        let (lease, decoder_bytes) = (pool(Share::Decoding).charge(0), scan_bytes(batch));
        let mut new = StreamLease { lease, decoder_bytes, memory };
        new.grow(USUAL_RECORD_BYTES);
        new
    }

    pub(super) fn grow(&mut self, record_bytes: usize) {
        let bytes = self.decoder_bytes + RECORD_COPIES * record_bytes;
        if bytes <= self.lease.bytes() {
            return;
        }
        if self.memory == Memory::Awaited {
            // Readers that kept their leases while they wait could wait for each other.
            self.lease.resize(0);
            self.lease = pool(Share::Decoding).lease_blocking(bytes);
        } else {
            self.lease.resize(bytes);
        }
    }
}
