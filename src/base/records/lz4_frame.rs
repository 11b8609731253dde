//! Reads LZ4 frames as Kafka's clients do. Blocks must not depend on each other, and the checksum of the whole content
//! is ignored, because old clients compute it wrongly.
//!
//! ```text
//! magic · flags · block size · [content size] · header checksum
//! blocks (length · bytes · [checksum]) · end · [content checksum]
//! ```

use super::window::Window;
use twox_hash::XxHash32;

const MAGIC: [u8; 4] = [0x04, 0x22, 0x4d, 0x18];
/// Flag in a block's length: the bytes are stored uncompressed.
const STORED: u32 = 1 << 31;

const VERSION_MASK: u8 = 0xc0;
const VERSION: u8 = 0x40;
const INDEPENDENT: u8 = 0x20;
const BLOCK_CHECKSUMS: u8 = 0x10;
const CONTENT_SIZE: u8 = 0x08;
const CONTENT_CHECKSUM: u8 = 0x04;
const DICTIONARY: u8 = 0x01;

/// The blocks of one frame that are not read yet.
pub(super) struct Blocks<'a> {
    rest: &'a [u8],
    flags: u8,
    block_bytes_max: usize,
    is_over: bool,
}

const CUT_OFF: &str = "the frame is cut off";

impl<'a> Blocks<'a> {
    pub(crate) fn open(frame: &'a [u8]) -> Result<Self, &'static str> {
        let described = frame.strip_prefix(&MAGIC).ok_or("these bytes are no lz4 frame")?;
        let [flags, size, ..] = *described else { return Err(CUT_OFF) };
        if flags & VERSION_MASK != VERSION || flags & DICTIONARY != 0 {
            return Err("this kind of frame is not supported");
        }
        if flags & INDEPENDENT == 0 {
            return Err("the blocks depend on each other, which consumers do not support");
        }
        // 4 to 7 stand for 64 KiB, 256 KiB, 1 MiB and 4 MiB.
        let block_bytes_max = match size >> 4 {
            code @ 4..=7 => 1 << (8 + 2 * code),
            _ => return Err("the frame names no valid block size"),
        };
        let length = if flags & CONTENT_SIZE == 0 { 2 } else { 10 };
        let (descriptor, rest) = described.split_at_checked(length).ok_or(CUT_OFF)?;
        let (&checksum, rest) = rest.split_first().ok_or(CUT_OFF)?;
        if checksum != (XxHash32::oneshot(0, descriptor) >> 8) as u8 {
            return Err("the checksum of the frame's header does not match");
        }
        Ok(Blocks { rest, flags, block_bytes_max, is_over: false })
    }

    /// Decompresses the next block into `window` and returns its size; `None` after the last one.
    pub(crate) fn next(&mut self, window: &mut Window) -> Result<Option<usize>, &'static str> {
        if self.is_over {
            return Ok(None);
        }
        let length = self.take_u32()?;
        if length == 0 {
            self.is_over = true;
            if self.flags & CONTENT_CHECKSUM != 0 {
                self.take_u32()?;
            }
            return if self.rest.is_empty() { Ok(None) } else { Err("bytes follow the end of the frame") };
        }
        let is_stored = length & STORED != 0;
        let length = (length & !STORED) as usize;
        if length > self.block_bytes_max {
            return Err("a block is larger than the frame allows");
        }
        let (block, rest) = self.rest.split_at_checked(length).ok_or(CUT_OFF)?;
        self.rest = rest;
        if self.flags & BLOCK_CHECKSUMS != 0 && self.take_u32()? != XxHash32::oneshot(0, block) {
            return Err("the checksum of a block does not match");
        }
        let made = if is_stored {
            window.room(length)[..length].copy_from_slice(block);
            length
        } else {
            let room = &mut window.room(self.block_bytes_max)[..self.block_bytes_max];
            lz4_flex::block::decompress_into(block, room).map_err(|_| "a block does not decompress")?
        };
        window.grow(made);
        Ok(Some(made))
    }

    fn take_u32(&mut self) -> Result<u32, &'static str> {
        let (bytes, rest) = self.rest.split_first_chunk::<4>().ok_or(CUT_OFF)?;
        self.rest = rest;
        Ok(u32::from_le_bytes(*bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};
    use std::io::Write;

    fn compress(info: FrameInfo, bytes: &[u8]) -> Vec<u8> {
        let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
        encoder.write_all(bytes).unwrap();
        encoder.finish().unwrap()
    }

    fn read(frame: &[u8]) -> Result<Vec<u8>, &'static str> {
        let mut window = Window::default();
        let mut blocks = Blocks::open(frame)?;
        while blocks.next(&mut window)?.is_some() {}
        Ok(window.unread().to_vec())
    }

    fn text() -> Vec<u8> {
        (0..200_000u32).flat_map(|n| (n / 7).to_le_bytes()).collect()
    }

    #[test]
    fn frames_with_every_option_of_real_clients_are_read() {
        let text = text();
        for size in [BlockSize::Max64KB, BlockSize::Max256KB, BlockSize::Max1MB, BlockSize::Max4MB] {
            for checksums in [false, true] {
                let info = FrameInfo::new()
                    .block_size(size)
                    .block_checksums(checksums)
                    .content_checksum(checksums)
                    .content_size(checksums.then_some(text.len() as u64));
                assert!(read(&compress(info, &text)).unwrap() == text, "{size:?}, checksums {checksums}");
            }
        }
    }

    #[test]
    fn a_wrong_checksum_counts_where_kafka_looks_at_it() {
        let info = FrameInfo::new().block_checksums(true).content_checksum(true);
        let good = compress(info, b"some text, some text, some text");
        let flipped = |at: usize| {
            let mut bytes = good.clone();
            bytes[at] ^= 1;
            read(&bytes)
        };
        let length = good.len();
        assert!(flipped(length - 1).is_ok(), "the content's");
        assert!(flipped(length - 9).is_err(), "a block's");
        assert!(flipped(6).is_err(), "the header's");
    }

    #[test]
    fn linked_blocks_and_cut_frames_are_refused() {
        let linked = compress(FrameInfo::new().block_mode(BlockMode::Linked), &text());
        assert!(read(&linked).unwrap_err().contains("depend on each other"));
        let good = compress(FrameInfo::new(), b"some text, some text, some text");
        for cut in 0..good.len() {
            assert!(read(&good[..cut]).is_err(), "cut at {cut}");
        }
        assert!(read(&[&good[..], b"x"].concat()).is_err());
    }
}
