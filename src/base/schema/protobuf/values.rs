//! Checks a record and converts it. If its indexes may name several messages, the data decides between them.

use super::indexes::{self, CANDIDATES_MAX, Candidate};
use super::link::ProtobufSchema;
use super::types::MessageType;
use super::wire::Fit;
use super::{from_json, to_json, wire};
use crate::flaw::{Flaw, brief};
use crate::framing::Payload;
use crate::json::{Json, put_text};
use prost_reflect::MessageDescriptor;

/// The memory of one field while its message is converted, with the spare capacity of the lists.
const FIELD_BYTES: usize = 128;

pub(crate) fn check(schema: &ProtobufSchema, payload: Payload<'_>) -> Result<(), Flaw> {
    let (candidates, bytes) = schema.messages.candidates(payload)?;
    let mut fits = candidates.iter().enumerate().map(|(place, candidate)| fit(schema, (place, *candidate), bytes));
    match fits.next() {
        Some(Err(flaw)) if fits.all(|other| other.is_err()) => Err(flaw),
        _ => Ok(()),
    }
}

/// Almost any data fits a message as unknown fields. An unlikely one must know them all, unless it comes first.
fn fit(schema: &ProtobufSchema, (place, candidate): (usize, Candidate), bytes: &[u8]) -> Result<Fit, Flaw> {
    match wire::check(&schema.types, schema.types.at(candidate.message), bytes, 0)? {
        fit if fit.has_unknown_fields && candidate.is_unlikely && place > 0 => Err(Flaw::new("it has unknown fields")),
        fit => Ok(fit),
    }
}

/// Returns the full names of the messages that the indexes may name.
pub(crate) fn names(schema: &ProtobufSchema, payload: Payload<'_>) -> Result<Vec<String>, Flaw> {
    let (candidates, _) = schema.messages.candidates(payload)?;
    Ok(candidates.iter().map(|one| schema.types.at(one.message).descriptor.full_name().to_string()).collect())
}

/// Estimates the memory that [`to_json`] takes besides its result.
pub(crate) fn tree_bytes(schema: &ProtobufSchema, payload: Payload<'_>) -> usize {
    readings(schema, payload).map_or(0, |readings| readings.fields_max * FIELD_BYTES)
}

/// Shows each reading under the key `@ambiguous` unless all give the same JSON.
pub(crate) fn to_json(schema: &ProtobufSchema, payload: Payload<'_>) -> Result<String, Flaw> {
    let Readings { messages, bytes, are_all, .. } = readings(schema, payload)?;
    let (mut out, mut places) = (String::from("{\"@ambiguous\":{"), Vec::new());
    for message in messages {
        out += if places.is_empty() { "" } else { "," };
        put_text(&mut out, message.descriptor.full_name());
        out.push(':');
        let start = out.len();
        to_json::write(&schema.types, message, bytes, &mut out)?;
        places.push(start..out.len());
    }
    match places.split_first() {
        Some((first, others)) if are_all && others.iter().all(|other| out[other.clone()] == out[first.clone()]) => {
            out.truncate(first.end);
            out.drain(..first.start);
            Ok(out)
        }
        _ => Ok(out + "}}"),
    }
}

/// The messages that a record may hold.
struct Readings<'a, 'b> {
    messages: Vec<&'a MessageType>,
    /// False if there were too many candidates to try them all.
    are_all: bool,
    bytes: &'b [u8],
    fields_max: usize,
}

/// Prefers the messages that know all fields of the data, and then the likely ones.
fn readings<'a, 'b>(schema: &'a ProtobufSchema, payload: Payload<'b>) -> Result<Readings<'a, 'b>, Flaw> {
    let (candidates, bytes) = schema.messages.candidates(payload)?;
    let (mut fits, mut first_flaw, mut fields_max) = (Vec::new(), None, 0);
    for (place, candidate) in candidates.iter().copied().enumerate() {
        let message = schema.types.at(candidate.message);
        match fit(schema, (place, candidate), bytes) {
            Ok(fit) => {
                fits.push(((fit.has_unknown_fields, candidate.is_unlikely), message));
                fields_max = fields_max.max(fit.fields);
            }
            Err(flaw) => _ = first_flaw.get_or_insert(flaw),
        }
    }
    let best = fits.iter().map(|(rank, _)| *rank).min();
    let messages = Vec::from_iter(fits.into_iter().filter(|(rank, _)| Some(*rank) == best).map(|(_, message)| message));
    match first_flaw {
        Some(flaw) if messages.is_empty() => Err(flaw),
        _ => Ok(Readings { messages, are_all: candidates.len() <= CANDIDATES_MAX, bytes, fields_max }),
    }
}

pub(crate) fn from_json(schema: &ProtobufSchema, value: &Json, name: Option<&str>) -> Result<Vec<u8>, Flaw> {
    let (file, pool) = (&schema.of_records, schema.linked.parent_pool());
    let is_own = |message: &MessageDescriptor| message.parent_file() == *file && !message.is_map_entry();
    let descriptor = match name.map(|name| name.trim_start_matches('.')) {
        None => file.messages().next(),
        Some(name) => [name.to_string(), format!("{}.{name}", file.package_name())]
            .iter()
            .find_map(|name| pool.get_message_by_name(name).filter(is_own)),
    };
    let missing = || Flaw::new(format!("the schema has no message {}", brief(name.unwrap_or_default())).trim_end());
    let message = descriptor.and_then(|it| schema.types.named(it.full_name())).ok_or_else(missing)?;
    let bytes = from_json::encode(&schema.types, message, value)?;
    wire::check(&schema.types, message, &bytes, 0)?;
    Ok([indexes::indexes_of(&message.descriptor), bytes].concat())
}
