//! The guard's walk over a body. It allocates nothing and reads each byte of the lengths once.

use crate::apis::{self, Api};
use crate::layout::{Field, Kind};

/// The most array elements and tagged fields that one request may hold in all. The largest decoded element takes a
/// few hundred bytes, so the decoder allocates at most tens of MiB for one request.
pub const REQUEST_ELEMENTS_MAX: usize = 200_000;

/// The same limit for a response. It is higher, because we chose the cluster that sends it, and Metadata of 100,000
/// partitions must pass.
pub(crate) const RESPONSE_ELEMENTS_MAX: usize = 4_000_000;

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
    #[error("{api} v{version}: {field} has a varint of more than 32 bits")]
    BadVarint { api: &'static str, version: i16, field: &'static str },
    #[error("{api} v{version}: tagged field {tag} has the wrong size")]
    BadTag { api: &'static str, version: i16, tag: u32 },
    #[error("{api} v{version}: more than {max} elements")]
    TooManyElements { api: &'static str, version: i16, max: usize },
}

/// Checks that `body`, which follows the request header, is safe to decode.
pub fn check_request(key: i16, version: i16, body: &[u8]) -> Result<(), GuardError> {
    count_elements(key, version, body).map(drop)
}

/// Works like [`check_request`], and returns the number of array elements and tagged fields.
pub fn count_elements(key: i16, version: i16, body: &[u8]) -> Result<usize, GuardError> {
    let api = served(key, version)?;
    let mut walk = Walk::new(api, version, body, REQUEST_ELEMENTS_MAX);
    // Bytes after the last field are ignored, as in Kafka. librdkafka leaves three bytes behind a request for the
    // metadata of all topics.
    walk.fields(api.request)?;
    Ok(REQUEST_ELEMENTS_MAX - walk.elements_left)
}

/// Checks that `body`, which follows the response header, is safe to decode.
pub fn check_response(key: i16, version: i16, body: &[u8]) -> Result<(), GuardError> {
    let api = served(key, version)?;
    Walk::new(api, version, body, RESPONSE_ELEMENTS_MAX).fields(api.response)
}

/// Returns the position of the four bytes of `throttle_time_ms` in a response's body, if this version has them.
pub(crate) fn find_throttle_time(key: i16, version: i16, body: &[u8]) -> Option<usize> {
    let api = apis::get(key)?;
    let mut walk = Walk::new(api, version, body, usize::MAX);
    for field in api.response.iter().filter(|field| field.tag.is_none() && field.is_in(version)) {
        let at = body.len() - walk.rest.len();
        walk.value(field.name, field.kind).ok()?;
        if field.name == "throttle_time_ms" {
            return Some(at);
        }
    }
    None
}

fn served(key: i16, version: i16) -> Result<&'static Api, GuardError> {
    let api = apis::get(key).ok_or(GuardError::UnknownKey(key))?;
    if !api.serves(version) {
        return Err(GuardError::UnknownVersion { api: api.name, version, min: api.min, max: api.max });
    }
    Ok(api)
}

/// One walk over a body. Invariant: `rest` is the part that is not walked yet. Recursion is only as deep as the
/// layout.
struct Walk<'a> {
    api: &'static str,
    version: i16,
    flexible: bool,
    rest: &'a [u8],
    elements_max: usize,
    elements_left: usize,
}

impl<'a> Walk<'a> {
    fn new(api: &Api, version: i16, body: &'a [u8], elements_max: usize) -> Self {
        let flexible = api.is_flexible(version);
        Walk { api: api.name, version, flexible, rest: body, elements_max, elements_left: elements_max }
    }

    fn fields(&mut self, fields: &'static [Field]) -> Result<(), GuardError> {
        for field in fields {
            if field.tag.is_none() && field.is_in(self.version) {
                self.value(field.name, field.kind)?;
            }
        }
        if self.flexible { self.tagged_fields(fields) } else { Ok(()) }
    }

    fn value(&mut self, name: &'static str, kind: Kind) -> Result<(), GuardError> {
        match kind {
            Kind::Fixed(bytes) => self.take(name, bytes).map(drop),
            Kind::Text => self.text(name),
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

    fn text(&mut self, name: &'static str) -> Result<(), GuardError> {
        let bytes = if self.flexible {
            self.long_length(name)?
        } else {
            let [a, b] = self.array(name)?;
            self.length(name, i64::from(i16::from_be_bytes([a, b])))?
        };
        self.take(name, bytes).map(drop)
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
    fn count(&mut self, name: &'static str) -> Result<usize, GuardError> {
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

    fn varint(&mut self, name: &'static str) -> Result<u32, GuardError> {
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

    fn take(&mut self, name: &'static str, bytes: usize) -> Result<&'a [u8], GuardError> {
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
