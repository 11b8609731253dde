//! Writes a document as YAML that readers of YAML 1.1 and 1.2 take alike, or as JSON.

use serde_json::Value;
use std::fmt::Write;

/// The plain words that YAML 1.1 takes for something other than text.
const KEYWORDS: [&str; 9] = ["y", "n", "yes", "no", "on", "off", "true", "false", "null"];

/// A value whose maps keep their order.
pub(crate) enum Item {
    Text(String),
    /// A number or a boolean, as JSON writes it.
    Bare(String),
    List(Vec<Item>),
    Map(Vec<(String, Item)>),
}

impl Item {
    /// Returns the value of a config. A number that a float cannot hold stays text, because Helm would round it.
    pub(crate) fn of_config(value: &str) -> Item {
        let is_number = value.len() <= 15 && value.parse::<i64>().is_ok_and(|number| number.to_string() == value);
        if is_number || value.parse::<bool>().is_ok() { Item::Bare(value.into()) } else { Item::Text(value.into()) }
    }

    pub(crate) fn of_json(value: &Value) -> Item {
        match value {
            Value::String(text) => Item::Text(text.clone()),
            Value::Array(items) => Item::List(items.iter().map(Item::of_json).collect()),
            Value::Object(fields) => {
                Item::Map(fields.iter().map(|(key, it)| (key.clone(), Item::of_json(it))).collect())
            }
            other => Item::Bare(other.to_string()),
        }
    }

    pub(crate) fn to_json(&self) -> Value {
        match self {
            Item::Text(text) => text.as_str().into(),
            Item::Bare(json) => json.parse().unwrap_or_else(|_| json.as_str().into()),
            Item::List(items) => items.iter().map(Item::to_json).collect(),
            Item::Map(entries) => entries.iter().map(|(key, value)| (key.clone(), value.to_json())).collect(),
        }
    }

    pub(crate) fn to_yaml(&self) -> String {
        let mut out = String::new();
        self.write(&mut out, 0);
        out
    }

    /// Writes the value from the present column on, and ends its last line. Further lines begin with `indent` blanks.
    fn write(&self, out: &mut String, indent: usize) {
        let begin_line = |out: &mut String, number: usize| out.extend(std::iter::repeat_n(' ', indent * number.min(1)));
        match self {
            Item::List(items) if !items.is_empty() => {
                for (number, item) in items.iter().enumerate() {
                    begin_line(out, number);
                    out.push_str("- ");
                    item.write(out, indent + 2);
                }
            }
            Item::Map(entries) if !entries.is_empty() => {
                for (number, (key, value)) in entries.iter().enumerate() {
                    begin_line(out, number);
                    *out += &scalar(key);
                    match value {
                        Item::List(inner) if !inner.is_empty() => *out += &format!(":\n{:1$}", "", indent + 2),
                        Item::Map(inner) if !inner.is_empty() => *out += &format!(":\n{:1$}", "", indent + 2),
                        _ => out.push_str(": "),
                    }
                    value.write(out, indent + 2);
                }
            }
            Item::Text(text) if is_block(text) => {
                out.push_str(if text.ends_with('\n') { "|\n" } else { "|-\n" });
                text.lines()
                    .for_each(|line| *out += &format!("{:1$}{line}\n", "", if line.is_empty() { 0 } else { indent }));
            }
            Item::Text(text) => *out += &(scalar(text) + "\n"),
            Item::Bare(text) => *out += &format!("{text}\n"),
            Item::List(_) => out.push_str("[]\n"),
            Item::Map(_) => out.push_str("{}\n"),
        }
    }
}

/// Tells whether YAML and terminals take the character as it is.
fn is_harmless(letter: char) -> bool {
    letter == ' ' || letter.is_ascii_graphic() || letter.is_alphanumeric()
}

/// Tells whether a literal block without further indicators keeps the text.
fn is_block(text: &str) -> bool {
    let body = text.strip_suffix('\n').unwrap_or(text);
    let has_firm_ends = !body.starts_with([' ', '\n']) && !body.ends_with([' ', '\n']);
    body.contains('\n') && has_firm_ends && body.chars().all(|letter| letter == '\n' || is_harmless(letter))
}

fn scalar(text: &str) -> String {
    let is_plain = text.starts_with(|first: char| first.is_ascii_alphabetic())
        && !text.ends_with(' ')
        && text.chars().all(|letter| letter.is_ascii_alphanumeric() || " ._-/,=".contains(letter))
        && !KEYWORDS.iter().any(|word| word.eq_ignore_ascii_case(text));
    if is_plain {
        return text.into();
    }
    if text.chars().all(is_harmless) {
        return format!("'{}'", text.replace('\'', "''"));
    }
    let mut quoted = String::from('"');
    for letter in text.chars() {
        let _written = match letter {
            '"' | '\\' => write!(quoted, "\\{letter}"),
            '\n' => write!(quoted, "\\n"),
            _ if is_harmless(letter) => write!(quoted, "{letter}"),
            '\0'..='\u{ffff}' => write!(quoted, "\\u{:04x}", u32::from(letter)),
            _ => write!(quoted, "\\U{:08x}", u32::from(letter)),
        };
    }
    quoted + "\""
}
