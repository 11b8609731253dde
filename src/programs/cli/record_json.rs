//! A record as a line of JSON: `consume -o json` writes it, and `produce --json` reads it back without loss.

use super::record_bytes;
use super::record_schemas::Decoded;
use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use highwater_client::consumer::ReceivedRecord;
use highwater_client::producer::RecordToSend;
use highwater_schema::framing::Part;
use highwater_schema::json::Json;
use serde_json::{Map, Value, json};

const RECORD_FIELDS: [&str; 9] =
    ["key", "key_hex", "value", "value_hex", "headers", "timestamp_ms", "partition", "offset", "delivery_count"];
const EXAMPLE: &str = r#"{"key": "alice", "value": "a book"}"#;

/// Returns a record's line. A decoded key or value stands there as JSON, with the order of its fields and all its
/// digits.
pub(crate) fn line(partition: usize, record: &ReceivedRecord, decoded: &[Option<Decoded>; 2]) -> String {
    let (mut object, mut more) = (write(partition, record), String::new());
    for (name, decoded) in Part::BOTH.map(Part::name).into_iter().zip(decoded) {
        if let (Some(Decoded { id, json }), Some(object)) = (decoded, object.as_object_mut()) {
            object.retain(|key, _| !key.starts_with(name));
            more += &format!(r#","{name}":{json},"{name}_schema_id":{id}"#);
        }
    }
    let mut line = object.to_string();
    line.insert_str(line.len() - 1, &more);
    line
}

/// Turns the JSON of these parts into strings, as [`read`] takes them.
pub(crate) fn quote_decoded(line: &[u8], parts: &[Part]) -> anyhow::Result<String> {
    let mut json = Json::parse_unique(str::from_utf8(line).context("is not UTF-8")?)?;
    if let Json::Object(object) = &mut json {
        for name in parts.iter().map(|part| part.name()) {
            ensure!(!object.contains_key(&format!("{name}_hex")), "has `{name}_hex`, but a subject takes only JSON");
            // A null with an id is a value of its schema, and no tombstone.
            let is_decoded = object.shift_remove(&format!("{name}_schema_id")).is_some();
            if let Some(value) = object.get_mut(name).filter(|value| is_decoded || **value != Json::Null) {
                *value = Json::Text(value.to_string());
            }
        }
    }
    Ok(json.to_string())
}

/// Bytes that are not text become hexadecimal digits under another name. Headers are a list, because keys may repeat.
fn write(partition: usize, record: &ReceivedRecord) -> Value {
    let with_fields = |mut object: Value, key: Option<&[u8]>, value: Option<&[u8]>| {
        record_bytes::put(&mut object, "key", key);
        record_bytes::put(&mut object, "value", value);
        object
    };
    let place = json!({ "partition": partition, "offset": record.offset, "timestamp_ms": record.timestamp_ms });
    let mut object = with_fields(place, record.key.as_deref(), record.value.as_deref());
    let headers = record.headers.iter().map(|(key, value)| with_fields(json!({}), Some(&key[..]), value.as_deref()));
    object["headers"] = headers.collect();
    if let Some(count) = record.delivery_count {
        object["delivery_count"] = count.into();
    }
    object
}

/// Returns the record of a line, with the partition that the line names.
pub(crate) fn read(line: &[u8]) -> anyhow::Result<RecordToSend> {
    let value: Value = serde_json::from_slice(line).context("is not JSON; each record needs a line of its own")?;
    for (field, flag) in [("key_schema_id", "--key-subject"), ("value_schema_id", "--subject")] {
        ensure!(value.get(field).is_none(), "is decoded; give {flag}, or leave out --decode when you consume");
    }
    let object = fields(&value, &RECORD_FIELDS)?;
    // A forgotten value must not become a tombstone, which deletes its key.
    ensure!(object.contains_key("value") || object.contains_key("value_hex"), "has no `value`; a tombstone has null");
    let given = |name: &str| object.get(name).filter(|value| !value.is_null());
    let time = |value: &Value| value.as_i64().filter(|ms| *ms >= -1).context("`timestamp_ms` must be milliseconds");
    let partition = |value: &Value| {
        value.as_u64().and_then(|number| usize::try_from(number).ok()).context("`partition` must be a number from 0 on")
    };
    let headers = given("headers").map(|list| list.as_array().context("`headers` must be a list")).transpose()?;
    Ok(RecordToSend {
        key: bytes(object, "key")?,
        value: bytes(object, "value")?,
        headers: headers.into_iter().flatten().map(header).collect::<Result<_, _>>().context("in `headers`")?,
        timestamp_ms: given("timestamp_ms").map(time).transpose()?,
        partition: given("partition").map(partition).transpose()?,
    })
}

fn header(value: &Value) -> anyhow::Result<(Bytes, Option<Bytes>)> {
    let object = fields(value, &RECORD_FIELDS[..4])?;
    Ok((bytes(object, "key")?.context("a header needs a `key`")?, bytes(object, "value")?))
}

fn fields<'a>(value: &'a Value, known: &[&str]) -> anyhow::Result<&'a Map<String, Value>> {
    let object = value.as_object().with_context(|| format!("expected an object such as {EXAMPLE}"))?;
    match object.keys().find(|name| !known.contains(&name.as_str())) {
        Some(name) => bail!("has the unknown field {name:?}; expected an object such as {EXAMPLE}"),
        None => Ok(object),
    }
}

/// Reads the field `name` as text, or `name_hex` as hexadecimal digits.
fn bytes(object: &Map<String, Value>, name: &str) -> anyhow::Result<Option<Bytes>> {
    match (object.get(name), object.get(&format!("{name}_hex"))) {
        (None | Some(Value::Null), None) => Ok(None),
        (Some(Value::String(text)), None) => Ok(Some(Bytes::copy_from_slice(text.as_bytes()))),
        (Some(_), None) => bail!("`{name}` must be a string or null; write JSON data as a string"),
        (None, Some(digits)) => {
            let read = digits.as_str().and_then(from_hex);
            read.map(Some).with_context(|| format!("`{name}_hex` must be pairs of hexadecimal digits"))
        }
        (Some(_), Some(_)) => bail!("has both `{name}` and `{name}_hex`"),
    }
}

fn from_hex(digits: &str) -> Option<Bytes> {
    let (pairs, odd) = digits.as_bytes().as_chunks::<2>();
    let digit = |byte: u8| char::from(byte).to_digit(16);
    let bytes = pairs.iter().map(|[high, low]| u8::try_from(digit(*high)? * 16 + digit(*low)?).ok());
    bytes.collect::<Option<Vec<u8>>>().filter(|_| odd.is_empty()).map(Bytes::from)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::escaped_json;
    use proptest::prelude::*;
    use proptest::{collection, option};

    fn field() -> impl Strategy<Value = Bytes> {
        prop_oneof![any::<Vec<u8>>().prop_map(Bytes::from), "(?s).{0,9}".prop_map(Bytes::from)]
    }

    proptest! {
        #[test]
        fn every_record_survives_the_round_trip(
            (key, value) in (option::of(field()), option::of(field())),
            headers in collection::vec((field(), option::of(field())), 0..4),
            timestamp_ms in -1..i64::MAX,
        ) {
            let record = ReceivedRecord { offset: 1, timestamp_ms, key, value, headers, ..ReceivedRecord::default() };
            let line = escaped_json(write(3, &record).to_string());
            let copy = read(line.as_bytes()).unwrap();
            prop_assert!(!line.contains('\n'));
            prop_assert_eq!((copy.key, copy.value, copy.headers), (record.key, record.value, record.headers));
            prop_assert_eq!((copy.timestamp_ms, copy.partition), (Some(timestamp_ms), Some(3)));
        }
    }

    #[test]
    fn a_line_that_is_no_record_is_refused() {
        for (line, words) in [
            ("a book", "not JSON"),
            (r#"{"order": 1}"#, "unknown field \"order\""),
            (r#"{"key": "a"}"#, "no `value`"),
            (r#"{"value": {"a": 1}}"#, "must be a string"),
            (r#"{"value_hex": "abc"}"#, "pairs"),
            (r#"{"value": "", "value_hex": ""}"#, "both"),
            (r#"{"value": "", "timestamp_ms": -2}"#, "milliseconds"),
            (r#"{"value": "", "headers": [{"value": "a"}]}"#, "needs a `key`"),
        ] {
            let error = format!("{:#}", read(line.as_bytes()).unwrap_err());
            assert!(error.contains(words), "{line}: {error}");
        }
    }
}
