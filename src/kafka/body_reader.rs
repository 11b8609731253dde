//! Reads the fields of request bodies that the codec does not know. Every length is checked against the bytes that are
//! there before anything is reserved.

use highwater_wire::guard::REQUEST_ELEMENTS_MAX;
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

/// The reason why a body cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BodyError {
    #[error("the request ends in the middle of a field")]
    Truncated,
    #[error("a length or count is malformed")]
    Length,
    #[error("the request has more than {REQUEST_ELEMENTS_MAX} elements")]
    TooManyElements,
    #[error("a text is not UTF-8")]
    NotText,
    #[error("{0} bytes are left over after the request")]
    Trailing(usize),
}

pub type Parsed<T> = Result<T, BodyError>;

/// Reads a body from its front, in the encoding of flexible versions.
pub struct BodyReader<'a> {
    rest: &'a [u8],
    /// How many more elements all arrays together may have, as in the guard. An element may take far more memory than
    /// its bytes take here.
    elements_left: usize,
}

impl<'a> BodyReader<'a> {
    pub fn new(body: &'a [u8]) -> Self {
        BodyReader { rest: body, elements_left: REQUEST_ELEMENTS_MAX }
    }

    pub fn take(&mut self, count: usize) -> Parsed<&'a [u8]> {
        let (taken, rest) = self.rest.split_at_checked(count).ok_or(BodyError::Truncated)?;
        self.rest = rest;
        Ok(taken)
    }

    pub fn bytes<const N: usize>(&mut self) -> Parsed<[u8; N]> {
        let mut bytes = [0; N];
        bytes.copy_from_slice(self.take(N)?);
        Ok(bytes)
    }

    pub fn int32(&mut self) -> Parsed<i32> {
        Ok(i32::from_be_bytes(self.bytes()?))
    }

    pub fn int64(&mut self) -> Parsed<i64> {
        Ok(i64::from_be_bytes(self.bytes()?))
    }

    pub fn uuid(&mut self) -> Parsed<Uuid> {
        Ok(Uuid::from_bytes(self.bytes()?))
    }

    fn varint(&mut self) -> Parsed<usize> {
        let mut value = 0u32;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.bytes()?;
            value |= u32::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok(value as usize);
            }
        }
        Err(BodyError::Length)
    }

    pub fn text(&mut self) -> Parsed<StrBytes> {
        self.nullable_text()?.ok_or(BodyError::Length)
    }

    /// Reads a text. Its length field is one more than the length, and 0 is null.
    pub fn nullable_text(&mut self) -> Parsed<Option<StrBytes>> {
        let Some(length) = self.varint()?.checked_sub(1) else { return Ok(None) };
        let text = std::str::from_utf8(self.take(length)?).map_err(|_| BodyError::NotText)?;
        Ok(Some(StrBytes::from_string(text.to_string())))
    }

    pub fn array<T>(&mut self, item: impl FnMut(&mut Self) -> Parsed<T>) -> Parsed<Vec<T>> {
        self.nullable_array(item)?.ok_or(BodyError::Length)
    }

    pub fn nullable_array<T>(&mut self, mut item: impl FnMut(&mut Self) -> Parsed<T>) -> Parsed<Option<Vec<T>>> {
        let Some(count) = self.varint()?.checked_sub(1) else { return Ok(None) };
        // Each item takes at least four bytes, so a larger count is false. No memory is reserved by the count.
        if count > self.rest.len() / 4 {
            return Err(BodyError::Truncated);
        }
        self.elements_left = self.elements_left.checked_sub(count).ok_or(BodyError::TooManyElements)?;
        let mut items = Vec::new();
        for _ in 0..count {
            items.push(item(self)?);
        }
        Ok(Some(items))
    }

    pub fn skip_tags(&mut self) -> Parsed<()> {
        for _ in 0..self.varint()? {
            self.elements_left = self.elements_left.checked_sub(1).ok_or(BodyError::TooManyElements)?;
            let _tag = self.varint()?;
            let size = self.varint()?;
            self.take(size)?;
        }
        Ok(())
    }

    pub fn finish(mut self) -> Parsed<()> {
        self.skip_tags()?;
        if self.rest.is_empty() { Ok(()) } else { Err(BodyError::Trailing(self.rest.len())) }
    }
}
