//! A checked request for a page of records.

use highwater_proto::admin::ListRecordsRequest;
use highwater_records::record::Record;
use regex::bytes::{Regex, RegexBuilder};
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

    /// Tells whether the search finds its text in the record, before any cut. Without a search, all records match.
    pub(crate) fn matches(&self, record: &Record<'_>) -> bool {
        let Some(search) = &self.search else { return true };
        let headers = record.headers().flat_map(|(key, value)| [Some(key.as_bytes()), value]);
        [record.key, record.value].into_iter().chain(headers).flatten().any(|bytes| search.is_match(bytes))
    }

    /// Tells whether a record of `time_ms` is listed before one of `other_ms` from another partition.
    pub(crate) fn comes_before(&self, time_ms: i64, other_ms: i64) -> bool {
        if self.forward { time_ms < other_ms } else { time_ms > other_ms }
    }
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
