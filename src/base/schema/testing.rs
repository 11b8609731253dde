//! Helpers for the tests of all formats. Each returns a text, so that a table can hold results and errors alike.

use crate::Schema;
use crate::bounds::Steps;
use crate::breaks::Direction;
use crate::flaw::Flaw;
use crate::framing::Payload;
use crate::source::{Format, Import};

pub(crate) const TOO_MANY_STEPS: &str = "…it needs too many steps to be checked";

/// Compares pairs of a result and the expected text, and reports all that differ. "…" stands for any beginning.
#[track_caller]
pub(crate) fn expect<'a>(rows: impl IntoIterator<Item = (String, &'a str)>) {
    let fits = |found: &str, wanted: &str| wanted.strip_prefix('…').map_or(found == wanted, |end| found.ends_with(end));
    let wrong = rows.into_iter().enumerate().filter(|(_, (found, wanted))| !fits(found, wanted));
    let wrong = wrong.map(|(row, (found, wanted))| format!("\nrow {row}\n   found {found}\n  wanted {wanted}"));
    let report = String::from_iter(wrong);
    assert!(report.is_empty(), "{report}");
}

pub(crate) fn shown(result: Result<String, Flaw>) -> String {
    result.unwrap_or_else(|flaw| flaw.to_string())
}

pub(crate) fn imports(all: &[(&str, &str)]) -> Vec<Import> {
    all.iter().map(|(name, text)| Import { name: name.to_string(), text: text.to_string() }).collect()
}

/// Returns the stored text of a new schema, or the reason to refuse it. A stored text must stay as it is.
pub(crate) fn stored(format: Format, text: &str, imports: &[Import]) -> String {
    shown(Schema::parse(format, text, imports).and_then(|schema| {
        assert_eq!(Schema::parse(format, schema.text(), imports).unwrap().text(), schema.text());
        schema.check_as_new().map(|()| schema.text().to_string())
    }))
}

pub(crate) fn breaks(old: &Schema, new: &Schema, direction: Direction, is_lenient: bool) -> String {
    Vec::from_iter(new.breaks(old, direction, is_lenient, &mut drop).iter().map(Flaw::to_string)).join(" | ")
}

pub(crate) fn payload(bytes: &[u8]) -> Payload<'_> {
    Payload { in_header: None, bytes }
}

/// Checks the bytes, and returns them as JSON.
pub(crate) fn read(schema: &Schema, bytes: &[u8]) -> String {
    let checked = schema.check(payload(bytes), &mut Steps::for_bytes(bytes.len()));
    shown(checked.and_then(|()| schema.to_json(payload(bytes))))
}

/// Writes a value, and reads it again.
pub(crate) fn round_trip(schema: &Schema, json: &str) -> String {
    shown(schema.payload_of(json, None).map(|bytes| read(schema, &bytes)))
}

pub(crate) fn nested(open: &str, inner: &str, close: &str, levels: usize) -> String {
    format!("{}{inner}{}", open.repeat(levels), close.repeat(levels))
}

/// Joins the texts for the numbers from 0 on.
pub(crate) fn numbered(count: usize, separator: &str, text: impl Fn(usize) -> String) -> String {
    Vec::from_iter((0..count).map(text)).join(separator)
}
