//! The frame around manifests, pages, states and the trailers of segments.
//!
//! ```text
//! "HWTR" │ kind u8 │ version u8 │ body │ CRC-32C of all bytes before it, u32
//! ```
//!
//! A body holds its fields in their order, as big-endian numbers of fixed size. So the structs that are encoded here
//! are stored formats: a change of their fields needs a new version, and the old one must stay readable.

use super::name::ObjectKind;
use crate::error::FormatError;
use bincode::Options;
use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub(crate) const MAGIC: &[u8; 4] = b"HWTR";
const VERSION: u8 = 1;

fn options() -> impl Options {
    bincode::DefaultOptions::new().with_fixint_encoding().with_big_endian()
}

pub fn checksum(bytes: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(bytes)
}

pub(crate) fn encode<T: Serialize>(kind: ObjectKind, value: &T) -> Bytes {
    seal(kind, &options().serialize(value).expect("numbers and lists can always be encoded"))
}

/// Puts the frame around a body.
pub fn seal(kind: ObjectKind, body: &[u8]) -> Bytes {
    let mut bytes = [&MAGIC[..], &[kind as u8, VERSION], body].concat();
    bytes.extend(checksum(&bytes).to_be_bytes());
    bytes.into()
}

pub(crate) fn decode<T: DeserializeOwned>(kind: ObjectKind, bytes: &[u8]) -> Result<T, FormatError> {
    let (covered, crc) = bytes.split_last_chunk::<4>().ok_or_else(|| FormatError::new("it is cut off"))?;
    if u32::from_be_bytes(*crc) != checksum(covered) {
        return Err(FormatError::new("its checksum does not match"));
    }
    match covered.strip_prefix(MAGIC).and_then(|rest| rest.strip_prefix(&[kind as u8])) {
        Some([VERSION, body @ ..]) => options().deserialize(body).map_err(FormatError::new),
        Some([version, ..]) => Err(FormatError(format!("it has format {version}, which needs a newer Highwater"))),
        _ => Err(FormatError(format!("it is no {}", kind.extension()))),
    }
}
