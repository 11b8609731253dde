//! The guard's entries, which take a whole body.

use super::repair;
use super::walk::{GuardError, Walk};
use crate::apis::{self, Api};
use crate::layout::Field;
use crate::lossy::TEXT_BYTES_MAX;
use bytes::Bytes;

/// The most array elements and tagged fields that one request may hold in all. The largest decoded element takes a
/// few hundred bytes, so the decoder allocates at most tens of MiB for one request.
pub const REQUEST_ELEMENTS_MAX: usize = 200_000;

/// The same limit for a response. It is higher, because we chose the cluster that sends it, and Metadata of 100,000
/// partitions must pass.
const RESPONSE_ELEMENTS_MAX: usize = 4_000_000;

/// The figures from which the memory of a decoded request follows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Weight {
    /// Array elements and tagged fields.
    pub elements: usize,
    /// Is above 0 if strings must be replaced. The decoder then reads a copy that is at most this much longer.
    pub growth_bytes: usize,
}

/// Checks that `body`, which follows the request header, is safe to decode.
pub fn check_request(key: i16, version: i16, body: &[u8]) -> Result<(), GuardError> {
    weigh_request(key, version, body).map(drop)
}

/// Works like [`check_request`], and tells how large the decoded request will be.
pub fn weigh_request(key: i16, version: i16, body: &[u8]) -> Result<Weight, GuardError> {
    let api = served(key, version)?;
    // A longer string, once stored, would make the responses of other clients unencodable.
    let mut walk = Walk::new(api, version, body, REQUEST_ELEMENTS_MAX, TEXT_BYTES_MAX);
    // Bytes after the last field are ignored, as in Kafka. librdkafka leaves three bytes behind a request for the
    // metadata of all topics.
    walk.fields(api.request)?;
    Ok(Weight { elements: walk.elements(), growth_bytes: walk.growth_bytes })
}

/// Checks that `body`, which follows the response header, is safe to decode.
pub fn check_response(key: i16, version: i16, body: &[u8]) -> Result<(), GuardError> {
    response_growth(served(key, version)?, version, body).map(drop)
}

/// Checks the body of a request, and returns it with all strings in UTF-8.
pub(crate) fn decodable_request(key: i16, version: i16, body: Bytes) -> Result<Bytes, GuardError> {
    match weigh_request(key, version, &body)?.growth_bytes {
        0 => Ok(body),
        growth_bytes => {
            let api = served(key, version)?;
            repaired(api, api.request, version, &body, growth_bytes)
        }
    }
}

/// Checks the body of a response, and returns it with all strings in UTF-8.
pub(crate) fn decodable_response(key: i16, version: i16, body: Bytes) -> Result<Bytes, GuardError> {
    let api = served(key, version)?;
    match response_growth(api, version, &body)? {
        0 => Ok(body),
        growth_bytes => repaired(api, api.response, version, &body, growth_bytes),
    }
}

/// Returns the position of the four bytes of `throttle_time_ms` in a response's body, if this version has them.
pub(crate) fn find_throttle_time(key: i16, version: i16, body: &[u8]) -> Option<usize> {
    let api = apis::get(key)?;
    let mut walk = Walk::new(api, version, body, usize::MAX, usize::MAX);
    for field in api.response.iter().filter(|field| field.tag.is_none() && field.is_in(version)) {
        let at = body.len() - walk.rest.len();
        walk.value(field.name, field.kind).ok()?;
        if field.name == "throttle_time_ms" {
            return Some(at);
        }
    }
    None
}

fn response_growth(api: &Api, version: i16, body: &[u8]) -> Result<usize, GuardError> {
    let mut walk = Walk::new(api, version, body, RESPONSE_ELEMENTS_MAX, usize::MAX);
    walk.fields(api.response)?;
    Ok(walk.growth_bytes)
}

#[cold]
fn repaired(
    api: &Api,
    fields: &'static [Field],
    version: i16,
    body: &[u8],
    growth_bytes: usize,
) -> Result<Bytes, GuardError> {
    let mut walk = Walk::new(api, version, body, usize::MAX, usize::MAX);
    let mut out = Vec::with_capacity(body.len() + growth_bytes);
    repair::copy_fields(&mut walk, fields, &mut out)?;
    out.extend_from_slice(walk.rest);
    Ok(out.into())
}

fn served(key: i16, version: i16) -> Result<&'static Api, GuardError> {
    let api = apis::get(key).ok_or(GuardError::UnknownKey(key))?;
    if !api.serves(version) {
        return Err(GuardError::UnknownVersion { api: api.name, version, min: api.min, max: api.max });
    }
    Ok(api)
}
