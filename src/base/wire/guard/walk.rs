//! The guard's walk over a body. It allocates nothing, and reads only lengths and strings.

use crate::apis::Api;
use crate::layout::{Field, Kind};

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GuardError {
    #[error("API key {0} is not served")]
    UnknownKey(i16),
    #[error("{api} version {version} is not served, only {min} to {max}")]
    UnknownVersion { api: &'static str, version: i16, min: i16, max: i16 },
    #[error("{api} v{version}: {field} is cut off: {needed} bytes are needed, {there} are there")]
    Short { api: &'static str, version: i16, field: &'static str, needed: usize, there: usize },
    #[error("{api} v{version}: {field} has the length {length}")]
    BadLength { api: &'static str, version: i16, field: &'static str, length: i64 },
    #[error("{api} v{version}: {field} has {length} bytes, but a string may have {max} at most")]
    LongText { api: &'static str, version: i16, field: &'static str, length: usize, max: usize },
    #[error("{api} v{version}: {field} has a varint of more than 32 bits")]
    BadVarint { api: &'static str, version: i16, field: &'static str },
    #[error("{api} v{version}: tagged field {tag} has the wrong size")]
    BadTag { api: &'static str, version: i16, tag: u32 },
    #[error("{api} v{version}: more than {max} elements")]
    TooManyElements { api: &'static str, version: i16, max: usize },
}

/// One walk over a body. Invariant: `rest` is the part that is not walked yet. Recursion is only as deep as the
/// layout.
pub(super) struct Walk<'a> {
    api: &'static str,
    pub version: i16,
    pub flexible: bool,
    pub rest: &'a [u8],
    /// The most bytes by which the strings so far grow, if those that are not UTF-8 are replaced.
    pub growth_bytes: usize,
    text_bytes_max: usize,
    elements_max: usize,
    elements_left: usize,
}

impl<'a> Walk<'a> {
    pub(super) fn new(api: &Api, version: i16, body: &'a [u8], elements_max: usize, text_bytes_max: usize) -> Self {
        let (api, flexible, elements_left) = (api.name, api.is_flexible(version), elements_max);
        Walk { api, version, flexible, rest: body, growth_bytes: 0, text_bytes_max, elements_max, elements_left }
    }

    /// Returns the number of array elements and tagged fields so far.
    pub(super) fn elements(&self) -> usize {
        self.elements_max - self.elements_left
    }

    pub(super) fn fields(&mut self, fields: &'static [Field]) -> Result<(), GuardError> {
        for field in fields {
            if field.tag.is_none() && field.is_in(self.version) {
                self.value(field.name, field.kind)?;
            }
        }
        if self.flexible { self.tagged_fields(fields) } else { Ok(()) }
    }

    pub(super) fn value(&mut self, name: &'static str, kind: Kind) -> Result<(), GuardError> {
        match kind {
            Kind::Fixed(bytes) => self.take(name, bytes).map(drop),
            Kind::Text => self.text(name).map(drop),
            Kind::Blob => {
                let bytes = self.long_length(name)?;
                self.take(name, bytes).map(drop)
            }
            Kind::Array(&Kind::Fixed(bytes)) => {
                let count = self.count(name)?;
                // No overflow: the count is at most the number of bytes there.
                self.take(name, count * bytes).map(drop)
            }
            Kind::Array(&Kind::Struct(fields)) => (0..self.count(name)?).try_for_each(|_| self.fields(fields)),
            Kind::Array(&item) => (0..self.count(name)?).try_for_each(|_| self.value(name, item)),
            Kind::Struct(fields) => self.fields(fields),
            Kind::Optional(fields) => match self.take(name, 1)? {
                [1] => self.fields(fields),
                _ => Ok(()),
            },
        }
    }

    /// Walks tagged fields. Known ones must fill their declared size exactly, because the decoder goes by the type
    /// and not by the size.
    fn tagged_fields(&mut self, fields: &'static [Field]) -> Result<(), GuardError> {
        let count = self.varint("tagged fields")?;
        for _ in 0..count {
            self.spend(1)?;
            let tag = self.varint("tag")?;
            let size = self.varint("tagged field")?;
            let known = fields.iter().find(|field| field.tag == Some(tag) && field.is_in(self.version));
            let value = self.take("tagged field", size as usize)?;
            if let Some(field) = known {
                let after = std::mem::replace(&mut self.rest, value);
                self.value(field.name, field.kind)?;
                if !self.rest.is_empty() {
                    return Err(self.bad_tag(tag));
                }
                self.rest = after;
            }
        }
        Ok(())
    }

    /// Returns the bytes of a string. Null counts as empty.
    pub(super) fn text(&mut self, name: &'static str) -> Result<&'a [u8], GuardError> {
        let bytes = if self.flexible {
            self.long_length(name)?
        } else {
            let [a, b] = self.array(name)?;
            self.length(name, i64::from(i16::from_be_bytes([a, b])))?
        };
        let text = self.take(name, bytes)?;
        if bytes > self.text_bytes_max {
            let (api, version, max) = (self.api, self.version, self.text_bytes_max);
            return Err(GuardError::LongText { api, version, field: name, length: bytes, max });
        }
        if !text.is_ascii() && str::from_utf8(text).is_err() {
            // Each byte may become three. The length, and the size of a tagged field around it, may gain a byte.
            self.growth_bytes += 2 * bytes + 2;
        }
        Ok(text)
    }

    /// Returns the length of bytes, of an array, or of a flexible string. Null counts as 0.
    fn long_length(&mut self, name: &'static str) -> Result<usize, GuardError> {
        if self.flexible {
            Ok((self.varint(name)? as usize).saturating_sub(1))
        } else {
            let bytes = self.array(name)?;
            self.length(name, i64::from(i32::from_be_bytes(bytes)))
        }
    }

    fn length(&self, name: &'static str, length: i64) -> Result<usize, GuardError> {
        match length {
            -1 => Ok(0),
            _ => usize::try_from(length).map_err(|_| GuardError::BadLength {
                api: self.api,
                version: self.version,
                field: name,
                length,
            }),
        }
    }

    /// Returns an array's length. Every element takes at least one byte, so a count above the number of bytes left is
    /// false.
    pub(super) fn count(&mut self, name: &'static str) -> Result<usize, GuardError> {
        let count = self.long_length(name)?;
        if count > self.rest.len() {
            return Err(self.short(name, count));
        }
        self.spend(count)?;
        Ok(count)
    }

    fn spend(&mut self, elements: usize) -> Result<(), GuardError> {
        self.elements_left = self.elements_left.checked_sub(elements).ok_or(GuardError::TooManyElements {
            api: self.api,
            version: self.version,
            max: self.elements_max,
        })?;
        Ok(())
    }

    pub(super) fn varint(&mut self, name: &'static str) -> Result<u32, GuardError> {
        let mut value = 0u32;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.array(name)?;
            // The fifth byte has room for four bits.
            if shift == 28 && byte > 0x0f {
                break;
            }
            value |= u32::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(GuardError::BadVarint { api: self.api, version: self.version, field: name })
    }

    fn array<const N: usize>(&mut self, name: &'static str) -> Result<[u8; N], GuardError> {
        match self.rest.split_first_chunk::<N>() {
            Some((bytes, rest)) => {
                self.rest = rest;
                Ok(*bytes)
            }
            None => Err(self.short(name, N)),
        }
    }

    pub(super) fn take(&mut self, name: &'static str, bytes: usize) -> Result<&'a [u8], GuardError> {
        match self.rest.split_at_checked(bytes) {
            Some((taken, rest)) => {
                self.rest = rest;
                Ok(taken)
            }
            None => Err(self.short(name, bytes)),
        }
    }

    fn short(&self, field: &'static str, needed: usize) -> GuardError {
        GuardError::Short { api: self.api, version: self.version, field, needed, there: self.rest.len() }
    }

    fn bad_tag(&self, tag: u32) -> GuardError {
        GuardError::BadTag { api: self.api, version: self.version, tag }
    }
}
