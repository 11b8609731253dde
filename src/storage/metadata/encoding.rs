//! The encoding of all metadata: bincode behind a version byte.

use bincode::Options;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io::{self, Read, Write};

/// The first byte of everything encoded. A later format gets another number, and this one stays readable.
pub(super) const VERSION: u8 = 1;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    #[error("{bytes} bytes are more than the {bound} allowed")]
    TooLarge { bytes: u64, bound: usize },
    #[error("there are no bytes to decode")]
    Empty,
    #[error("encoding version {0} is not known to this release; run the release that wrote it, or a newer one")]
    UnknownVersion(u8),
    #[error("section {0} is not known to this release; run the release that wrote it, or a newer one")]
    UnknownSection(u32),
    #[error("malformed data: {0}")]
    Malformed(String),
}

fn options() -> impl Options {
    bincode::DefaultOptions::new()
}

/// Encodes a value behind one version byte. Refuses more than `bound` bytes.
pub fn encode<T: Serialize + ?Sized>(value: &T, bound: usize) -> Result<Vec<u8>, CodecError> {
    let size = encoded_size(value)?;
    if size > bound as u64 {
        return Err(CodecError::TooLarge { bytes: size, bound });
    }
    let mut bytes = Vec::with_capacity(usize::try_from(size).unwrap_or(0));
    bytes.push(VERSION);
    options().serialize_into(&mut bytes, value).map_err(|e| CodecError::Malformed(e.to_string()))?;
    Ok(bytes)
}

/// Returns the length of [`encode`]'s result.
pub fn encoded_size<T: Serialize + ?Sized>(value: &T) -> Result<u64, CodecError> {
    options().serialized_size(value).map(|n| n + 1).map_err(|e| CodecError::Malformed(e.to_string()))
}

/// The reverse of [`encode`]. It reserves no memory for lengths that the bytes only claim. Bytes left over are an
/// error.
pub fn decode<T: DeserializeOwned>(bytes: &[u8], bound: usize) -> Result<T, CodecError> {
    if bytes.len() > bound {
        return Err(CodecError::TooLarge { bytes: bytes.len() as u64, bound });
    }
    match bytes.split_first() {
        None => Err(CodecError::Empty),
        Some((&VERSION, body)) => options().deserialize(body).map_err(|e| CodecError::Malformed(e.to_string())),
        Some((&version, _)) => Err(CodecError::UnknownVersion(version)),
    }
}

/// As [`encode`], without holding all bytes in memory.
pub(crate) fn encode_into<T: Serialize + ?Sized>(value: &T, into: &mut dyn Write) -> io::Result<()> {
    into.write_all(&[VERSION])?;
    options().serialize_into(into, value).map_err(|error| match *error {
        bincode::ErrorKind::Io(error) => error,
        other => io::Error::other(other),
    })
}

/// Decodes a value of exactly `bytes`.
pub(crate) fn read_exactly<T: DeserializeOwned>(from: &mut dyn Read, bytes: u64) -> Result<T, CodecError> {
    let mut content = from.take(bytes);
    let value = decode_from(&mut content, bytes)?;
    if content.limit() == 0 { Ok(value) } else { Err(CodecError::Malformed("bytes are left over".into())) }
}

/// Decodes the value with which `from` begins. It reads, and reserves memory for, at most `bound` bytes.
pub(crate) fn decode_from<T: DeserializeOwned>(from: &mut dyn Read, bound: u64) -> Result<T, CodecError> {
    let mut version = [0];
    from.read_exact(&mut version).map_err(|_| CodecError::Empty)?;
    match version {
        [VERSION] => {
            options().with_limit(bound).deserialize_from(from).map_err(|e| CodecError::Malformed(e.to_string()))
        }
        [version] => Err(CodecError::UnknownVersion(version)),
    }
}

/// A hash of a value's encoding: equal values have equal hashes, in every process.
pub fn digest<T: Serialize + ?Sized>(value: &T) -> u64 {
    struct Crc(crc_fast::Digest);
    impl Write for Crc {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.update(bytes);
            Ok(bytes.len())
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }
    let mut crc = Crc(crc_fast::Digest::new(crc_fast::CrcAlgorithm::Crc64Nvme));
    let mut buffered = io::BufWriter::new(&mut crc);
    options().serialize_into(&mut buffered, value).expect("metadata always encodes, and a digest takes any bytes");
    buffered.flush().expect("a digest takes any bytes");
    drop(buffered);
    crc.0.finalize()
}
