//! A JSON tree that keeps the order of keys and the digits of numbers, because a schema's stored text depends on both.
//! `serde_json` has features for that, but they would change all other JSON of the program.

pub(crate) mod borrowed;

use crate::flaw::Flaw;
use borrowed::{Dialect, Value};
use indexmap::IndexMap;
use std::fmt::{self, Write};

pub type Object = IndexMap<String, Json>;

#[derive(Clone, Debug, PartialEq)]
pub enum Json {
    Null,
    Bool(bool),
    /// The number as it was written.
    Number(String),
    Text(String),
    List(Vec<Json>),
    Object(Box<Object>),
}

impl Json {
    /// Of two equal keys, the place of the first counts and the value of the last.
    pub fn parse(text: &str) -> Result<Json, Flaw> {
        Value::parse(text, Dialect::Plain).map(Json::of)
    }

    /// Refuses equal keys, because one of their values would be lost.
    pub fn parse_unique(text: &str) -> Result<Json, Flaw> {
        Value::parse(text, Dialect::UniqueKeys).map(Json::of)
    }

    /// Also skips `//` and `/* */`, as Avro's parser does.
    pub(crate) fn parse_with_comments(text: &str) -> Result<Json, Flaw> {
        Value::parse(text, Dialect::Comments).map(Json::of)
    }

    fn of(value: Value<'_>) -> Json {
        match value {
            Value::Null => Json::Null,
            Value::Bool(value) => Json::Bool(value),
            Value::Number(digits) => Json::Number(digits.to_string()),
            Value::Text(text) => Json::Text(text.into_owned()),
            Value::List(items) => Json::List(items.into_iter().map(Json::of).collect()),
            Value::Object(members) => {
                let members = members.into_iter().map(|member| (member.name.into_owned(), Json::of(member.value)));
                Json::Object(Box::new(members.collect()))
            }
        }
    }

    /// Estimates the memory of a text's tree, with the spare capacity of its lists and maps.
    pub fn tree_bytes(text: &[u8]) -> usize {
        let (mut bytes, mut is_in_string, mut rest) = (text.len(), false, text.iter());
        while let Some(byte) = rest.next() {
            match byte {
                b'\\' => _ = rest.next(),
                b'"' => is_in_string = !is_in_string,
                _ if is_in_string => {}
                b'{' => bytes += 288,
                b'[' => bytes += 128,
                b',' | b':' => bytes += 56,
                _ => {}
            }
        }
        bytes
    }

    pub fn get(&self, key: &str) -> Option<&Json> {
        self.as_object()?.get(key)
    }

    pub fn as_object(&self) -> Option<&Object> {
        if let Json::Object(object) = self { Some(object) } else { None }
    }

    pub fn as_text(&self) -> Option<&str> {
        if let Json::Text(text) = self { Some(text) } else { None }
    }

    pub(crate) fn as_list(&self) -> Option<&[Json]> {
        if let Json::List(items) = self { Some(items) } else { None }
    }

    pub(crate) fn as_number<T: std::str::FromStr>(&self) -> Option<T> {
        if let Json::Number(digits) = self { digits.parse().ok() } else { None }
    }

    /// Names the kind of value for a message.
    pub(crate) fn kind(&self) -> &'static str {
        match self {
            Json::Null => "null",
            Json::Bool(_) => "a boolean",
            Json::Number(_) => "a number",
            Json::Text(_) => "a string",
            Json::List(_) => "an array",
            Json::Object(_) => "an object",
        }
    }

    /// Returns a copy with sorted keys, and with the numbers that `number` makes of the written ones.
    pub(crate) fn rewritten(&self, sorts: bool, number: &dyn Fn(&str) -> String) -> Json {
        match self {
            Json::Number(digits) => Json::Number(number(digits)),
            Json::List(items) => Json::List(items.iter().map(|item| item.rewritten(sorts, number)).collect()),
            Json::Object(object) => {
                let mut copy: Object =
                    object.iter().map(|(key, value)| (key.clone(), value.rewritten(sorts, number))).collect();
                if sorts {
                    copy.sort_by(|one, _, other, _| one.encode_utf16().cmp(other.encode_utf16()));
                }
                Json::Object(Box::new(copy))
            }
            other => other.clone(),
        }
    }

    /// Returns the text with line breaks. Objects and arrays that hold only plain values stay on one line.
    pub fn indented(&self) -> String {
        let mut out = String::new();
        self.write(&mut out, Some(0));
        out
    }

    fn write(&self, out: &mut String, indent: Option<usize>) {
        match self {
            Json::Null => out.push_str("null"),
            Json::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
            Json::Number(digits) => out.push_str(digits),
            Json::Text(text) => put_text(out, text),
            Json::List(items) => write_members(out, ['[', ']'], items.iter().map(|item| (None, item)), indent),
            Json::Object(object) => {
                write_members(out, ['{', '}'], object.iter().map(|(key, value)| (Some(key), value)), indent);
            }
        }
    }
}

/// Prints without spaces.
impl fmt::Display for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = String::new();
        self.write(&mut out, None);
        f.write_str(&out)
    }
}

fn write_members<'a>(
    out: &mut String,
    [open, close]: [char; 2],
    members: impl Iterator<Item = (Option<&'a String>, &'a Json)> + Clone,
    indent: Option<usize>,
) {
    const INDENT_MAX: usize = 24;
    let is_nested = |(_, value): (_, &Json)| matches!(value, Json::List(_) | Json::Object(_));
    let own_lines = indent.filter(|_| members.clone().any(is_nested));
    let new_line = |out: &mut String, depth: usize| out.extend(["\n", &"  ".repeat(depth.min(INDENT_MAX))]);
    let space = if indent.is_some() { " " } else { "" };
    out.push(open);
    for (place, (key, value)) in members.enumerate() {
        out.extend((place > 0).then_some(','));
        match own_lines {
            Some(depth) => new_line(out, depth + 1),
            None => out.extend((place > 0).then_some(space)),
        }
        if let Some(key) = key {
            put_text(out, key);
            out.extend([":", space]);
        }
        value.write(out, indent.map(|depth| depth + 1));
    }
    own_lines.into_iter().for_each(|depth| new_line(out, depth));
    out.push(close);
}

/// Writes a string with the escapes of Java's Jackson.
pub(crate) fn put_text(out: &mut String, text: &str) {
    out.push('"');
    for letter in text.chars() {
        match letter {
            '"' | '\\' => out.extend(['\\', letter]),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            '\u{8}' => out.push_str("\\b"),
            '\u{c}' => out.push_str("\\f"),
            ..' ' => write!(out, "\\u{:04X}", u32::from(letter)).expect("a string takes any text"),
            _ => out.push(letter),
        }
    }
    out.push('"');
}

/// Returns "line 3, column 14" for a place in a text.
pub(crate) fn place(text: &str, at: usize) -> String {
    let before = &text[..text.floor_char_boundary(at)];
    let line = before.rsplit('\n').next().unwrap_or_default();
    format!("line {}, column {}", before.matches('\n').count() + 1, line.chars().count() + 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn the_order_of_keys_and_the_digits_of_numbers_stay() {
        let parsed =
            Json::parse("\u{feff}{ \"b\" : 1.50,\r\n \"a\": [1e3, \"\\u001f\\/é\", {}], \"b\": -0.10 }").unwrap();
        assert_eq!(parsed.to_string(), r#"{"b":-0.10,"a":[1e3,"\u001F/é",{}]}"#);
        assert_eq!(parsed.indented(), "{\n  \"b\": -0.10,\n  \"a\": [\n    1e3,\n    \"\\u001F/é\",\n    {}\n  ]\n}");
    }

    #[test]
    fn the_last_of_equal_keys_counts_in_small_and_in_wide_objects() {
        for count in [3, 100] {
            let members =
                |value: u8| Vec::from_iter((0..count).rev().map(|key| format!(r#""{key}":{value}"#))).join(",");
            let text = format!("{{{},{},{}}}", members(1), members(2), members(3));
            let value = Value::of_bytes(text.as_bytes()).unwrap();
            assert_eq!(value.compact(), format!("{{{}}}", members(3)));
            let Value::Object(members) = value else { panic!("it is an object") };
            assert_eq!((0..200).filter(|key| borrowed::find(&members, &key.to_string()).is_some()).count(), count);
        }
    }

    #[test]
    fn errors_name_their_place() {
        let error = |text: &str| Json::parse(text).unwrap_err().to_string();
        assert_eq!(error("{\n  \"a\" 1}"), "it is not JSON: expected a colon at line 2, column 7");
        assert_eq!(error("[1,]"), "it is not JSON: expected a value at line 1, column 4");
        assert_eq!(error(&"[".repeat(100_000)), "it is nested more than 200 levels deep");
        assert!(Json::parse("/* a */ 1").is_err() && Json::parse_with_comments("/* a */ 1 // b").is_ok());
    }

    proptest! {
        #[test]
        fn it_accepts_the_same_texts_as_serde_json(text in r#"(\[|\]|\{|\}|,|:|"a"|"\\|"|é|abcdefg|\t|1|0|-|\+|\.|e|null| ){0,8}"#) {
            let theirs = serde_json::from_str::<serde_json::Value>(&text).ok();
            let ours = Json::parse(&text).ok().and_then(|ours| serde_json::from_str(&ours.to_string()).ok());
            prop_assert_eq!(ours, theirs);
        }
    }
}
