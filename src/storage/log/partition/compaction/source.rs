//! Reads the batches of a closed segment in order, and checks each as the scrub does. A pass stops at damage.

use super::error::CompactionError;
use crate::partition::scrub::first_damage;
use crate::partition::view::View;
use crate::segment::batch_check::{BLOCK_BYTES, FileWindow, Place, check_for_repair};
use highwater_ids::*;
use highwater_records::batch::BatchHeader;
use std::ops::ControlFlow;

/// Told of the bytes that a pass has just read or written. It may sleep, so that the disk has time for others. Returns
/// false if the pass must end.
pub type Pace<'a> = &'a mut dyn FnMut(u64) -> bool;

/// Passes each batch of the segment at `index`, which is not the active one, to `visit`. It ends early if that returns
/// `Break`.
pub(crate) fn visit_batches(
    view: &View,
    index: usize,
    pace: Pace<'_>,
    mut visit: impl FnMut(&BatchHeader, &[u8], Pace<'_>) -> Result<ControlFlow<()>, CompactionError>,
) -> Result<ControlFlow<()>, CompactionError> {
    let (segment, end) = (&view.segments[index], view.segments[index + 1].base);
    let file = segment.log.open_again()?;
    let mut window = FileWindow::without_caching(&file, segment.size());
    let (mut position, mut next) = (0, segment.base);
    while position < segment.size() {
        let place = Place { next, gaps_end: view.gaps_end, segment_end: Some(end) };
        let checked = check_for_repair(&mut window, position, place)?;
        let Ok(header) = checked.and_then(|header| view.check_epoch(&header).map(|()| header)) else {
            return Err(damage_from(view, next, end));
        };
        if !pace(header.size() as u64) {
            return Err(CompactionError::Stopped);
        }
        let flow = if header.size() <= BLOCK_BYTES {
            visit(&header, window.get(position, header.size())?, pace)?
        } else {
            // The CRC has shown that the batch is as long as it says.
            visit(&header, &file.read_without_caching_at(header.size(), position)?, pace)?
        };
        if flow.is_break() {
            return Ok(flow);
        }
        position += header.size() as u64;
        next = header.end_offset();
    }
    // A file has lost its end, or the next file is missing. A rewrite would turn that loss into an ordinary gap.
    if next < end && end > view.log_start {
        return Err(damage_from(view, next, end));
    }
    Ok(ControlFlow::Continue(()))
}

/// Returns the damage that the scrub finds between these offsets.
fn damage_from(view: &View, from: Offset, end: Offset) -> CompactionError {
    match first_damage(view, from, end, end) {
        Ok(Some(damage)) => CompactionError::Damaged(damage),
        // The bytes were repaired in between.
        Ok(None) => CompactionError::Outdated,
        Err(error) => error.into(),
    }
}
