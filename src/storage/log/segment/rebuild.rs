//! Rebuilds a header or a marker in which several bits are wrong.
//!
//! The neighbours give the fields before the CRC, and each count of records gives the other. A marker is so small that
//! all values of each byte can be tried. The stored CRC must confirm the result.

use super::batch_check::{BLOCK_BYTES, CRC_COVERS_FROM, FileWindow, Place};
use super::flipped_bit::epochs_behind;
use super::scan::next_good_batch;
use highwater_ids::LeaderEpoch;
use highwater_records::batch::{BatchHeader, HEADER_BYTES, LENGTH_OVERHEAD, PREFIX_BYTES, compute_crc};
use highwater_records::control::marker_in;
use std::io;

/// The size of the batch that ends a transaction.
pub(crate) const MARKER_BYTES: usize = HEADER_BYTES + 17;

/// Returns the right bytes for the start of the bad batch at `position`. `epoch` is that of the batch before it.
pub(super) fn find(
    window: &mut FileWindow<'_>,
    position: u64,
    place: Place,
    epoch: LeaderEpoch,
) -> io::Result<Option<Vec<u8>>> {
    match marker(window.get(position, MARKER_BYTES)?) {
        // Behind a gap of compaction, the first offset is unknown.
        None if place.next >= place.gaps_end => header(window, position, place, epoch),
        found => Ok(found),
    }
}

fn marker(found: &[u8]) -> Option<Vec<u8>> {
    let found = <[u8; MARKER_BYTES]>::try_from(found).ok()?;
    let crc =
        BatchHeader::parse(&found).ok().filter(|it| it.size() == MARKER_BYTES && it.crc != compute_crc(&found))?.crc;
    let changes = (CRC_COVERS_FROM as usize..MARKER_BYTES).flat_map(|at| (0..=u8::MAX).map(move |byte| (at, byte)));
    let mut tries = changes.map(|(at, byte)| {
        let mut tried = found;
        tried[at] = byte;
        tried
    });
    let right = tries.find(|tried| compute_crc(tried) == crc)?;
    marker_in(&BatchHeader::parse(&right).ok()?, &right).map(|_| right.to_vec())
}

fn header(
    window: &mut FileWindow<'_>,
    position: u64,
    place: Place,
    before: LeaderEpoch,
) -> io::Result<Option<Vec<u8>>> {
    let size = next_good_batch(window, position, place.next)?.map(|after| (after - position) as usize);
    let Some(size) = size.filter(|size| (HEADER_BYTES..=BLOCK_BYTES).contains(size)) else { return Ok(None) };
    let mut batch = window.get(position, size)?.to_vec();
    let length = (size - LENGTH_OVERHEAD) as i32;
    batch[..LENGTH_OVERHEAD].copy_from_slice(&[&place.next.0.to_be_bytes()[..], &length.to_be_bytes()].concat());
    // The magic.
    batch[PREFIX_BYTES] = 2;
    let Ok(found) = BatchHeader::parse(&batch) else { return Ok(None) };
    let tries = [
        found,
        BatchHeader { record_count: found.last_offset_delta.wrapping_add(1), ..found },
        BatchHeader { last_offset_delta: found.record_count.wrapping_sub(1), ..found },
    ];
    let confirmed = tries.into_iter().find(|tried| {
        batch[..HEADER_BYTES].copy_from_slice(&tried.encode());
        compute_crc(&batch) == found.crc
    });
    let Some(header) = confirmed else { return Ok(None) };
    let leader_epoch = match epochs_behind(window, position, &header, 2)?[..] {
        [next, ..] if next == header.leader_epoch && next >= before => next,
        // If only the next batch had another epoch, that one might be the wrong one.
        [next, second] if next == before && second == before => before,
        _ => return Ok(None),
    };
    Ok(Some(BatchHeader { leader_epoch, ..header }.encode().to_vec()))
}
