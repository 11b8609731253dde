//! Compresses and decompresses the records of one batch as a whole. The caller bounds decompression: the size that a
//! stream claims is never allocated.

use super::compression::Compression;
use super::decoder::{Scratch, XERIAL_HEADER_BYTES, XERIAL_MAGIC, malformed};
use super::error::RecordError;
use std::io::{self, Write};

const XERIAL_CHUNK_BYTES: usize = 32 * 1024;

pub(super) const ZSTD_LEVEL: i32 = 3;

/// Compresses `bytes`, the records of one batch, at the codec's usual level.
pub fn compress(codec: Compression, bytes: &[u8]) -> Result<Vec<u8>, RecordError> {
    compress_at(codec, None, bytes)
}

/// Compresses `bytes`, the records of one batch. `None` means the codec's usual level; snappy has no other.
pub(crate) fn compress_at(codec: Compression, level: Option<i32>, bytes: &[u8]) -> Result<Vec<u8>, RecordError> {
    let failed = |error: io::Error| RecordError::Malformed(format!("cannot compress records with {codec}: {error}"));
    match codec {
        Compression::None => Ok(bytes.to_vec()),
        Compression::Gzip => {
            let level = level.and_then(|level| u32::try_from(level).ok()).map(flate2::Compression::new);
            let mut encoder = flate2::write::GzEncoder::new(Vec::new(), level.unwrap_or_default());
            encoder.write_all(bytes).and_then(|()| encoder.finish()).map_err(failed)
        }
        Compression::Snappy => compress_xerial(bytes),
        Compression::Lz4 => match level {
            Some(level) => compress_lz4_at(level, bytes).map_err(failed),
            None => compress_lz4(bytes),
        },
        Compression::Zstd => zstd::bulk::compress(bytes, level.unwrap_or(ZSTD_LEVEL)).map_err(failed),
    }
}

fn compress_lz4(bytes: &[u8]) -> Result<Vec<u8>, RecordError> {
    let failed =
        |error: &dyn std::fmt::Display| RecordError::Malformed(format!("cannot compress records with lz4: {error}"));
    let mut encoder = lz4_encoder();
    encoder.write_all(bytes).map_err(|error| failed(&error))?;
    encoder.finish().map_err(|error| failed(&error))
}

pub(super) fn lz4_encoder() -> lz4_flex::frame::FrameEncoder<Vec<u8>> {
    // Small blocks, since readers allocate a block's size up front.
    let mut info = lz4_flex::frame::FrameInfo::new();
    info.block_size = lz4_flex::frame::BlockSize::Max64KB;
    lz4_flex::frame::FrameEncoder::with_frame_info(info, Vec::new())
}

/// Compresses as the reference library does at this level. It takes more time than the usual way, and saves more space.
fn compress_lz4_at(level: i32, bytes: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = lz4::EncoderBuilder::new()
        .level(u32::try_from(level).unwrap_or_default())
        .block_size(lz4::BlockSize::Max64KB)
        .block_mode(lz4::BlockMode::Independent)
        .checksum(lz4::ContentChecksum::NoChecksum)
        .build(Vec::new())?;
    encoder.write_all(bytes)?;
    let (frame, finished) = encoder.finish();
    finished.map(|()| frame)
}

/// Decompresses to at most `max` bytes; more is [`RecordError::TooLarge`].
pub fn decompress(codec: Compression, bytes: &[u8], max: usize) -> Result<Vec<u8>, RecordError> {
    let mut scratch = Scratch::default();
    let (mut decoder, window) = scratch.decode(codec, bytes, max)?;
    while decoder.fill(window)? {}
    drop(decoder);
    Ok(scratch.window.into_vec())
}

fn compress_xerial(bytes: &[u8]) -> Result<Vec<u8>, RecordError> {
    let mut out = Vec::with_capacity(XERIAL_HEADER_BYTES + bytes.len() / 2);
    out.extend_from_slice(&XERIAL_MAGIC);
    // The version and the oldest version that can read it.
    out.extend_from_slice(&[0, 0, 0, 1, 0, 0, 0, 1]);
    let mut encoder = snap::raw::Encoder::new();
    for chunk in bytes.chunks(XERIAL_CHUNK_BYTES) {
        let packed = encoder.compress_vec(chunk).map_err(|error| malformed(Compression::Snappy, error))?;
        out.extend_from_slice(&(packed.len() as u32).to_be_bytes());
        out.extend_from_slice(&packed);
    }
    Ok(out)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_bomb_ends_at_the_bound() {
        let zeros = vec![0; 20_000_000];
        for codec in Compression::ALL {
            let packed = compress(codec, &zeros).unwrap();
            assert_eq!(decompress(codec, &packed, 1 << 20), Err(RecordError::TooLarge(1 << 20)), "{codec}");
            assert_eq!(decompress(codec, &packed, zeros.len()).unwrap().len(), zeros.len(), "{codec}");
        }
    }

    #[test]
    fn a_claimed_size_is_not_believed() {
        // Raw snappy that claims 4 GiB − 1 in its length varint.
        let claim = [0xff, 0xff, 0xff, 0xff, 0x0f, 0, 1];
        assert!(matches!(decompress(Compression::Snappy, &claim, usize::MAX), Err(RecordError::Malformed(_))));
        let framed = [&XERIAL_MAGIC[..], &[0, 0, 0, 1, 0, 0, 0, 1], &[0xff; 4], &claim].concat();
        assert!(matches!(decompress(Compression::Snappy, &framed, usize::MAX), Err(RecordError::Malformed(_))));
    }

    #[test]
    fn both_forms_of_snappy_are_read() {
        let text = b"so much so much so much to say".repeat(5000);
        let raw = snap::raw::Encoder::new().compress_vec(&text).unwrap();
        assert_eq!(decompress(Compression::Snappy, &raw, text.len()).unwrap(), text);
        let framed = compress(Compression::Snappy, &text).unwrap();
        assert!(framed.starts_with(&XERIAL_MAGIC));
        assert_eq!(decompress(Compression::Snappy, &framed, text.len()).unwrap(), text);
    }

    #[test]
    fn a_higher_level_saves_space_and_every_level_is_read() {
        let text: Vec<u8> = (0..60_000u64).flat_map(|n| format!("{} ", n * n % 7919).into_bytes()).collect();
        let levels = [(Compression::Gzip, 1, 9), (Compression::Lz4, 1, 12), (Compression::Zstd, -5, 19)];
        for (codec, low, high) in levels {
            let sizes = [Some(low), None, Some(high)].map(|level| {
                let packed = compress_at(codec, level, &text).unwrap();
                assert!(decompress(codec, &packed, text.len()).unwrap() == text, "{codec} at {level:?}");
                packed.len()
            });
            assert!(sizes[2] < sizes[0], "{codec}: {sizes:?}");
        }
        for level in 1..=17 {
            let packed = compress_at(Compression::Lz4, Some(level), &text).unwrap();
            assert!(decompress(Compression::Lz4, &packed, text.len()).unwrap() == text, "{level}");
        }
    }

    #[test]
    fn a_zstd_frame_of_an_obsolete_format_is_refused_in_any_place() {
        let obsolete = [0x27, 0xb5, 0x2f, 0xfd, 0, 0, 0x40, 0, 1, b'x', 0xc0, 0, 0].as_slice();
        let (current, skippable) = (compress(Compression::Zstd, b"x").unwrap(), [0x51, 0x2a, 0x4d, 0x18, 0, 0, 0, 0]);
        let read = |frames: &[&[u8]]| decompress(Compression::Zstd, &frames.concat(), 100).map(|bytes| bytes.len());
        assert_eq!(read(&[&current, &skippable, &current]).unwrap(), 2);
        assert!(read(&[obsolete]).is_err());
        assert!(read(&[&current, &skippable, obsolete]).is_err());
    }

    proptest! {
        #[test]
        fn every_codec_survives_the_round_trip(
            bytes in proptest::collection::vec(any::<u8>(), 0..5000),
            repeat in 1usize..20,
        ) {
            let bytes = bytes.repeat(repeat);
            for codec in Compression::ALL {
                let packed = compress(codec, &bytes).unwrap();
                prop_assert_eq!(&decompress(codec, &packed, bytes.len()).unwrap(), &bytes);
                if !bytes.is_empty() {
                    prop_assert!(decompress(codec, &packed, bytes.len() - 1).is_err());
                }
            }
        }

        #[test]
        fn damaged_streams_end_within_the_bound(
            flips in proptest::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..8),
            cut in any::<prop::sample::Index>(),
        ) {
            let text = b"a damaged stream ".repeat(300);
            for codec in Compression::ALL {
                let mut packed = compress(codec, &text).unwrap();
                for (at, value) in &flips {
                    let at = at.index(packed.len());
                    packed[at] = *value;
                }
                packed.truncate(cut.index(packed.len()) + 1);
                if let Ok(out) = decompress(codec, &packed, 10_000) {
                    prop_assert!(out.len() <= 10_000);
                }
            }
        }
    }
}
