//! Removes from a text what has no meaning, without reading it as a schema. So this works for texts that cannot be
//! parsed, or that are too large for it.

use crate::decimal::Decimal;
use crate::source::Format;
use std::borrow::Cow;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};

/// Java's parser of JSON takes a tenth of this.
const HASHED_DEPTH_MAX: usize = 10_000;

/// Returns the text without indentation, line breaks and comments.
pub fn compact(format: Format, text: &str) -> Cow<'_, str> {
    let mut rest = text.strip_prefix('\u{feff}').unwrap_or(text).trim_ascii();
    // A descriptor in base64 may hold two slashes.
    if format == Format::Protobuf && !rest.contains([';', '{']) {
        return rest.into();
    }
    let joins = |letter: char| letter.is_alphanumeric() || matches!(letter, '_' | '.' | '/' | '*');
    let (mut out, mut follows_gap, has_comments) = (String::new(), false, format != Format::Json);
    while let Some(first) = rest.bytes().next() {
        let (length, is_gap) = match first {
            b'"' | b'\'' => (string_length(rest.as_bytes()), false),
            b'/' if has_comments && rest.starts_with("//") => (rest.find(['\n', '\r']).unwrap_or(rest.len()), true),
            b'/' if has_comments && rest.starts_with("/*") => {
                rest[2..].find("*/").map_or((rest.len(), false), |end| (end + 4, true))
            }
            _ if first.is_ascii_whitespace() => (rest.len() - rest.trim_ascii_start().len(), true),
            _ => {
                let ends = |byte: u8| matches!(byte, b'"' | b'\'' | b'/') || byte.is_ascii_whitespace();
                (rest.bytes().skip(1).position(ends).map_or(rest.len(), |end| end + 1), false)
            }
        };
        if !is_gap {
            out.extend((follows_gap && out.ends_with(joins) && rest.starts_with(joins)).then_some(' '));
            out.push_str(&rest[..length]);
        }
        (rest, follows_gap) = (&rest[length..], is_gap);
    }
    out.into()
}

/// Hashes compact JSON so that the order of keys and the spelling of numbers and strings do not count. In Avro,
/// `{"type":"int"}` is the same as `"int"`. Returns `None` for a text that is no JSON. It builds no tree, so it takes
/// texts that are too deep or too large for one.
pub fn unordered_hash(format: Format, compact: &str) -> Option<u64> {
    serde_json::from_str::<serde::de::IgnoredAny>(compact).ok()?;
    let (mut rest, mut open, type_key) = (compact, Vec::<OpenValue>::new(), hash(("string", "type")));
    loop {
        let length = match *rest.as_bytes().first()? {
            b'"' => string_length(rest.as_bytes()),
            b'{' | b'[' | b'}' | b']' | b',' | b':' => 1,
            _ => rest.find([',', ']', '}']).unwrap_or(rest.len()),
        };
        let token;
        (token, rest) = rest.split_at(length);
        let value = match token {
            "," | ":" => continue,
            "{" | "[" if open.len() == HASHED_DEPTH_MAX => return None,
            "{" | "[" => {
                open.push(OpenValue { is_object: token == "{", ..OpenValue::default() });
                continue;
            }
            "}" | "]" => match open.pop()? {
                OpenValue { members: 1, of_type: Some(inner), .. } if format == Format::Avro => inner,
                closed => hash((token, closed.hash)),
            },
            _ if token.starts_with('"') => hash(("string", serde_json::from_str::<String>(token).ok()?)),
            _ => Decimal::parse(token).map_or_else(|| hash(("word", token)), |number| hash(("number", number))),
        };
        let Some(outer) = open.last_mut() else { return Some(value) };
        match outer.key.take() {
            _ if !outer.is_object => outer.hash = hash((outer.hash, value)),
            None => outer.key = Some(value),
            Some(key) => {
                (outer.hash, outer.members) = (outer.hash.wrapping_add(hash((key, value))), outer.members + 1);
                outer.of_type = (key == type_key).then_some(value);
            }
        }
    }
}

/// An object or an array whose end is not reached yet. All numbers but `members` are hashes.
#[derive(Default)]
struct OpenValue {
    is_object: bool,
    hash: u64,
    members: usize,
    /// The key whose value comes next.
    key: Option<u64>,
    /// The value of the last member, if its key is `type`.
    of_type: Option<u64>,
}

fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

/// Measures the string at the start of the text, with its quotes.
fn string_length(text: &[u8]) -> usize {
    let mut end = 1;
    while let Some(byte) = text.get(end) {
        if *byte == text[0] {
            return end + 1;
        }
        end += if *byte == b'\\' { 2 } else { 1 };
    }
    text.len()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::Json;
    use proptest::prelude::*;

    #[test]
    fn only_blanks_and_comments_outside_of_strings_go() {
        let rows = [
            (Format::Avro, "\u{feff} { \"a // é\\\" \" : /* \" */ [1 ,\r\n 2] } // b", r#"{"a // é\" ":[1,2]}"#),
            (Format::Json, "[1 2] // a", "[1 2]// a"),
            (
                Format::Protobuf,
                "message A { // it's\n  optional/**/.p.B b = 1 [x = ' ']; }",
                "message A{optional .p.B b=1[x=' '];}",
            ),
            (Format::Protobuf, "a; /* no end", "a;/* no end"),
            (Format::Protobuf, "Cg//AQ==\n", "Cg//AQ=="),
        ];
        rows.iter().for_each(|(format, text, wanted)| assert_eq!(compact(*format, text), *wanted));
    }

    #[test]
    fn the_hash_ignores_the_order_of_keys_but_not_that_of_items() {
        let of = |text: &str| unordered_hash(Format::Avro, text).unwrap();
        assert_eq!(of(r#"{"b":[0.10,{"type":"int"}],"a":"\u00e9"}"#), of(r#"{"a":"é","b":[1e-1,"int"]}"#));
        let all = ["[1,2]", "[2,1]", "[[1],2]", "[]", "{}", "1", r#""1""#, r#"{"a":"b"}"#, r#"{"b":"a"}"#, "null"];
        assert_eq!(std::collections::BTreeSet::from(all.map(of)).len(), all.len());
        assert_eq!(unordered_hash(Format::Json, "[1,"), None);
    }

    proptest! {
        #[test]
        fn compact_json_has_the_same_value(text in r#"(\[|\]|,|"a"|"\\|"|'|é|1|/|\*|//|\n| ){0,10}"#) {
            let after = Json::parse_with_comments(&compact(Format::Avro, &text)).ok();
            prop_assert_eq!(after, Json::parse_with_comments(&text).ok());
        }
    }
}
