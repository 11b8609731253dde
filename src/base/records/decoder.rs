//! Decompresses a batch piece by piece, so that a reader needs the memory of one piece and stops at a bound early.
//!
//! ```text
//! compressed bytes ─▶ Decoder::fill ─▶ Window (unread bytes) ─▶ the reader consumes them
//! ```

use super::compression::Compression;
use super::error::RecordError;
use super::lz4_frame::Blocks;
use super::window::Window;
use flate2::bufread::MultiGzDecoder;
use std::cell::Cell;
use std::io::Read;
use std::sync::Mutex;
use zstd::zstd_safe::{DCtx, MAGIC_SKIPPABLE_MASK, MAGIC_SKIPPABLE_START, MAGICNUMBER, find_frame_compressed_size};

/// The first bytes of `xerial`'s snappy streams, which Java clients write and expect. Two version numbers follow.
pub(super) const XERIAL_MAGIC: [u8; 8] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0];
pub(super) const XERIAL_HEADER_BYTES: usize = 16;

/// The most that snappy can expand: its best element makes 64 bytes of 3.
const SNAPPY_RATIO_MAX: usize = 22;
/// Largest window, 128 MiB, which is zstd's own default bound. Only the pages that decompressed bytes need are touched.
const ZSTD_WINDOW_LOG_MAX: u32 = 27;
/// Bytes that gzip and zstd are asked for at a time.
const PIECE_BYTES: usize = 64 << 10;
/// Buffers up to this size are kept for the next batch. The largest blocks of lz4 fit.
const KEPT_BYTES_MAX: usize = 5 << 20;
/// A thread keeps buffers up to this size for itself. Blocking threads are many, and each decompresses now and then.
const OWN_BYTES_MAX: usize = 256 << 10;
/// All threads together keep this many bytes of larger buffers.
const SHARED_BYTES_MAX: usize = 8 << 20;

/// Buffers that are kept from one batch to the next.
#[derive(Default)]
pub(super) struct Scratch {
    pub window: Window,
    zstd: Option<DCtx<'static>>,
}

thread_local! {
    static SCRATCH: Cell<Option<Scratch>> = const { Cell::new(None) };
}

static SHARED: Mutex<Vec<Scratch>> = Mutex::new(Vec::new());

impl Scratch {
    /// Runs `work` with this thread's buffers.
    pub(crate) fn with<T>(work: impl FnOnce(&mut Scratch) -> T) -> T {
        let mut scratch = SCRATCH.take().or_else(|| SHARED.lock().ok()?.pop()).unwrap_or_default();
        let done = work(&mut scratch);
        scratch.window.clear();
        if scratch.window.buffer_bytes() > KEPT_BYTES_MAX {
            scratch.window = Window::default();
        }
        if scratch.zstd.as_ref().is_some_and(|context| context.sizeof() > KEPT_BYTES_MAX) {
            scratch.zstd = None;
        }
        if scratch.bytes() <= OWN_BYTES_MAX {
            SCRATCH.set(Some(scratch));
        } else if let Ok(mut shared) = SHARED.lock()
            && shared.iter().chain([&scratch]).map(Scratch::bytes).sum::<usize>() <= SHARED_BYTES_MAX
        {
            shared.push(scratch);
        }
        done
    }

    fn bytes(&self) -> usize {
        self.window.buffer_bytes() + self.zstd.as_ref().map_or(0, DCtx::sizeof)
    }

    /// Returns a decoder of `bytes`, and the window that it fills.
    pub(crate) fn decode<'a>(
        &'a mut self,
        codec: Compression,
        bytes: &'a [u8],
        max: usize,
    ) -> Result<(Decoder<'a>, &'a mut Window), RecordError> {
        let stream = match codec {
            Compression::None => Stream::Stored(bytes),
            Compression::Gzip => Stream::Gzip(MultiGzDecoder::new(bytes)),
            Compression::Snappy => match bytes.strip_prefix(&XERIAL_MAGIC) {
                Some(_) => Stream::Xerial(bytes.get(XERIAL_HEADER_BYTES..).ok_or_else(cut_chunks)?),
                None => Stream::Snappy(Some(bytes)),
            },
            Compression::Lz4 => Stream::Lz4(Blocks::open(bytes).map_err(|reason| malformed(codec, reason))?),
            Compression::Zstd => {
                check_zstd_frames(bytes)?;
                let context = self.zstd.get_or_insert_with(DCtx::create);
                let mut decoder = zstd::stream::read::Decoder::with_context(bytes, context);
                decoder.window_log_max(ZSTD_WINDOW_LOG_MAX).map_err(|error| malformed(codec, error))?;
                Stream::Zstd(decoder)
            }
        };
        Ok((Decoder { codec, stream, left: max, max }, &mut self.window))
    }
}

pub(super) struct Decoder<'a> {
    codec: Compression,
    stream: Stream<'a>,
    /// How many more bytes may be decompressed.
    left: usize,
    max: usize,
}

enum Stream<'a> {
    Stored(&'a [u8]),
    Gzip(MultiGzDecoder<&'a [u8]>),
    /// One raw block, until it is read.
    Snappy(Option<&'a [u8]>),
    /// Chunks, each with its length before it.
    Xerial(&'a [u8]),
    Lz4(Blocks<'a>),
    Zstd(zstd::stream::read::Decoder<'a, &'a [u8]>),
}

impl Decoder<'_> {
    /// Puts the next piece into `window`. Returns false if there is no more. Bytes above the bound are
    /// [`RecordError::TooLarge`].
    pub(crate) fn fill(&mut self, window: &mut Window) -> Result<bool, RecordError> {
        let codec = self.codec;
        loop {
            let made = match &mut self.stream {
                Stream::Stored(bytes) => {
                    let bytes = std::mem::take(bytes);
                    if bytes.len() > self.left {
                        return Err(RecordError::TooLarge(self.max));
                    }
                    window.room(bytes.len())[..bytes.len()].copy_from_slice(bytes);
                    window.grow(bytes.len());
                    (!bytes.is_empty()).then_some(bytes.len())
                }
                Stream::Gzip(reader) => read_piece(reader, window).map_err(|error| malformed(codec, error))?,
                Stream::Zstd(reader) => read_piece(reader, window).map_err(|error| malformed(codec, error))?,
                Stream::Snappy(block) => match block.take() {
                    Some(block) => Some(decompress_snappy(block, window, self.left, self.max)?),
                    None => None,
                },
                Stream::Xerial([]) => None,
                Stream::Xerial(rest) => {
                    let (length, after) = rest.split_first_chunk::<4>().ok_or_else(cut_chunks)?;
                    let length = u32::from_be_bytes(*length) as usize;
                    let (chunk, after) = after.split_at_checked(length).ok_or_else(cut_chunks)?;
                    *rest = after;
                    Some(decompress_snappy(chunk, window, self.left, self.max)?)
                }
                Stream::Lz4(blocks) => blocks.next(window).map_err(|reason| malformed(codec, reason))?,
            };
            let Some(made) = made else { return Ok(false) };
            self.left = self.left.checked_sub(made).ok_or(RecordError::TooLarge(self.max))?;
            if made > 0 {
                return Ok(true);
            }
        }
    }

    /// Fails if `count` more bytes would be above the bound, before any of them is made.
    pub(crate) fn check_room(&self, count: usize) -> Result<(), RecordError> {
        if count > self.left { Err(RecordError::TooLarge(self.max)) } else { Ok(()) }
    }
}

/// Returns the bytes that a decoder holds at once, as far as the start of the stream tells. Otherwise returns 0.
pub(super) fn stated_window_bytes(codec: Compression, bytes: &[u8]) -> usize {
    match (codec, bytes) {
        // librdkafka sends one raw block, which can only be decompressed as a whole.
        (Compression::Snappy, _) if !bytes.starts_with(&XERIAL_MAGIC) => {
            snap::raw::decompress_len(bytes).unwrap_or(0).min(bytes.len().saturating_mul(SNAPPY_RATIO_MAX))
        }
        // The frame header of RFC 8878. A frame with a single segment has no window but its content.
        (Compression::Zstd, [_, _, _, _, descriptor, window, ..]) => {
            let unit = 1u64 << (7 + (window >> 3));
            let window = if descriptor & 0x20 == 0 { unit * u64::from(8 + (window & 7)) } else { u64::MAX };
            let content = zstd::zstd_safe::get_frame_content_size(bytes).ok().flatten().unwrap_or(u64::MAX);
            usize::try_from(window.min(content).min(1 << ZSTD_WINDOW_LOG_MAX)).unwrap_or(0)
        }
        _ => 0,
    }
}

fn read_piece(reader: &mut impl Read, window: &mut Window) -> std::io::Result<Option<usize>> {
    // Read no more than one piece, so that it is still in the processor's cache when it is used.
    let made = reader.read(&mut window.room(PIECE_BYTES)[..PIECE_BYTES])?;
    window.grow(made);
    Ok((made > 0).then_some(made))
}

fn decompress_snappy(block: &[u8], window: &mut Window, left: usize, max: usize) -> Result<usize, RecordError> {
    let claimed = snap::raw::decompress_len(block).map_err(|error| malformed(Compression::Snappy, error))?;
    // A claim of more than the codec can make of these bytes is a lie. Find it before anything is allocated.
    if claimed > block.len().saturating_mul(SNAPPY_RATIO_MAX) {
        return Err(malformed(Compression::Snappy, format!("{} bytes cannot hold {claimed}", block.len())));
    }
    if claimed > left {
        return Err(RecordError::TooLarge(max));
    }
    let room = &mut window.room(claimed)[..claimed];
    let made =
        snap::raw::Decoder::new().decompress(block, room).map_err(|error| malformed(Compression::Snappy, error))?;
    window.grow(made);
    Ok(made)
}

fn cut_chunks() -> RecordError {
    malformed(Compression::Snappy, "the chunks are cut off")
}

/// Refuses frames in the formats before zstd 0.8. Some builds of the library decode them, but many consumers cannot.
fn check_zstd_frames(mut bytes: &[u8]) -> Result<(), RecordError> {
    while let Some(magic) = bytes.first_chunk().copied().map(u32::from_le_bytes) {
        if magic != MAGICNUMBER && magic & MAGIC_SKIPPABLE_MASK != MAGIC_SKIPPABLE_START {
            return Err(malformed(Compression::Zstd, "Unknown frame descriptor"));
        }
        // The decoder reports a frame that has no end.
        bytes = find_frame_compressed_size(bytes).ok().and_then(|size| bytes.get(size..)).unwrap_or_default();
    }
    Ok(())
}

pub(super) fn malformed(codec: Compression, reason: impl std::fmt::Display) -> RecordError {
    RecordError::Malformed(format!("{codec}: {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::compress;

    #[test]
    fn a_thread_keeps_its_buffers_unless_they_are_large() {
        let kept = |bytes: usize| {
            let packed = compress(Compression::Snappy, &vec![7; bytes]).unwrap();
            let raw = snap::raw::Encoder::new().compress_vec(&vec![7; bytes]).unwrap();
            for packed in [packed, raw] {
                SCRATCH.set(Some(Scratch::default()));
                Scratch::with(|scratch| {
                    let (mut decoder, window) = scratch.decode(Compression::Snappy, &packed, usize::MAX).unwrap();
                    while decoder.fill(window).unwrap() {}
                    assert_eq!(window.unread().len(), bytes);
                });
            }
            SCRATCH.take().map_or(0, |scratch| scratch.bytes())
        };
        assert_eq!(kept(100_000), 100_000);
        assert_eq!(kept(OWN_BYTES_MAX + 1), 0);
    }
}
