//! Finds the schema of a record's key or value.
//!
//! ```text
//! byte 0 │ id, 4 bytes  │ Protobuf: message indexes │ the data
//! byte 1 │ GUID, 16     │
//! ```
//!
//! The part before the data stands in a header of the record, or else in front of the data.

use crate::flaw::Flaw;
use std::fmt;
use uuid::Uuid;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    Key,
    Value,
}

impl Part {
    pub const BOTH: [Part; 2] = [Part::Key, Part::Value];

    pub fn name(self) -> &'static str {
        if self == Part::Key { "key" } else { "value" }
    }

    /// Returns the name of the header that holds the id.
    pub fn header(self) -> &'static str {
        if self == Part::Key { "__key_schema_id" } else { "__value_schema_id" }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SchemaId {
    Number(i32),
    Guid(Uuid),
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SchemaId::Number(id) => id.fmt(f),
            SchemaId::Guid(guid) => guid.fmt(f),
        }
    }
}

/// The bytes behind an id.
#[derive(Clone, Copy, Debug)]
pub struct Payload<'a> {
    /// The rest of the header, if the id stands in one.
    pub in_header: Option<&'a [u8]>,
    pub bytes: &'a [u8],
}

/// Splits a key or a value. The last header of that name counts, as in Kafka's clients.
pub fn split<'a>(
    part: Part,
    bytes: &'a [u8],
    headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
) -> Result<(SchemaId, Payload<'a>), Flaw> {
    match headers.filter(|(name, _)| *name == part.header().as_bytes()).last().and_then(|(_, value)| value) {
        Some(header) => match take_id(header) {
            Some((id, rest)) => Ok((id, Payload { in_header: Some(rest), bytes })),
            None => Err(Flaw::new(format!("the header {} holds no schema id", part.header()))),
        },
        None => match take_id(bytes) {
            Some((id, bytes)) => Ok((id, Payload { in_header: None, bytes })),
            None => Err(Flaw::new("it names no schema; write it with a serializer that uses the schema registry")),
        },
    }
}

/// Puts the id in front of a payload.
pub fn with_id(id: i32, payload: &[u8]) -> Vec<u8> {
    [&[0][..], &id.to_be_bytes(), payload].concat()
}

#[inline]
fn take_id(bytes: &[u8]) -> Option<(SchemaId, &[u8])> {
    match bytes.split_first()? {
        (0, rest) => rest.split_first_chunk().map(|(id, rest)| (SchemaId::Number(i32::from_be_bytes(*id)), rest)),
        (1, rest) => rest.split_first_chunk().map(|(guid, rest)| (SchemaId::Guid(Uuid::from_bytes(*guid)), rest)),
        _ => None,
    }
}

/// Reads a number of seven bits a byte, as Avro and Protobuf write it.
#[inline]
pub(crate) fn take_varint(bytes: &mut &[u8]) -> Result<u64, Flaw> {
    let mut number = 0;
    for (place, byte) in bytes.iter().take(10).enumerate() {
        number |= u64::from(byte & 0x7f) << (7 * place);
        if *byte < 0x80 {
            *bytes = &bytes[place + 1..];
            return Ok(number);
        }
    }
    Err(if bytes.len() < 10 { cut_off() } else { Flaw::new("a number has more than ten bytes") })
}

#[inline]
pub(crate) fn take_zigzag(bytes: &mut &[u8]) -> Result<i64, Flaw> {
    take_varint(bytes).map(|number| (number >> 1).cast_signed() ^ -(number & 1).cast_signed())
}

pub(crate) fn put_zigzag(out: &mut Vec<u8>, number: i64) {
    prost::encoding::encode_varint(((number << 1) ^ (number >> 63)).cast_unsigned(), out);
}

#[inline]
pub(crate) fn take<'a>(bytes: &mut &'a [u8], count: usize) -> Result<&'a [u8], Flaw> {
    bytes.split_off(..count).ok_or_else(cut_off)
}

#[cold]
fn cut_off() -> Flaw {
    Flaw::new("the data ends too early")
}
