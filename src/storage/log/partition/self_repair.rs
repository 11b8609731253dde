//! Repairs that need no other copy. The next flush makes each of them durable.

use super::log::PartitionLog;
use crate::damage::Damage;
use crate::error::ReadError;
use crate::segment::batch_check::{FileWindow, check_for_repair};
use crate::segment::flipped_bit;
use crate::segment::rebuild::MARKER_BYTES;
use crate::segment::scan::next_good_batch;
use bytes::Bytes;
use highwater_ids::*;
use highwater_platform::disk::direct::BLOCK_BYTES;
use highwater_records::batch::{BatchHeader, HEADER_BYTES, LENGTH_OVERHEAD, PADDED_BYTES_MAX, compute_crc};
use highwater_records::builder::{BatchBuilder, padded_batch};
use std::ops::Range;

/// The key of the control record that stands for lost records: version 0, and a type that Kafka does not use.
const BLANK_KEY: [u8; 4] = [0, 0, 0x7f, 0x7f];
/// The bytes of that record without its value and its two lengths.
const BLANK_FIELDS_BYTES: usize = 5 + BLANK_KEY.len();
/// The largest damage that is blanked, because its batch is built in memory.
const BLANK_BYTES_MAX: u64 = 2 << 20;

impl PartitionLog {
    /// Cuts off the bytes behind the last batch of a sealed segment. Returns false if `damage` is anything else.
    pub fn trim_stray_bytes(&mut self, damage: &Damage) -> Result<bool, ReadError> {
        let pair = self.segments.windows(2).find(|pair| damage.is_cut() && pair[1].base == damage.from);
        let Some(segment) = pair.map(|pair| pair[0].clone()) else { return Ok(false) };
        let last = segment.locate(damage.from + -1)?.filter(|last| last.header.end_offset() == damage.from);
        let Some(last) = last.filter(|last| last.end() < segment.size()) else { return Ok(false) };
        self.check_writable()?;
        let file = segment.log.get()?;
        self.segments.trim(&segment, last.end());
        self.published.restart_reads();
        self.integrity.note_patch(&file);
        file.set_len(last.end()).map_err(|error| self.offline_after(error))?;
        Ok(true)
    }

    /// Corrects the first damaged batch, if one flipped bit explains it. No damage is known afterwards, so the caller
    /// has the rest of the range checked again.
    pub fn correct_flipped_bit(&mut self) -> Result<bool, ReadError> {
        let Some(from) = self.damage().filter(|it| !it.is_cut() && !it.is_unreadable()).map(|it| it.from) else {
            return Ok(false);
        };
        self.check_writable()?;
        self.empty_tail()?;
        let (index, position) = self.patch_planner().place_of_damage(from)?;
        let file = self.segments[index].log.get()?;
        let mut window = FileWindow::new(&file, self.segments[index].size());
        let epoch = self.epoch_at(from).unwrap_or(LeaderEpoch::NONE);
        let found = flipped_bit::find(&mut window, position, self.segments.place_behind(from), epoch)?;
        let Some(correction) = found else { return Ok(false) };
        self.write_patch(&file, &[correction.byte], correction.position)?;
        self.end_repair();
        Ok(true)
    }

    /// Whether the damage is known to be one batch of records. Any other may hide the marker of a transaction.
    pub fn is_damage_in_records(&self) -> Result<bool, ReadError> {
        let Some(damage) = self.damage().filter(|it| !it.is_cut()) else { return Ok(false) };
        let (index, position) = self.patch_planner().place_of_damage(damage.from)?;
        let file = self.segments[index].log.get()?;
        let window = &mut FileWindow::new(&file, self.segments[index].size());
        let Some(header) = window.header_at(position)? else { return Ok(false) };
        // The bit that tells a marker may be among the wrong ones.
        let looks_like_marker = header.size() == MARKER_BYTES && header.has_producer() && header.base_sequence < 0;
        if header.is_control() || looks_like_marker || header.end_offset() != damage.to {
            return Ok(false);
        }
        let after = position + header.size() as u64;
        let next = self.segments.place_behind(damage.to);
        Ok(after == window.length() || (after < window.length() && check_for_repair(window, after, next)?.is_ok()))
    }

    /// Gives up the damaged records up to the next good batch, and returns their offsets. A batch that readers skip
    /// takes their place, so that followers can copy the log. The caller has made sure that no replica has them.
    ///
    /// This cannot replace the lost end of a file.
    pub fn blank_damage(&mut self) -> Result<Option<Range<Offset>>, ReadError> {
        let Some(damage) = self.damage().filter(|it| !it.is_cut()).cloned() else { return Ok(None) };
        self.check_writable()?;
        self.empty_tail()?;
        let (index, position) = self.patch_planner().place_of_damage(damage.from)?;
        let segment = self.segments[index].clone();
        let file = segment.log.get()?;
        let window = &mut FileWindow::new(&file, segment.size());
        // An error of the disk may have passed.
        if check_for_repair(window, position, self.segments.place_behind(damage.from))?.is_ok() {
            self.end_repair();
            return Ok(None);
        }
        let segment_end = self.segments.get(index + 1).map_or(self.log_end(), |next| next.base);
        let next = match damage.is_unreadable() {
            true if damage.to >= segment_end => None,
            true => segment.locate(damage.to)?.map(|step| step.position),
            false => next_good_batch(window, position, damage.from)?,
        };
        let after = next.unwrap_or(segment.size());
        let end = window.header_at(after)?.map_or(segment_end, |next| next.base_offset);
        // Compaction may have left a gap before the next batch.
        let offsets = damage.from..if end <= self.segments.gaps_end() { end.min(damage.to) } else { end };
        let size = after.checked_sub(position).filter(|size| *size <= BLANK_BYTES_MAX && end <= segment_end);
        let blank =
            size.zip(self.epoch_at(damage.from)).and_then(|(size, epoch)| blank(&offsets, epoch, size as usize));
        let Some(blank) = blank else { return Ok(None) };
        if !after.is_multiple_of(BLOCK_BYTES as u64) {
            // A write to a part of a bad block would take the directory offline.
            file.read_vec_at(1, after - 1)?;
        }
        self.write_patch(&file, &blank, position)?;
        self.published.restart_reads();
        self.end_repair();
        Ok(Some(offsets))
    }
}

/// Whether a batch of an internal topic stands for records that were given up.
pub fn is_blank(header: &BatchHeader) -> bool {
    (header.is_control() && !header.has_producer()) || header.is_padded()
}

/// Returns a batch of exactly `size` bytes that covers `offsets`, and has no record for consumers.
///
/// A range that is too small for a control record becomes an empty batch that is padded with zeros. Followers copy the
/// padding, but consumers never get it.
fn blank(offsets: &Range<Offset>, epoch: LeaderEpoch, size: usize) -> Option<Bytes> {
    let last_offset_delta = i32::try_from(offsets.end - offsets.start - 1).ok().filter(|delta| *delta >= 0)?;
    if size <= PADDED_BYTES_MAX {
        return padded_batch(offsets.start, last_offset_delta, epoch, size);
    }
    // Both lengths have a fixed width, because the shortest varints would leave out some sizes.
    let width: usize = if size < MARKER_BYTES { 1 } else { 4 };
    let length = |bytes: usize| -> Vec<u8> {
        (0..width).map(|at| ((2 * bytes) >> (7 * at)) as u8 | if at + 1 < width { 0x80 } else { 0 }).collect()
    };
    let value_bytes = size.checked_sub(HEADER_BYTES + BLANK_FIELDS_BYTES + 2 * width)?;
    let (record_length, value_length) = (length(size - HEADER_BYTES - width), length(value_bytes));
    let mut builder = BatchBuilder::new().base_offset(offsets.start).leader_epoch(epoch).control();
    builder.append(-1, Some(&BLANK_KEY), None, &[]);
    let header = BatchHeader::parse(&builder.build().ok()?).ok()?;
    let header = BatchHeader { batch_length: i32::try_from(size - LENGTH_OVERHEAD).ok()?, last_offset_delta, ..header };
    // No attributes, no deltas of time and offset, and the length of the key.
    let fields = [0, 0, 0, 2 * BLANK_KEY.len() as u8];
    let mut bytes = [&header.encode()[..], &record_length[..], &fields, &BLANK_KEY, &value_length[..]].concat();
    bytes.resize(size, 0);
    let header = BatchHeader { crc: compute_crc(&bytes), ..header };
    bytes[..HEADER_BYTES].copy_from_slice(&header.encode());
    Some(bytes.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_records::control::decode_batch;
    use highwater_records::record::Records;
    use highwater_records::retain::{Retained, retain};
    use highwater_records::validate::ValidBatches;

    #[test]
    fn a_blank_without_room_for_a_control_key_is_an_empty_batch() {
        for size in 68..72 {
            let bytes = blank(&(Offset(3)..Offset(5)), LeaderEpoch(1), size).unwrap();
            let header = BatchHeader::parse(&bytes).unwrap();
            assert_eq!((bytes.len(), header.end_offset()), (size, Offset(5)));
            assert!(header.is_empty() && is_blank(&header));
            assert_eq!(Records::open(&bytes, 0).unwrap().iter().count(), 0);
            assert_eq!(
                retain(&bytes, 0, highwater_records::scan::KeyMemory::Awaited, None, |_| true).unwrap(),
                Retained::Nothing
            );
            ValidBatches::from_leader(bytes).unwrap();
        }
    }

    #[test]
    fn a_small_batch_with_a_damaged_count_is_no_blank() {
        let mut builder = BatchBuilder::new();
        builder.append(0, None, None, &[]);
        let header = BatchHeader { record_count: 0, ..BatchHeader::parse(&builder.build().unwrap()).unwrap() };
        assert_eq!((header.size(), header.is_empty(), is_blank(&header)), (68, false, false));
    }

    #[test]
    fn a_blank_has_any_size_that_holds_a_control_key() {
        let of_size = |size| blank(&(Offset(3)..Offset(5)), LeaderEpoch(1), size);
        for size in (72..300).chain([BLANK_BYTES_MAX as usize]) {
            let bytes = of_size(size).unwrap();
            assert_eq!((bytes.len(), decode_batch(&bytes, 0).unwrap()), (size, None));
            ValidBatches::from_leader(bytes).unwrap();
        }
    }
}
