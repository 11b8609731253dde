//! Finds the batches that a read may return among the bytes that it took from a segment.

use super::empty_batches::records_in;
use super::view::View;
use crate::error::ReadError;
use crate::segment::batch_check::Place;
use highwater_ids::Offset;
use highwater_records::batch::{BatchHeader, HEADER_BYTES, compute_crc};

#[derive(Clone, Copy)]
pub(super) struct WholeBatches {
    pub bytes: usize,
    /// Their records, without markers. `None` if compaction has emptied one of the batches.
    pub records: Option<u64>,
    /// The next batch, if there is one, may not be read yet.
    pub reached_upper: bool,
}

/// Returns the whole batches at the start of `bytes` that end at or below `upper`, up to the first damaged one. Fails
/// if that leaves none. The offsets are always checked, and CRCs and leader epochs if `checks_all`.
pub(super) fn find(bytes: &[u8], upper: Offset, view: &View, checks_all: bool) -> Result<WholeBatches, ReadError> {
    let mut whole = WholeBatches { bytes: 0, records: Some(0), reached_upper: false };
    let mut without_last = whole;
    let mut place = Place { gaps_end: view.gaps_end, ..Place::at(Offset::ZERO) };
    while !whole.reached_upper {
        let rest = &bytes[whole.bytes..];
        let Some(Ok(header)) = rest.get(..HEADER_BYTES).map(BatchHeader::parse) else { break };
        let base = header.base_offset;
        if whole.bytes > 0 && !place.admits(base) {
            // The batch before may be the wrong one of the two, so it is left out as well.
            return match without_last.bytes {
                0 => Err(ReadError::Damaged(format!("a batch has offset {base} where {} belongs", place.next))),
                _ => Ok(without_last),
            };
        }
        whole.reached_upper = header.end_offset() > upper;
        let Some(batch) = rest.get(..header.size()).filter(|_| !whole.reached_upper) else { break };
        match if checks_all { check(batch, &header, view) } else { Ok(()) } {
            Err(reason) if whole.bytes == 0 => return Err(ReadError::Damaged(reason)),
            Err(_) => break,
            Ok(()) => {}
        }
        (without_last, place.next) = (whole, header.end_offset());
        whole = WholeBatches {
            bytes: whole.bytes + batch.len(),
            records: whole.records.filter(|_| !header.is_empty()).map(|sum| sum + records_in(&header)),
            reached_upper: header.end_offset() == upper,
        };
    }
    Ok(whole)
}

fn check(batch: &[u8], header: &BatchHeader, view: &View) -> Result<(), String> {
    if compute_crc(batch) != header.crc {
        return Err(format!("the CRC of the batch at offset {} does not match", header.base_offset));
    }
    view.check_epoch(header)
}
