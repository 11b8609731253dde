//! The filters by which templates show numbers, times and bytes. Each shows `none` as a dash.

use highwater_admin_api::access::{acl_message, sentence};
use highwater_platform::clock;
use highwater_proto::admin as proto;
use highwater_text::escape::{escaped, escaped_except, escaped_json};
use highwater_text::{amounts, quoting, times};
use minijinja::{Environment, HtmlEscape, Value};

const NONE: &str = "–";

pub(crate) fn register(environment: &mut Environment<'static>) {
    let of_number = |show: fn(f64) -> String| move |value: Option<f64>| value.map_or(NONE.to_string(), show);
    environment.add_filter("size", of_number(amounts::bytes));
    environment.add_filter("short", of_number(amounts::short_count));
    environment.add_filter("duration", of_number(amounts::duration));
    environment.add_filter("exact", |value: Option<i64>| value.map_or(NONE.to_string(), exact));
    environment.add_filter("counted", |count: Option<i64>, noun: &str| {
        format!("{} {noun}{}", count.map_or(NONE.to_string(), exact), if count == Some(1) { "" } else { "s" })
    });
    environment.add_filter("utc", |at_ms: Option<i64>| at_ms.and_then(utc).unwrap_or_else(|| NONE.to_string()));
    environment.add_filter("ago", |at_ms: Option<i64>| at_ms.map_or(NONE.to_string(), ago));
    // These keep their line feeds, which the environment's formatter would escape.
    let of_bytes = |show: fn(&[u8]) -> String| {
        move |value: Value| Value::from_safe_string(HtmlEscape(&show(value.as_bytes().unwrap_or_default())).to_string())
    };
    environment.add_filter("as_text", of_bytes(as_text));
    environment.add_filter("as_json", of_bytes(as_json));
    environment.add_filter("as_hex", of_bytes(as_hex));
    environment.add_filter("escaped_values", |map: Value| escaped_values(&map));
    // The built-in `tojson` marks its result as safe, and leaves quotes that would end an attribute.
    environment.add_filter("json", |value: Value| escaped_json(serde_json::to_string(&value).unwrap_or_default()));
    environment.add_test("containing", |text: String, part: String| text.to_lowercase().contains(&part.to_lowercase()));
    environment.add_test("deletes_records", |config: String| super::actions::deletes_records(&config));
    environment.add_filter("reference", |reference: Value| {
        let field = |name| reference.get_attr(name).unwrap_or_default();
        format!("{}={}:{}", field("name"), field("subject"), field("version"))
    });
    environment.add_filter("quoted", |word: &str| quoting::quote(word));
    environment.add_filter("sentence", |acl: Value| acl_sentence(&acl));
}

/// Returns the entries of a map whose texts need escapes, with those escapes. Dialogs show them in place of the texts.
fn escaped_values(map: &Value) -> Value {
    Value::from_pairs(map.try_iter().into_iter().flatten().filter_map(|key| {
        let text = map.get_item(&key).ok()?.to_string();
        let shown = escaped(&text).into_owned();
        (shown != text).then(|| (key.to_string(), Value::from(shown)))
    }))
}

fn exact(number: i64) -> String {
    format!("{}{}", if number < 0 { "-" } else { "" }, amounts::thousands(number.unsigned_abs()))
}

fn utc(at_ms: i64) -> Option<String> {
    (0..=times::YEAR_9999_END_MS).contains(&at_ms).then(|| times::shown_with_ms(at_ms))
}

fn ago(at_ms: i64) -> String {
    match clock::wall_ms().saturating_sub(at_ms) / 1_000 {
        ..=2 => "just now".to_string(),
        seconds => amounts::ago(seconds * 1_000),
    }
}

/// Shows bytes as text. Invalid UTF-8, and characters that would hide or reorder text, appear as escapes.
fn as_text(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        text.push_str(&escaped_except(chunk.valid(), &['\n', '\t']));
        text.extend(chunk.invalid().iter().map(|byte| format!("\\x{byte:02x}")));
    }
    text
}

/// Indents JSON, and shows anything else as text. It moves only blanks, so long numbers and the order of keys stay.
fn as_json(bytes: &[u8]) -> String {
    const INDENT_MAX: usize = 16;
    if serde_json::from_slice::<serde::de::IgnoredAny>(bytes).is_err() {
        return as_text(bytes);
    }
    let (mut shown, mut depth, mut in_string, mut is_escaped) = (Vec::new(), 0_usize, false, false);
    let new_line = |shown: &mut Vec<u8>, depth: usize| {
        shown.push(b'\n');
        shown.extend(std::iter::repeat_n(b' ', 2 * depth.min(INDENT_MAX)));
    };
    for &byte in bytes {
        match byte {
            _ if in_string => {
                shown.push(byte);
                in_string = is_escaped || byte != b'"';
                is_escaped = !is_escaped && byte == b'\\';
            }
            b'{' | b'[' | b',' => {
                depth += usize::from(byte != b',');
                shown.push(byte);
                new_line(&mut shown, depth);
            }
            b'}' | b']' => {
                depth = depth.saturating_sub(1);
                shown.truncate(shown.trim_ascii_end().len());
                if !matches!(shown.last(), Some(b'{' | b'[')) {
                    new_line(&mut shown, depth);
                }
                shown.push(byte);
            }
            b':' => shown.extend(b": "),
            _ if byte.is_ascii_whitespace() => {}
            _ => {
                in_string = byte == b'"';
                shown.push(byte);
            }
        }
    }
    as_text(&shown)
}

fn as_hex(bytes: &[u8]) -> String {
    let line = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(" ");
    bytes.chunks(16).map(line).collect::<Vec<_>>().join("\n")
}

/// Returns the ACL as the sentence that `highwater acl` prints and reads.
fn acl_sentence(acl: &Value) -> String {
    let field = |name| acl.get_attr(name).unwrap_or_default();
    let message = proto::Acl {
        principal: field("principal").to_string(),
        host: field("host").to_string(),
        deny: field("deny").is_true(),
        operation: field("operation").to_string(),
        resource_type: field("resource_type").to_string(),
        name: field("name").to_string(),
        prefixed: field("prefixed").is_true(),
    };
    acl_message::decode(&message).map_or_else(|reason| reason, |acl| sentence::write(&acl))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_times_are_exact() {
        assert_eq!([0, -1_000, i64::MAX].map(exact), ["0", "-1,000", "9,223,372,036,854,775,807"]);
        assert_eq!([1_001, -1, i64::MAX].map(utc), [Some("1970-01-01 00:00:01.001".into()), None, None]);
    }

    #[test]
    fn no_byte_of_a_record_is_hidden() {
        assert_eq!(as_text(b"a\n\xff\0\xe2\x80\xae"), "a\n\\xff\\u{0}\\u{202e}");
        assert_eq!(as_hex(&[0, 255]), "00 ff");
        let json = br#"{"b":12345678901234567890123, "a":["x\",{", {}]}"#;
        assert_eq!(as_json(json), "{\n  \"b\": 12345678901234567890123,\n  \"a\": [\n    \"x\\\",{\",\n    {}\n  ]\n}");
        assert_eq!(as_json(b"{no"), "{no");
    }
}
