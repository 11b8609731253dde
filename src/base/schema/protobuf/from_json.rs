//! Encodes Protobuf's JSON form, with the keys that `to_json` adds. A value that would be changed is refused.

use super::to_json::UNKNOWN_KEYS;
use super::types::{FieldType, JsonForm, MessageType, Types};
use super::wire::{MESSAGE_DEPTH_MAX, too_deep};
use crate::flaw::{Flaw, brief};
use crate::json::{Json, Object};
use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};
use prost_reflect::{DynamicMessage, Kind};
use std::collections::{BTreeMap, BTreeSet};

pub(super) fn encode(types: &Types, message: &MessageType, value: &Json) -> Result<Vec<u8>, Flaw> {
    Encoder { types, depth: 0 }.message(message, value).map_err(|flaw| flaw.within(message.descriptor.name()))
}

#[derive(Clone, Copy)]
struct Encoder<'a> {
    types: &'a Types,
    /// The number of open messages.
    depth: usize,
}

impl Encoder<'_> {
    fn message(self, message: &MessageType, value: &Json) -> Result<Vec<u8>, Flaw> {
        if self.depth > MESSAGE_DEPTH_MAX {
            return Err(too_deep());
        }
        let inner = Encoder { depth: self.depth + 1, ..self };
        let number = match (message.form, only_member(value, "@fields")) {
            (JsonForm::Fields | JsonForm::Empty, _) => return inner.fields(message, object(value)?.iter()),
            (_, Some(plain)) => return inner.fields(message, object(plain)?.iter()),
            (JsonForm::Any, _) => return inner.any(object(value)?),
            (JsonForm::Text, _) => return text_form(message, value),
            (JsonForm::OnlyField, _) => 1,
            (JsonForm::Value, _) => match value {
                Json::Null => 1,
                Json::Number(_) => 2,
                Json::Text(_) => 3,
                Json::Bool(_) => 4,
                Json::Object(_) => 5,
                Json::List(_) => 6,
            },
        };
        message.field(number).map_or(Ok(Vec::new()), |field| inner.field(field, value))
    }

    fn fields<'a>(
        self,
        message: &MessageType,
        members: impl Iterator<Item = (&'a String, &'a Json)>,
    ) -> Result<Vec<u8>, Flaw> {
        let (mut encoded, mut oneofs) = (BTreeMap::new(), BTreeSet::new());
        let mut add = |key: &str, value: &Json| {
            if key == "@unknown" {
                let fields = list(value)?.iter().map(|item| unknown(message, item)).collect::<Result<Vec<_>, _>>()?;
                encoded.insert(u32::MAX, fields.concat());
                return Ok(());
            }
            let field = field_named(message, key).ok_or_else(|| Flaw::new("the message has no such field"))?;
            let is_value = self.types.message_of(field).is_some_and(|inner| inner.form == JsonForm::Value);
            if *value == Json::Null && (field.is_repeated || !(is_value || field.is_null_value())) {
                return Ok(());
            }
            if encoded.insert(field.number, self.field(field, value)?).is_some() {
                return Err(Flaw::new("the field is given twice"));
            }
            match &field.oneof {
                Some(oneof) if !oneofs.insert(oneof) => {
                    Err(Flaw::new(format!("another field of the oneof {} is set too", brief(oneof))))
                }
                _ => Ok(()),
            }
        };
        for (key, value) in members {
            add(key, value).map_err(|flaw| flaw.within(key))?;
        }
        Ok(encoded.into_values().flatten().collect())
    }

    fn any(self, members: &Object) -> Result<Vec<u8>, Flaw> {
        let mut out = Vec::new();
        if members.is_empty() {
            return Ok(out);
        }
        let url = members.get("@type").and_then(Json::as_text).ok_or_else(|| Flaw::new("an Any needs a @type"))?;
        let unknown = || Flaw::new(format!("the schema lacks the type {}", brief(url)));
        let (types, message) = self.types.of_url(url).ok_or_else(unknown)?;
        let inner = Encoder { types, ..self };
        let bytes = match (message.form, members.get("value"), members.len()) {
            (JsonForm::Fields, ..) | (JsonForm::Empty, None, _) => {
                inner.fields(message, members.iter().filter(|(key, _)| *key != "@type"))?
            }
            (_, Some(value), 2) => inner.message(message, value)?,
            _ => return Err(Flaw::new("an Any of this type has the keys @type and value")),
        };
        super::wire::check(types, message, &bytes, self.depth)?;
        put(1, WireType::LengthDelimited, url.as_bytes(), &mut out);
        if !bytes.is_empty() {
            put(2, WireType::LengthDelimited, &bytes, &mut out);
        }
        Ok(out)
    }

    /// Returns all occurrences of the field, each with its tag.
    fn field(self, field: &FieldType, value: &Json) -> Result<Vec<u8>, Flaw> {
        let mut out = Vec::new();
        if let (true, Some(entry), Json::Object(members)) = (field.is_map, self.types.message_of(field), value) {
            let mut keys = BTreeSet::new();
            for (key, value) in members.iter() {
                let bytes = self.entry(entry, key, value, &mut keys).map_err(|flaw| flaw.within(key))?;
                put(field.number, field.wire, &bytes, &mut out);
            }
        } else if field.is_repeated {
            let mut packed = Vec::new();
            for (index, item) in list(value)?.iter().enumerate() {
                let bytes = self.single(field, item).map_err(|flaw| flaw.at_index(index))?;
                if field.is_packed { packed.extend(bytes) } else { put(field.number, field.wire, &bytes, &mut out) }
            }
            if !packed.is_empty() {
                put(field.number, WireType::LengthDelimited, &packed, &mut out);
            }
        } else {
            let bytes = self.single(field, value)?;
            let is_default = if field.is_number() { bytes.iter().all(|byte| *byte == 0) } else { bytes.is_empty() };
            if field.has_presence || !is_default {
                put(field.number, field.wire, &bytes, &mut out);
            }
        }
        Ok(out)
    }

    /// `keys` holds the encoded keys of the entries before this one.
    fn entry(
        self,
        entry: &MessageType,
        key: &str,
        value: &Json,
        keys: &mut BTreeSet<Vec<u8>>,
    ) -> Result<Vec<u8>, Flaw> {
        let (inner, mut out) = (Encoder { depth: self.depth + 1, ..self }, Vec::new());
        let is_bool = entry.field(1).is_some_and(|field| field.kind == Kind::Bool);
        let key = key.parse().ok().filter(|_| is_bool).map_or_else(|| Json::Text(key.into()), Json::Bool);
        for (field, value) in [1, 2].into_iter().filter_map(|number| entry.field(number)).zip([&key, value]) {
            put(field.number, field.wire, &inner.single(field, value)?, &mut out);
            if field.number == 1 && !keys.insert(out.clone()) {
                return Err(Flaw::new("the key is given twice"));
            }
        }
        Ok(out)
    }

    /// Returns one value without its tag and its length.
    fn single(self, field: &FieldType, value: &Json) -> Result<Vec<u8>, Flaw> {
        match (self.types.message_of(field), &field.kind, value) {
            (Some(message), ..) => self.message(message, value),
            (_, Kind::String, Json::Text(text)) => Ok(text.clone().into_bytes()),
            (_, Kind::String, _) => {
                only_member(value, "@bytes").map_or_else(|| Err(expected("a string", value)), base64)
            }
            (_, Kind::Bytes, _) => base64(value),
            _ => number(field, value).map(|bits| number_bytes(field.wire, bits)),
        }
    }
}

/// Takes a field's own name, its name for JSON, or the full name of an extension in brackets.
fn field_named<'a>(message: &'a MessageType, key: &str) -> Option<&'a FieldType> {
    let own = message.descriptor.get_field_by_name(key).or_else(|| message.descriptor.get_field_by_json_name(key));
    let extension = || message.descriptor.get_extension_by_json_name(key).map(|extension| extension.number());
    message.field(own.map(|field| field.number()).or_else(extension)?)
}

fn unknown(message: &MessageType, item: &Json) -> Result<Vec<u8>, Flaw> {
    let number = item.get("number").and_then(Json::as_number).filter(|number| (1..0x2000_0000).contains(number));
    let value = UNKNOWN_KEYS.iter().find_map(|(wire, key)| Some((*wire, item.get(key)?)));
    let (Some(number), Some((wire, value)), 2) = (number, value, object(item)?.len()) else {
        return Err(Flaw::new("an unknown field has a number, and one of varint, fixed32, fixed64, bytes and group"));
    };
    if let Some(field) = message.field(number).filter(|field| field.takes(wire)) {
        return Err(Flaw::new(format!("the number {number} belongs to the field {}", brief(&field.name))));
    }
    let (bytes, mut out) = (
        match wire {
            WireType::LengthDelimited | WireType::StartGroup => base64(value)?,
            WireType::ThirtyTwoBit => number_bytes(wire, whole::<u32>(value)?.into()),
            _ => number_bytes(wire, whole(value)?),
        },
        Vec::new(),
    );
    put(number, wire, &bytes, &mut out);
    Ok(out)
}

fn text_form(message: &MessageType, value: &Json) -> Result<Vec<u8>, Flaw> {
    let text = value.as_text().ok_or_else(|| expected("a string", value))?;
    let fraction = text.split_once('.').map_or("", |(_, rest)| rest).bytes().take_while(u8::is_ascii_digit);
    if fraction.skip(9).any(|digit| digit != b'0') {
        return Err(Flaw::new(format!("{} is finer than a nanosecond", brief(text))));
    }
    let parsed = DynamicMessage::deserialize(message.descriptor.clone(), serde_json::Value::from(text));
    parsed.map(|parsed| parsed.encode_to_vec()).map_err(|error| Flaw::new(error.to_string()))
}

/// Returns the bits of a number, a bool or an enum.
fn number(field: &FieldType, value: &Json) -> Result<u64, Flaw> {
    let zigzag = |number: i64| (number << 1) ^ (number >> 63);
    let signed = match (&field.kind, value) {
        (Kind::Double, _) => return real::<f64>(value).map(f64::to_bits),
        (Kind::Float, _) => real::<f32>(value)?.to_bits().into(),
        (Kind::Uint64 | Kind::Fixed64, _) => return whole(value),
        (Kind::Uint32 | Kind::Fixed32, _) => whole::<u32>(value)?.into(),
        (Kind::Int64 | Kind::Sfixed64, _) => whole(value)?,
        (Kind::Sint64, _) => zigzag(whole(value)?),
        (Kind::Sint32, _) => zigzag(whole::<i32>(value)?.into()),
        (Kind::Bool, Json::Bool(value)) => (*value).into(),
        (Kind::Bool, _) => return Err(expected("true or false", value)),
        (Kind::Enum(_), Json::Null) if field.is_null_value() => 0,
        (Kind::Enum(values), _) => {
            let named = value.as_text().and_then(|name| values.get_value_by_name(name)).map(|value| value.number());
            // The readers of a closed enum would drop another number.
            let is_kept = |number: &i32| !field.has_closed_enum || values.get_value(*number).is_some();
            let lacks = || Flaw::new(format!("the enum {} has no value {}", values.name(), brief(&value.to_string())));
            named.or_else(|| whole(value).ok().filter(is_kept)).ok_or_else(lacks)?.into()
        }
        _ => whole::<i32>(value)?.into(),
    };
    Ok(signed.cast_unsigned())
}

/// Numbers may stand in quotes.
fn digits(value: &Json) -> Result<&str, Flaw> {
    if let Json::Number(digits) | Json::Text(digits) = value { Ok(digits) } else { Err(expected("a number", value)) }
}

/// Also reads `1.0` and `1e3`, and keeps every digit.
fn whole<T: TryFrom<i128>>(value: &Json) -> Result<T, Flaw> {
    let text = digits(value)?;
    let exact = || {
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (before, after) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let after = after.trim_end_matches('0');
        let number: i128 = [before, after].concat().parse().ok()?;
        let shift = exponent.parse::<i32>().ok()?.checked_sub(after.len().try_into().ok()?)?;
        let factor = 10_i128.checked_pow(shift.unsigned_abs())?;
        if shift >= 0 { number.checked_mul(factor) } else { (number % factor == 0).then(|| number / factor) }
    };
    let misfit = || Flaw::new(format!("{} is no whole number in the range of the field", brief(text)));
    exact().and_then(|number| T::try_from(number).ok()).ok_or_else(misfit)
}

/// A fraction takes the nearest value, as everywhere. A whole number must come back as it was written.
fn real<T: std::str::FromStr + std::fmt::Display + Into<f64> + Copy>(value: &Json) -> Result<T, Flaw> {
    let text = digits(value)?;
    let number: T = text.parse().map_err(|_| Flaw::new(format!("{} is no number", brief(text))))?;
    let (wide, mantissa): (f64, _) = (number.into(), text.split(['e', 'E']).next().unwrap_or_default());
    let has_value = mantissa.contains(|digit| ('1'..='9').contains(&digit));
    let is_whole = has_value && !text.contains(['.', 'e', 'E']);
    let problem = match wide {
        _ if has_value && wide.is_infinite() => "is too large".to_string(),
        0.0 if has_value => "is too small, and would become 0".to_string(),
        _ if is_whole && text != number.to_string() && text != format!("{wide:.0}") => {
            format!("would be rounded to {wide:.0}; write it with .0 to allow that")
        }
        _ => return Ok(number),
    };
    Err(Flaw::new(format!("{} {problem}", brief(text))))
}

/// Takes both alphabets, with or without padding.
fn base64(value: &Json) -> Result<Vec<u8>, Flaw> {
    let config = GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent);
    let text =
        value.as_text().ok_or_else(|| expected("a string in base64", value))?.replace('-', "+").replace('_', "/");
    let decoded = GeneralPurpose::new(&STANDARD, config.with_decode_allow_trailing_bits(true)).decode(text);
    decoded.map_err(|_| Flaw::new("the string is not base64"))
}

fn number_bytes(wire: WireType, bits: u64) -> Vec<u8> {
    let mut out = Vec::new();
    match wire {
        WireType::ThirtyTwoBit => out.extend(&bits.to_le_bytes()[..4]),
        WireType::SixtyFourBit => out.extend(bits.to_le_bytes()),
        _ => encode_varint(bits, &mut out),
    }
    out
}

fn put(number: u32, wire: WireType, bytes: &[u8], out: &mut Vec<u8>) {
    encode_key(number, wire, out);
    if wire == WireType::LengthDelimited {
        encode_varint(bytes.len() as u64, out);
    }
    out.extend(bytes);
    if wire == WireType::StartGroup {
        encode_key(number, WireType::EndGroup, out);
    }
}

fn only_member<'a>(value: &'a Json, key: &str) -> Option<&'a Json> {
    value.as_object().filter(|members| members.len() == 1)?.get(key)
}

fn object(value: &Json) -> Result<&Object, Flaw> {
    value.as_object().ok_or_else(|| expected("an object", value))
}

fn list(value: &Json) -> Result<&[Json], Flaw> {
    value.as_list().ok_or_else(|| expected("an array", value))
}

fn expected(wanted: &str, found: &Json) -> Flaw {
    Flaw::new(format!("expected {wanted}, but found {}", found.kind()))
}
