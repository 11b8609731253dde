//! Finds the one flipped bit that explains a bad batch, so that the batch can be corrected without another copy.
//!
//! The CRC locates a bit among the bytes that it covers, and two flipped bits never look like one. It also confirms a
//! corrected length. The first offset and the leader epoch follow from the neighbours.

use super::batch_check::{BLOCK_BYTES, CRC_COVERS_FROM, FileWindow, Place, check};
use highwater_ids::*;
use highwater_records::batch::{BatchHeader, HEADER_BYTES};
use std::{io, iter};

/// That of CRC-32C, with its lowest power first.
const POLYNOMIAL: u32 = 0x82F6_3B78;
/// A disk writes this many bytes at once.
const SECTOR_BYTES: u64 = 512;
/// The largest batch whose records are corrected. Wider damage passes for one bit once in 32,768 times at this size,
/// and once in 512 times at 1 MiB. No later check would find it.
const CORRECTED_BYTES_MAX: u64 = 16 * 1024;

/// The right value of one byte of a file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Correction {
    pub position: u64,
    pub byte: u8,
}

/// Returns the correction of the bad batch at `position`. `epoch` is that of the batch before it.
pub(crate) fn find(
    window: &mut FileWindow<'_>,
    position: u64,
    place: Place,
    epoch: LeaderEpoch,
) -> io::Result<Option<Correction>> {
    let Ok(bytes) = <[u8; HEADER_BYTES]>::try_from(window.get(position, HEADER_BYTES)?) else { return Ok(None) };
    let room = (window.length() - position).min(BLOCK_BYTES as u64);
    let parse = |bytes: &[u8]| BatchHeader::parse(bytes).ok().filter(|header| header.size() as u64 <= room);
    let found = parse(&bytes);
    let difference = found.map(|header| crc_difference(window, position, &header)).transpose()?;
    // These bits may make the header unreadable, so each is tried.
    for bit in 0..8 * CRC_COVERS_FROM as usize {
        let mut tried = bytes;
        tried[bit / 8] ^= 1 << (bit % 8);
        let Some(header) = parse(&tried).filter(|header| place.admits(header.base_offset)) else { continue };
        let is_right = match found {
            Some(found) if found.leader_epoch != header.leader_epoch => {
                // If only the next batch has a lower epoch, that one may be the wrong one.
                let witnesses = if found.leader_epoch < epoch { 1 } else { 2 };
                header.leader_epoch == epoch
                    && epochs_behind(window, position, &header, witnesses)? == [epoch; 2][..witnesses]
            }
            _ if bit >= i64::BITS as usize => true,
            _ => header.base_offset == place.next && !epochs_behind(window, position, &header, 1)?.is_empty(),
        };
        if is_right && crc_difference(window, position, &header)? == 0 {
            return Ok(Some(Correction { position: position + bit as u64 / 8, byte: tried[bit / 8] }));
        }
    }
    let Some((header, difference)) = found.filter(|header| place.admits(header.base_offset)).zip(difference) else {
        return Ok(None);
    };
    let Some(bit) = bit_from_end(difference, header.size() as u64 - CRC_COVERS_FROM) else { return Ok(None) };
    let size = header.size() as u64;
    let byte = size - 1 - bit as u64 / 8;
    let is_credible = byte < HEADER_BYTES as u64
        || size <= SECTOR_BYTES
        || (size <= CORRECTED_BYTES_MAX && !has_unwritten_part(window, position, position + size)?);
    if !is_credible {
        return Ok(None);
    }
    let position = position + byte;
    Ok(window.get(position, 1)?.first().map(|byte| Correction { position, byte: byte ^ (0x80 >> (bit % 8)) }))
}

/// Returns the covered bit that explains the difference between two CRCs, counted from the last one.
pub(super) fn bit_from_end(difference: u32, covered_bytes: u64) -> Option<usize> {
    // A CRC is linear, so each bit changes it by a value of its own.
    let changes = iter::successors(Some(POLYNOMIAL), |change| Some((change >> 1) ^ ((change & 1) * POLYNOMIAL)));
    changes.take(8 * covered_bytes.min(BLOCK_BYTES as u64) as usize).position(|change| change == difference)
}

fn crc_difference(window: &mut FileWindow<'_>, position: u64, header: &BatchHeader) -> io::Result<u32> {
    Ok(header.crc ^ window.crc(position + CRC_COVERS_FROM, position + header.size() as u64)?)
}

/// Returns the epochs of up to `count` good batches that follow the one at `position` without a gap.
pub(super) fn epochs_behind(
    window: &mut FileWindow<'_>,
    mut position: u64,
    first: &BatchHeader,
    count: usize,
) -> io::Result<Vec<LeaderEpoch>> {
    let (mut last, mut epochs) = (*first, Vec::new());
    while epochs.len() < count {
        position += last.size() as u64;
        let Ok(next) = check(window, position, Place::at(last.end_offset()), LeaderEpoch::NONE)? else { break };
        epochs.push(next.leader_epoch);
        last = next;
    }
    Ok(epochs)
}

/// Whether the batch ends in zeros, or has only zeros in one sector. A whole batch mostly ends in one zero.
pub(super) fn has_unwritten_part(window: &mut FileWindow<'_>, position: u64, end: u64) -> io::Result<bool> {
    let mut is_zero = |from: u64, to: u64| Ok(window.get(from, (to - from) as usize)?.iter().all(|byte| *byte == 0));
    for start in (position.next_multiple_of(SECTOR_BYTES)..end - 1).step_by(SECTOR_BYTES as usize) {
        if is_zero(start, end.min(start + SECTOR_BYTES))? {
            return Ok(true);
        }
    }
    is_zero(end - 2, end)
}
