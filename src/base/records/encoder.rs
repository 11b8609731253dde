//! Compresses the records of one batch as they come, so that a large batch is never in memory uncompressed.

use super::codec::{self, ZSTD_LEVEL, lz4_encoder};
use super::compression::Compression;
use super::error::RecordError;
use super::scan::Sink;
use flate2::write::GzEncoder;
use std::io::{self, Write};

/// Records up to this size are compressed in one step. That is faster, and a zstd frame then states its size.
const WHOLE_BYTES_MAX: usize = 16 << 20;

pub(super) enum Encoder {
    Whole(Compression, Vec<u8>),
    Gzip(Box<GzEncoder<Vec<u8>>>),
    Lz4(Box<lz4_flex::frame::FrameEncoder<Vec<u8>>>),
    Zstd(Box<zstd::stream::write::Encoder<'static, Vec<u8>>>),
}

impl Encoder {
    /// Returns an encoder for about `expected_bytes` of records.
    pub(crate) fn new(codec: Compression, expected_bytes: usize) -> Result<Encoder, RecordError> {
        Ok(match codec {
            _ if expected_bytes <= WHOLE_BYTES_MAX => Encoder::Whole(codec, Vec::with_capacity(expected_bytes)),
            // These records are at most 22 times as large as their stored batch.
            Compression::None | Compression::Snappy => Encoder::Whole(codec, Vec::new()),
            Compression::Gzip => Encoder::Gzip(Box::new(GzEncoder::new(Vec::new(), flate2::Compression::default()))),
            Compression::Lz4 => Encoder::Lz4(Box::new(lz4_encoder())),
            Compression::Zstd => {
                Encoder::Zstd(Box::new(zstd::stream::write::Encoder::new(Vec::new(), ZSTD_LEVEL).map_err(failed)?))
            }
        })
    }

    pub(crate) fn finish(self) -> Result<Vec<u8>, RecordError> {
        match self {
            Encoder::Whole(Compression::None, bytes) => Ok(bytes),
            Encoder::Whole(codec, bytes) => codec::compress(codec, &bytes),
            Encoder::Gzip(encoder) => encoder.finish().map_err(failed),
            Encoder::Lz4(encoder) => encoder.finish().map_err(|error| failed(error.into())),
            Encoder::Zstd(encoder) => encoder.finish().map_err(failed),
        }
    }
}

impl Sink for Encoder {
    fn put(&mut self, bytes: &[u8]) -> Result<(), RecordError> {
        let written = match self {
            Encoder::Whole(_, all) => all.write_all(bytes),
            Encoder::Gzip(encoder) => encoder.write_all(bytes),
            Encoder::Lz4(encoder) => encoder.write_all(bytes),
            Encoder::Zstd(encoder) => encoder.write_all(bytes),
        };
        written.map_err(failed)
    }
}

fn failed(error: io::Error) -> RecordError {
    RecordError::Malformed(format!("cannot compress records: {error}"))
}
