//! A checked request for a page of records.

use super::filter::{Data, Filter, Unsearched};
use crate::hidden::HIDDEN;
use highwater_budget::Piece;
use highwater_proto::admin::ListRecordsRequest;
use highwater_records::record::Record;
use highwater_registry::access::Access;
use highwater_registry::readable::Decoded;
use highwater_registry::view::View;
use highwater_schema::framing::Part;
use highwater_schema::json::Json;
use regex::bytes::{Regex, RegexBuilder};
use std::cell::LazyCell;
use std::collections::BTreeMap;
use tonic::Status;

const LIMIT_DEFAULT: u32 = 50;
const LIMIT_MAX: u32 = 1_000;
const FIELD_BYTES_DEFAULT: u32 = 16 << 10;
const FIELD_BYTES_MAX: u32 = 1 << 20;
const SEARCH_BYTES_MAX: usize = 1_024;
/// A cursor beyond the end of any log. JavaScript's numbers hold it exactly.
const LOG_END: i64 = (1 << 53) - 1;

pub(crate) struct Query {
    pub forward: bool,
    pub limit: usize,
    /// `None` for a whole record.
    pub field_bytes_max: Option<usize>,
    search: Option<Regex>,
    filter: Filter,
    /// The registry, the caller's access to it, and the topic's name, if records are decoded.
    schemas: Option<(View, Access, String)>,
    cursors: BTreeMap<i32, i64>,
    /// The start of partitions without a cursor.
    start: Start,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Start {
    /// An offset outside of the log stands for the nearer end of the log.
    Offset(i64),
    /// The place before the first record at or after this time, in milliseconds since 1970.
    Time(i64),
}

impl Query {
    pub(crate) fn of(request: &ListRecordsRequest) -> Result<Query, Status> {
        let offsets = request.cursors.iter().map(|cursor| cursor.offset);
        if offsets.chain(request.offset).chain(request.time_ms).any(|number| number < 0) {
            return Err(Status::invalid_argument("an offset or a time cannot be negative"));
        }
        if request.whole && (request.partition.is_none() || request.local_partitions.len() > 1) {
            return Err(Status::invalid_argument("a whole record can be listed only from one partition"));
        }
        let bounded = |given: u32, default, max| (if given == 0 { default } else { given.min(max) }) as usize;
        Ok(Query {
            forward: request.forward,
            limit: if request.whole { 1 } else { bounded(request.limit, LIMIT_DEFAULT, LIMIT_MAX) },
            field_bytes_max: (!request.whole)
                .then(|| bounded(request.field_bytes_max, FIELD_BYTES_DEFAULT, FIELD_BYTES_MAX)),
            search: (!request.search.is_empty()).then(|| pattern(&request.search)).transpose()?,
            filter: Filter::parse(&request.filter).map_err(Status::invalid_argument)?,
            schemas: None,
            cursors: request.cursors.iter().map(|cursor| (cursor.partition, cursor.offset)).collect(),
            start: match (request.offset, request.time_ms) {
                (Some(offset), _) => Start::Offset(offset),
                (None, Some(time_ms)) => Start::Time(time_ms),
                (None, None) => Start::Offset(if request.forward { 0 } else { LOG_END }),
            },
        })
    }

    pub(crate) fn start_of(&self, partition: i32) -> Start {
        self.cursors.get(&partition).map_or(self.start, |offset| Start::Offset(*offset))
    }

    pub(crate) fn with_schemas(self, view: View, access: Access, topic: &str) -> Query {
        Query { schemas: Some((view, access, topic.to_string())), ..self }
    }

    /// Returns `None` if records are not decoded, or if this part names no known schema.
    pub(crate) fn decode(&self, record: &Record<'_>, part: Part) -> Option<Decoded> {
        let (view, access, topic) = self.schemas.as_ref()?;
        let mut decoded = view.decode(access, topic, part, bytes_of(record, part)?, record.raw_headers())?;
        if !access.lists(&decoded.schema.subject) {
            decoded.schema.subject = HIDDEN.into();
        }
        Some(decoded)
    }

    /// Tells whether also those records are decoded that are not listed.
    pub(crate) fn decodes_all(&self) -> bool {
        self.schemas.is_some() && (self.search.is_some() || !self.filter.is_empty())
    }

    pub(crate) fn filtered_fields(&self) -> impl Iterator<Item = &str> {
        self.filter.fields()
    }

    /// Tells whether the record has the search's text and passes the filter, before any cut. `seen` gets each field of
    /// the filter that the record has.
    pub(crate) fn matches(&self, record: &Record<'_>, seen: impl FnMut(&str)) -> Result<bool, Unsearched> {
        if self.search.is_none() && self.filter.is_empty() {
            return Ok(true);
        }
        let [key, value] = Part::BOTH.map(|part| LazyCell::new(move || self.decode(record, part)));
        let has_text = self.search.as_ref().map_or(Ok(true), |search| {
            let headers = record.raw_headers().flat_map(|(key, value)| [Some(key), value]);
            let has = |decoded: &Decoded| decoded.json.as_ref().is_ok_and(|json| search.is_match(json.as_bytes()));
            let is_found =
                [record.key, record.value].into_iter().chain(headers).flatten().any(|bytes| search.is_match(bytes))
                    || [&key, &value].into_iter().any(|decoded| decoded.as_ref().is_some_and(has));
            // A number in a key often seems to name a schema, so only the value counts.
            match !is_found && value.as_ref().is_some_and(|value| value.json.is_err()) {
                true => Err(Unsearched::Undecodable),
                false => Ok(is_found),
            }
        });
        let data = |part| data_of(part, bytes_of(record, part), if part == Part::Key { &key } else { &value }.as_ref());
        match (has_text, self.filter.passes(data, seen)) {
            (Ok(false), _) | (_, Ok(false)) => Ok(false),
            (has_text, passes) => has_text.and(passes),
        }
    }

    /// Tells whether a record of `time_ms` is listed before one of `other_ms` from another partition.
    pub(crate) fn comes_before(&self, time_ms: i64, other_ms: i64) -> bool {
        if self.forward { time_ms < other_ms } else { time_ms > other_ms }
    }
}

fn data_of(part: Part, bytes: Option<&[u8]>, decoded: Option<&Decoded>) -> Result<Data, Unsearched> {
    let text = match (decoded.map(|decoded| &decoded.json), bytes) {
        (Some(Ok(json)), _) => json.as_str(),
        (_, None) => return Ok(Data::Json(Json::Null, None)),
        (Some(Err(_)), _) | (_, Some([0 | 1, ..])) => return Err(Unsearched::Undecodable),
        (None, Some(bytes)) => str::from_utf8(bytes).map_err(|_| Unsearched::Undecodable)?,
    };
    if Json::tree_bytes(text.as_bytes()) > Piece::FilteredValue.bytes_max() {
        return Err(Unsearched::TooLarge);
    }
    Ok(match (Json::parse(text), decoded) {
        (Ok(json), Some(decoded)) => Data::Json(json, decoded.parsed.clone()),
        (Err(_), Some(_)) => return Err(Unsearched::TooLarge),
        // A plain key such as 1.10 is a text, although JSON would read it as a number.
        (Ok(json), None) if part == Part::Value || !matches!(json, Json::Number(_)) => Data::Json(json, None),
        (_, None) => Data::Text(Json::Text(text.to_string())),
    })
}

fn bytes_of<'a>(record: &Record<'a>, part: Part) -> Option<&'a [u8]> {
    if part == Part::Key { record.key } else { record.value }
}

/// Returns a pattern for the text's bytes, in any ASCII letter case.
fn pattern(text: &str) -> Result<Regex, Status> {
    if text.len() > SEARCH_BYTES_MAX {
        return Err(Status::invalid_argument(format!("the text to search for may have {SEARCH_BYTES_MAX} bytes")));
    }
    let literal: String = text.bytes().map(|byte| format!(r"\x{byte:02x}")).collect();
    let built = RegexBuilder::new(&literal).unicode(false).case_insensitive(true).build();
    built.map_err(|error| Status::invalid_argument(format!("cannot search for this text: {error}")))
}
