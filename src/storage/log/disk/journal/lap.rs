//! Reads one file of the journal, and saves as much of a damaged one as it can.
//!
//! A frame is written only after the one before it was synced. So a crash can tear only the last frame, and a bad
//! frame before a good one is damage.

use super::entry::Entry;
use super::file::{FRAME_HEADER_BYTES, FRAMES_AT, HEADER_BYTES, file_bytes_min, parse_header};
use bytes::Buf;
use highwater_platform::disk::direct::BLOCK_BYTES;
use highwater_records::batch::{batches, compute_crc};
use std::borrow::Cow;
use std::iter;

/// The reflected polynomial of CRC-32.
const POLYNOMIAL: u32 = 0xEDB8_8320;

/// The content of a file that an earlier run left.
#[derive(Default)]
pub(crate) struct Lap<'a> {
    /// `u64::MAX` if both headers are lost.
    pub number: u64,
    pub frames: Vec<Frame<'a>>,
    /// Bytes have changed after they were synced, even if they could be corrected.
    pub is_damaged: bool,
    /// The beginning of one more frame follows the last one.
    pub has_torn_end: bool,
}

pub(crate) enum Frame<'a> {
    /// The entries as they were written.
    Intact(Cow<'a, [u8]>),
    /// Entries of which some appends have damaged batches. All other entries are as they were written.
    BadBatches(&'a [u8]),
    /// Any number of frames, of which nothing is known.
    Lost,
}

impl<'a> Lap<'a> {
    /// `unreadable` has the numbers of the blocks that the disk could not read. They are zeros in `bytes`.
    pub(crate) fn parse(bytes: &'a [u8], unreadable: &[usize]) -> Lap<'a> {
        let first_header = parse_header(bytes);
        let second_header = || parse_header(bytes.get(bytes.len().checked_sub(BLOCK_BYTES)?..)?);
        let is_blank = |bytes: &[u8]| bytes.iter().all(|byte| *byte == 0);
        let Some((number, salt)) = first_header.or_else(second_header) else {
            return match is_blank(bytes) && unreadable.is_empty() {
                // A crash came while the file was made.
                true => Lap::default(),
                false => Lap { number: u64::MAX, frames: vec![Frame::Lost], is_damaged: true, has_torn_end: false },
            };
        };
        let mut lap = Lap { number, ..Lap::default() };
        let end = lap.take_frames(bytes, salt);
        let torn_bytes = bytes.get(end..).and_then(|rest| frame_header(rest, salt)).map(|(length, _)| length);
        let next_frame = end / BLOCK_BYTES..(end + FRAME_HEADER_BYTES + torn_bytes.unwrap_or(0)).div_ceil(BLOCK_BYTES);
        let is_cut_short = (bytes.len() as u64) < file_bytes_min() || !bytes.len().is_multiple_of(BLOCK_BYTES);
        if is_cut_short || unreadable.iter().any(|block| next_frame.contains(block)) {
            lap.lose_end();
        }
        lap.has_torn_end = torn_bytes.is_some();
        // A crash while the file was made may leave only the second header, but no frame.
        lap.is_damaged |= first_header.is_none() && !(lap.frames.is_empty() && is_blank(&bytes[..HEADER_BYTES]));
        lap
    }

    /// Notes that frames may be missing behind the last one.
    pub(crate) fn lose_end(&mut self) {
        self.frames.push(Frame::Lost);
        self.is_damaged = true;
    }

    /// Returns the position behind the last good frame.
    fn take_frames(&mut self, bytes: &'a [u8], salt: u64) -> usize {
        let mut position = FRAMES_AT;
        loop {
            let rest = bytes.get(position..).unwrap_or_default();
            let (found, length) = if let Some(entries) = frame(rest, salt) {
                (Frame::Intact(entries.into()), FRAME_HEADER_BYTES + entries.len())
            } else if let Some(entries) = without_flipped_bit(rest, salt) {
                self.is_damaged = true;
                let length = FRAME_HEADER_BYTES + entries.len();
                (Frame::Intact(entries), length)
            } else if let Some(next) = next_frame(rest, salt) {
                self.is_damaged = true;
                (with_bad_batches(&rest[..next], salt).map_or(Frame::Lost, Frame::BadBatches), next)
            } else {
                return position;
            };
            self.frames.push(found);
            position += length;
        }
    }
}

/// Whether the bytes of an append are whole batches with the right CRCs.
pub(crate) fn are_good_batches(bytes: &[u8]) -> bool {
    batches(bytes).all(|batch| batch.is_ok_and(|batch| compute_crc(batch.of(bytes)) == batch.header.crc))
}

/// Returns the length and the CRC of the entries.
fn frame_header(mut bytes: &[u8], salt: u64) -> Option<(usize, u32)> {
    bytes.try_get_u64().ok().filter(|found| *found == salt)?;
    Some((bytes.try_get_u32().ok()? as usize, bytes.try_get_u32().ok()?))
}

/// Returns the entries of the frame at the start of `bytes`, if it is whole.
fn frame(bytes: &[u8], salt: u64) -> Option<&[u8]> {
    entries_for(frame_header(bytes, salt)?, bytes)
}

fn entries_for((length, crc): (usize, u32), frame: &[u8]) -> Option<&[u8]> {
    frame[FRAME_HEADER_BYTES..].get(..length).filter(|entries| !entries.is_empty() && crc32fast::hash(entries) == crc)
}

fn next_frame(bytes: &[u8], salt: u64) -> Option<usize> {
    let first = salt.to_be_bytes()[0];
    (1..bytes.len()).find(|at| bytes[*at] == first && frame(&bytes[*at..], salt).is_some())
}

/// Returns the entries of the frame at the start of `bytes`, if it is whole but for one bit.
fn without_flipped_bit(bytes: &[u8], salt: u64) -> Option<Cow<'_, [u8]>> {
    let header = u128::from_be_bytes(*bytes.first_chunk()?);
    let mut headers = (0..u128::BITS).filter_map(|bit| frame_header(&(header ^ (1 << bit)).to_be_bytes(), salt));
    if let Some(entries) = headers.find_map(|header| entries_for(header, bytes)) {
        return Some(entries.into());
    }
    let (length, crc) = frame_header(bytes, salt)?;
    let mut entries = bytes[FRAME_HEADER_BYTES..].get(..length)?.to_vec();
    // A CRC is linear, so each bit changes it by a value of its own. These are the values, from the last bit on.
    let changes = iter::successors(Some(POLYNOMIAL), |change| Some((change >> 1) ^ ((change & 1) * POLYNOMIAL)));
    let difference = crc ^ crc32fast::hash(&entries);
    let (bit, _) = (0..8 * length).rev().zip(changes).find(|(_, change)| *change == difference)?;
    entries[bit / 8] ^= 1 << (bit % 8);
    // Other damage may look like one bit by chance. The CRCs of the batches tell.
    (count_bad_appends(&entries)? == 0).then_some(entries.into())
}

/// Returns the entries if `bytes` are exactly one frame, and bad batches explain its wrong CRC.
fn with_bad_batches(bytes: &[u8], salt: u64) -> Option<&[u8]> {
    let (length, _) = frame_header(bytes, salt)?;
    let entries = &bytes[FRAME_HEADER_BYTES..];
    (entries.len() == length && count_bad_appends(entries)? > 0).then_some(entries)
}

/// Returns `None` if the bytes are no whole entries.
fn count_bad_appends(mut entries: &[u8]) -> Option<usize> {
    let mut count = 0;
    while !entries.is_empty() {
        if let Entry::Append { bytes, .. } = Entry::decode(&mut entries)? {
            count += usize::from(!are_good_batches(bytes));
        }
    }
    Some(count)
}
