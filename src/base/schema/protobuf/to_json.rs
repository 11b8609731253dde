//! Writes checked data in Protobuf's JSON form. That form cannot show all valid data, so three keys add the rest:
//!
//! | key | holds |
//! |---|---|
//! | `@unknown` | the fields that the schema lacks |
//! | `@bytes` | a string that is not UTF-8, in base64 |
//! | `@fields` | the plain fields of a standard type that has no JSON of its own, such as an `Any` of an unknown type |

use super::types::{FieldType, JsonForm, MessageType, Types};
use super::wire::{self, Item, take_item, take_number};
use crate::bounds::json_bytes_max;
use crate::flaw::Flaw;
use crate::json::put_text;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use indexmap::IndexMap;
use prost::Message;
use prost::encoding::WireType;
use prost_reflect::{DynamicMessage, Kind};
use std::collections::BTreeMap;

/// The key for the value of an unknown field. Numbers are decimal strings, and the others base64.
pub(super) const UNKNOWN_KEYS: [(WireType, &str); 5] = [
    (WireType::Varint, "varint"),
    (WireType::ThirtyTwoBit, "fixed32"),
    (WireType::SixtyFourBit, "fixed64"),
    (WireType::LengthDelimited, "bytes"),
    (WireType::StartGroup, "group"),
];

pub(super) fn write(types: &Types, message: &MessageType, bytes: &[u8], out: &mut String) -> Result<(), Flaw> {
    let bytes_max = json_bytes_max(bytes.len());
    Writer { types, out, bytes_max, depth: 0 }
        .message(message, &[Item { number: 0, wire: WireType::LengthDelimited, bytes }])
}

/// The fields of a message as a reader keeps them.
#[derive(Default)]
struct Content<'a> {
    /// Sorted by number. Of a oneof, only the member that was set last remains.
    known: Vec<Item<'a>>,
    unknown: Vec<Item<'a>>,
}

impl<'a> Content<'a> {
    /// A message that occurs several times is the sum of its `parts`.
    fn read(message: &MessageType, parts: &[Item<'a>]) -> Result<Content<'a>, Flaw> {
        let mut content = Content::default();
        for mut bytes in parts.iter().map(|part| part.bytes) {
            while !bytes.is_empty() {
                let item = take_item(&mut bytes)?;
                let is_known = message.field(item.number).is_some_and(|field| field.takes(item.wire));
                (if is_known { &mut content.known } else { &mut content.unknown }).push(item);
            }
        }
        let mut last_members = BTreeMap::new();
        content.known.reverse();
        content.known.retain(|item| {
            let Some(oneof) = message.field(item.number).and_then(|field| field.oneof.as_ref()) else { return true };
            let last = last_members.entry(oneof).or_insert(Some(item.number));
            last.take_if(|last| *last != item.number);
            last.is_some()
        });
        content.known.reverse();
        content.known.sort_by_key(|item| item.number);
        Ok(content)
    }

    fn of(&self, number: u32) -> &[Item<'a>] {
        let [start, end] = [number, number + 1].map(|number| self.known.partition_point(|item| item.number < number));
        &self.known[start..end]
    }

    fn last_bytes(&self, number: u32) -> &'a [u8] {
        self.of(number).last().map_or(&[], |item| item.bytes)
    }
}

struct Writer<'a> {
    types: &'a Types,
    out: &'a mut String,
    bytes_max: usize,
    /// The number of open messages.
    depth: usize,
}

impl Writer<'_> {
    fn message(&mut self, message: &MessageType, parts: &[Item<'_>]) -> Result<(), Flaw> {
        let content = Content::read(message, parts)?;
        self.depth += 1;
        if matches!(message.form, JsonForm::Fields | JsonForm::Empty) {
            self.out.push('{');
            self.fields(message, &content)?;
        } else if !content.unknown.is_empty() || !self.standard(message, &content, parts)? {
            *self.out += "{\"@fields\":{";
            self.fields(message, &content)?;
            self.out.push('}');
        }
        self.depth -= 1;
        Ok(())
    }

    /// Writes the members of an open object, and closes it.
    fn fields(&mut self, message: &MessageType, content: &Content<'_>) -> Result<(), Flaw> {
        let absent = message.always_shown.iter().map(|place| message.fields[*place].number);
        let mut numbers = Vec::from_iter(content.known.iter().map(|item| item.number).chain(absent));
        numbers.sort();
        numbers.dedup();
        for field in numbers.into_iter().filter_map(|number| message.field(number)) {
            self.key(&field.name)?;
            self.field(field, content.of(field.number))?;
        }
        if !content.unknown.is_empty() {
            self.key("@unknown")?;
            self.out.push('[');
            content.unknown.iter().try_for_each(|item| self.unknown(*item))?;
            self.out.push(']');
        }
        self.out.push('}');
        Ok(())
    }

    fn unknown(&mut self, Item { number, wire, mut bytes }: Item<'_>) -> Result<(), Flaw> {
        self.separate()?;
        let key = UNKNOWN_KEYS.iter().find(|(own, _)| *own == wire).map_or("", |(_, key)| key);
        let value = match wire {
            WireType::LengthDelimited | WireType::StartGroup => STANDARD.encode(bytes),
            _ => take_number(wire, &mut bytes)?.to_string(),
        };
        *self.out += &format!("{{\"number\":{number},\"{key}\":\"{value}\"}}");
        Ok(())
    }

    /// Writes a standard type in its own form. Returns false, and writes nothing, if that would lose something.
    fn standard(&mut self, message: &MessageType, content: &Content<'_>, parts: &[Item<'_>]) -> Result<bool, Flaw> {
        let field = match message.form {
            JsonForm::Any => return self.any(content),
            JsonForm::Text => return Ok(text_form(message, parts).map(|json| *self.out += &json).is_some()),
            JsonForm::Value => content.known.last().and_then(|item| message.field(item.number)),
            _ => message.field(1),
        };
        let Some(field) = field else { return Ok(false) };
        let mut bytes = content.last_bytes(field.number);
        let is_number = message.form == JsonForm::Value && field.kind == Kind::Double;
        if is_number && !f64::from_bits(take_number(field.wire, &mut bytes)?).is_finite() {
            return Ok(false);
        }
        let start = self.out.len();
        self.field(field, content.of(field.number))?;
        // The key `@fields` must not seem to belong to this message if it is its content's.
        if (field.is_map || message.form == JsonForm::Value) && self.out[start..].starts_with("{\"@fields\":") {
            self.out.insert_str(start, &format!("{{\"@fields\":{{\"{}\":", field.name));
            *self.out += "}}";
        }
        Ok(true)
    }

    fn any(&mut self, content: &Content<'_>) -> Result<bool, Flaw> {
        let (url, bytes) = (String::from_utf8_lossy(content.last_bytes(1)), content.last_bytes(2));
        if url.is_empty() && bytes.is_empty() {
            *self.out += "{}";
            return Ok(true);
        }
        let found =
            self.types.of_url(&url).filter(|(types, inner)| wire::check(types, inner, bytes, self.depth).is_ok());
        let Some((types, inner)) = found else { return Ok(false) };
        *self.out += "{\"@type\":";
        put_text(self.out, &url);
        let parts = [Item { number: 0, wire: WireType::LengthDelimited, bytes }];
        if inner.form == JsonForm::Fields {
            Writer { types, out: self.out, bytes_max: self.bytes_max, depth: self.depth + 1 }
                .fields(inner, &Content::read(inner, &parts)?)?;
        } else {
            self.key("value")?;
            Writer { types, out: self.out, bytes_max: self.bytes_max, depth: self.depth }.message(inner, &parts)?;
            self.out.push('}');
        }
        Ok(true)
    }

    fn field(&mut self, field: &FieldType, items: &[Item<'_>]) -> Result<(), Flaw> {
        if let Some(entry) = self.types.message_of(field).filter(|_| field.is_map) {
            return self.map(entry, items);
        } else if !field.is_repeated {
            return self.single(field, items);
        }
        self.out.push('[');
        for item in items {
            let mut numbers = item.bytes;
            while field.is_number() && !numbers.is_empty() {
                self.separate()?;
                *self.out += &number(field, take_number(field.wire, &mut numbers)?);
            }
            if !field.is_number() {
                self.separate()?;
                self.single(field, &[*item])?;
            }
        }
        self.out.push(']');
        Ok(())
    }

    /// The last value for a key counts. A map with a key that is not UTF-8 becomes the list of its entries.
    fn map(&mut self, entry: &MessageType, items: &[Item<'_>]) -> Result<(), Flaw> {
        let [key, value] = &entry.fields[..] else { return self.entry_list(entry, items) };
        let mut entries = IndexMap::new();
        for item in items {
            let content = Content::read(entry, &[*item])?;
            let name = match (content.last_bytes(1), key.is_number()) {
                _ if !content.unknown.is_empty() => None,
                ([], true) => Some(number(key, 0)),
                (mut bytes, true) => Some(number(key, take_number(key.wire, &mut bytes)?)),
                (bytes, false) => String::from_utf8(bytes.to_vec()).ok(),
            };
            let Some(name) = name else { return self.entry_list(entry, items) };
            entries.insert(if key.is_number() { name.replace('"', "") } else { name }, *item);
        }
        self.out.push('{');
        self.depth += 1;
        for (name, item) in entries {
            self.key(&name)?;
            self.single(value, Content::read(entry, &[item])?.of(2))?;
        }
        self.depth -= 1;
        self.out.push('}');
        Ok(())
    }

    fn entry_list(&mut self, entry: &MessageType, items: &[Item<'_>]) -> Result<(), Flaw> {
        self.out.push('[');
        items.iter().try_for_each(|item| self.separate().and_then(|()| self.message(entry, &[*item])))?;
        self.out.push(']');
        Ok(())
    }

    /// Writes the sum of the messages, the last of other values, or the default if there is none.
    fn single(&mut self, field: &FieldType, items: &[Item<'_>]) -> Result<(), Flaw> {
        if let Some(message) = self.types.message_of(field) {
            return self.message(message, items);
        }
        let mut bytes = items.last().map_or(&[][..], |item| item.bytes);
        match (&field.kind, str::from_utf8(bytes)) {
            (Kind::String, Ok(text)) => put_text(self.out, text),
            (Kind::String, Err(_)) => *self.out += &format!("{{\"@bytes\":\"{}\"}}", STANDARD.encode(bytes)),
            (Kind::Bytes, _) => *self.out += &format!("\"{}\"", STANDARD.encode(bytes)),
            _ => *self.out += &number(field, if items.is_empty() { 0 } else { take_number(field.wire, &mut bytes)? }),
        }
        Ok(())
    }

    fn key(&mut self, name: &str) -> Result<(), Flaw> {
        self.separate()?;
        put_text(self.out, name);
        self.out.push(':');
        Ok(())
    }

    /// Begins a member or an item. An empty message takes two bytes, but its JSON names every field.
    fn separate(&mut self) -> Result<(), Flaw> {
        if !self.out.ends_with(['{', '[']) {
            self.out.push(',');
        }
        if self.out.len() > self.bytes_max { Err(Flaw::limit("it is too large to be shown as JSON")) } else { Ok(()) }
    }
}

/// Returns the string for a timestamp, a duration or a field mask, if the same value can be read from it again.
fn text_form(message: &MessageType, parts: &[Item<'_>]) -> Option<String> {
    let mut value = DynamicMessage::new(message.descriptor.clone());
    parts.iter().try_for_each(|part| value.merge(part.bytes)).ok()?;
    let text = serde_json::to_value(&value).ok()?;
    let again = DynamicMessage::deserialize(message.descriptor.clone(), &text).ok()?;
    (again.encode_to_vec() == value.encode_to_vec()).then(|| text.to_string())
}

#[allow(clippy::cast_possible_truncation, reason = "readers of 32 bits drop the others too")]
fn number(field: &FieldType, bits: u64) -> String {
    let low = bits as u32;
    let real = |value: f64, shortest: serde_json::Result<String>| match value {
        f64::INFINITY => "\"Infinity\"".to_string(),
        f64::NEG_INFINITY => "\"-Infinity\"".to_string(),
        _ => shortest.ok().filter(|_| !value.is_nan()).unwrap_or_else(|| "\"NaN\"".to_string()),
    };
    match &field.kind {
        Kind::Double => real(f64::from_bits(bits), serde_json::to_string(&f64::from_bits(bits))),
        Kind::Float => real(f32::from_bits(low).into(), serde_json::to_string(&f32::from_bits(low))),
        Kind::Bool => (bits != 0).to_string(),
        Kind::Uint32 | Kind::Fixed32 => low.to_string(),
        Kind::Sint32 => ((low >> 1).cast_signed() ^ -(low & 1).cast_signed()).to_string(),
        Kind::Int64 | Kind::Sfixed64 => format!("\"{}\"", bits.cast_signed()),
        Kind::Uint64 | Kind::Fixed64 => format!("\"{bits}\""),
        Kind::Sint64 => format!("\"{}\"", (bits >> 1).cast_signed() ^ -(bits & 1).cast_signed()),
        Kind::Enum(_) if field.is_null_value() => "null".to_string(),
        Kind::Enum(values) => match values.get_value(low.cast_signed()) {
            Some(value) => format!("\"{}\"", value.name()),
            None => low.cast_signed().to_string(),
        },
        _ => low.cast_signed().to_string(),
    }
}
