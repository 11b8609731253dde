//! Decides how a recovery gets past a damaged batch, because no other replica may have the records behind it.

use super::batch_check::{BLOCK_BYTES, FileWindow, Place, check};
use super::torn_write::may_be_torn;
use super::{flipped_bit, rebuild};
use highwater_ids::{LeaderEpoch, Offset};
use highwater_platform::disk::File;
use highwater_records::batch::BatchHeader;
use std::io;

pub(crate) enum Salvage {
    /// These bytes belong at this position of the file.
    Correct(Vec<u8>, u64),
    /// Only the records are damaged. The header tells all that the indexes, epochs and producers need.
    StepOver(BatchHeader),
    Cut,
}

/// Whether the bad batch at `position`, which should begin with the offset `next`, looks like an interrupted write.
pub(crate) fn may_be_interrupted(file: &File, position: u64, next: Offset) -> io::Result<bool> {
    may_be_torn(&mut FileWindow::new(file, file.len()?), position, next)
}

/// Decides on the batch at `position`. `epoch` is that of the batch before it. `is_synced` says that no write to the
/// file was interrupted.
pub(crate) fn decide(
    file: &File,
    position: u64,
    place: Place,
    epoch: LeaderEpoch,
    is_synced: bool,
) -> io::Result<Salvage> {
    let window = &mut FileWindow::new(file, file.len()?);
    if let Some(correction) = flipped_bit::find(window, position, place, epoch)? {
        return Ok(Salvage::Correct(vec![correction.byte], correction.position));
    }
    if let Some(bytes) = rebuild::find(window, position, place, epoch)? {
        return Ok(Salvage::Correct(bytes, position));
    }
    // The fields of the producer lie between the two counts of records, which must agree. The outcome of a transaction
    // is not in its marker's header. Nothing has looked for a flipped bit in the header of a larger batch.
    let is_intact = |header: &BatchHeader| {
        header.base_offset == place.next
            && header.leader_epoch >= epoch
            && header.has_all_records()
            && !header.is_control()
            && header.size() <= BLOCK_BYTES
    };
    let Some(header) = window.header_at(position)?.filter(is_intact) else { return Ok(Salvage::Cut) };
    let (after, end) = (position + header.size() as u64, header.end_offset());
    let is_followed = match after < window.length() {
        true => check(window, after, Place::at(end), header.leader_epoch)?.is_ok(),
        false => after == window.length() && place.segment_end == Some(end),
    };
    // A power cut may keep a later write without an earlier one. Neither was acknowledged then.
    let keeps = is_followed
        && check(window, position, place, epoch)?.is_err()
        && (is_synced || !may_be_torn(window, position, place.next)?);
    Ok(if keeps { Salvage::StepOver(header) } else { Salvage::Cut })
}
