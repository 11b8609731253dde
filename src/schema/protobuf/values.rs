//! Checks Protobuf's binary data, and converts it to and from Protobuf's JSON form.
//!
//! The data follows the *message indexes*: a count, and the place of the message at each level of nesting. A count of 0
//! stands for the file's first message.

use super::elements::scoped;
use super::link::ProtobufSchema;
use crate::bounds::{DEPTH_MAX, JSON_BYTES_MAX, Steps};
use crate::flaw::{Flaw, brief};
use crate::framing::{Payload, put_zigzag, take, take_varint, take_zigzag};
use crate::json::Json;
use prost::Message;
use prost::encoding::WireType;
use prost_reflect::{Cardinality, DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, SerializeOptions, Syntax};
use serde_json::Value;
use serde_json::ser::Formatter;
use std::io;

/// Protobuf's libraries refuse deeper messages.
const MESSAGE_DEPTH_MAX: usize = 100;
/// The levels of messages in which a field with a wrong value in JSON is looked for.
const FIELD_SEARCH_DEPTH: usize = 8;
/// The memory of a decoded message, and of a field or an item in it.
const MESSAGE_BYTES: usize = 800;
const FIELD_BYTES: usize = 128;

pub(crate) fn check(schema: &ProtobufSchema, payload: Payload<'_>, steps: &mut Steps) -> Result<(), Flaw> {
    fitting_message(schema, payload, &mut Walk::new(steps, false)).map(drop)
}

/// Estimates the memory that [`to_json`] takes for its tree. It builds none of data that does not fit.
pub(crate) fn tree_bytes(schema: &ProtobufSchema, payload: Payload<'_>) -> usize {
    let mut steps = Steps::for_conversion();
    let mut walk = Walk::new(&mut steps, true);
    fitting_message(schema, payload, &mut walk).map_or(0, |(_, bytes)| bytes.len() + walk.tree_bytes)
}

pub(crate) fn to_json(schema: &ProtobufSchema, payload: Payload<'_>) -> Result<String, Flaw> {
    check_convertible(schema)?;
    let (message, bytes) = fitting_message(schema, payload, &mut Walk::new(&mut Steps::for_conversion(), true))?;
    let decoded = DynamicMessage::decode(message, bytes).map_err(|error| Flaw::new(error.to_string()))?;
    let options = SerializeOptions::new().use_proto_field_name(true).skip_default_fields(false);
    let mut json = serde_json::Serializer::with_formatter(BoundedBuffer(Vec::new()), BoundedDepth(0));
    decoded.serialize_with_options(&mut json, &options).map_err(|error| Flaw::new(error.to_string()))?;
    String::from_utf8(json.into_inner().0).map_err(|error| Flaw::new(error.to_string()))
}

pub(crate) fn from_json(schema: &ProtobufSchema, value: &Json, name: Option<&str>) -> Result<Vec<u8>, Flaw> {
    check_convertible(schema)?;
    let (file, pool) = (&schema.linked, schema.linked.parent_pool());
    let is_own = |message: &MessageDescriptor| message.parent_file() == *file && !message.is_map_entry();
    let message = match name.map(|name| name.trim_start_matches('.')) {
        None => file.messages().next().ok_or_else(|| Flaw::new("the schema has no message"))?,
        Some(name) => [name.to_string(), format!("{}.{name}", file.package_name())]
            .iter()
            .find_map(|name| pool.get_message_by_name(name).filter(is_own))
            .ok_or_else(|| Flaw::new(format!("the schema has no message {}", brief(name))))?,
    };
    let (indexes, mut out) = (Vec::from_iter(message.path().iter().skip(1).step_by(2)), Vec::new());
    let written = if indexes == [&0] { &[] } else { &indexes[..] };
    put_zigzag(&mut out, i64::try_from(written.len()).unwrap_or(0));
    written.iter().for_each(|index| put_zigzag(&mut out, (**index).into()));
    let bytes = build(&message, &exact(value, 0)?, FIELD_SEARCH_DEPTH).map_err(|flaw| flaw.within(message.name()))?;
    Walk::new(&mut Steps::for_bytes(bytes.len()), false).whole(&message, &bytes)?;
    Ok([out, bytes].concat())
}

/// Converts the tree itself, because `serde_json` would read some doubles wrong in their last digit.
fn exact(value: &Json, depth: usize) -> Result<Value, Flaw> {
    Ok(match value {
        _ if depth > MESSAGE_DEPTH_MAX => return Err(too_deep()),
        Json::Null => Value::Null,
        Json::Bool(value) => Value::Bool(*value),
        Json::Text(text) => text.as_str().into(),
        Json::Number(digits) => {
            let whole = value.as_number::<u64>().map(Value::from).or(value.as_number::<i64>().map(Value::from));
            let number = whole.or(value.as_number().and_then(serde_json::Number::from_f64).map(Value::Number));
            number.ok_or_else(|| Flaw::new(format!("{} is too large", brief(digits))))?
        }
        Json::List(items) => items.iter().map(|item| exact(item, depth + 1)).collect::<Result<_, _>>()?,
        Json::Object(members) => {
            members.iter().map(|(key, item)| Ok((key, exact(item, depth + 1)?))).collect::<Result<_, Flaw>>()?
        }
    })
}

/// `prost-reflect` names no field in its errors. This tries each field alone to find it, within `levels` of messages.
fn build(message: &MessageDescriptor, value: &Value, levels: usize) -> Result<Vec<u8>, Flaw> {
    let attempt = |value: &Value| DynamicMessage::deserialize(message.clone(), value);
    let error = match attempt(value) {
        Ok(built) => return Ok(built.encode_to_vec()),
        Err(error) => Flaw::new(error.to_string()),
    };
    let has_plain_form = levels > 0 && message.package_name() != "google.protobuf";
    let mut members = value.as_object().filter(|_| has_plain_form).into_iter().flatten();
    let Some((key, item)) = members.find(|(key, item)| attempt(&Value::from_iter([(*key, (*item).clone())])).is_err())
    else {
        return Err(error);
    };
    let field = message.get_field_by_name(key).or_else(|| message.get_field_by_json_name(key));
    let inner = field.filter(|field| field.cardinality() != Cardinality::Repeated).map(|field| field.kind());
    let deeper = inner.as_ref().and_then(Kind::as_message).and_then(|inner| build(inner, item, levels - 1).err());
    Err(deeper.unwrap_or(error).within(key))
}

/// Clients disagree on whether the entry type of a map counts among the nested messages.
#[derive(Clone, Copy)]
enum Counting {
    /// Only if the text writes it out, as in Java.
    AsWritten,
    /// Never, as in JavaScript.
    WithoutEntries,
    /// Always, as in Go and Python. The stored text has lost its place, which is usually before the other messages.
    EntriesFirst,
}

const COUNTINGS: [Counting; 3] = [Counting::AsWritten, Counting::WithoutEntries, Counting::EntriesFirst];

type MessageData<'a> = (MessageDescriptor, &'a [u8]);

/// Returns the likeliest message that the indexes name, and the data behind them.
pub(crate) fn message_of<'a>(schema: &ProtobufSchema, payload: Payload<'a>) -> Result<MessageData<'a>, Flaw> {
    let mut found = COUNTINGS.into_iter().filter_map(|counting| counted(schema, payload, counting).transpose());
    found.next().unwrap_or_else(|| Err(Flaw::new("its message indexes name no message of the schema")))
}

/// Like [`message_of`], but takes another counting if the data fits only the message of that one.
fn fitting_message<'a>(
    schema: &ProtobufSchema,
    payload: Payload<'a>,
    walk: &mut Walk<'_>,
) -> Result<MessageData<'a>, Flaw> {
    let (likeliest, bytes) = message_of(schema, payload)?;
    let Err(flaw) = walk.whole(&likeliest, bytes) else { return Ok((likeliest, bytes)) };
    let mut others = COUNTINGS.into_iter().filter_map(|counting| counted(schema, payload, counting).ok()?);
    others.find(|(other, _)| *other != likeliest && walk.whole(other, bytes).is_ok()).ok_or(flaw)
}

fn counted<'a>(
    schema: &ProtobufSchema,
    payload: Payload<'a>,
    counting: Counting,
) -> Result<Option<MessageData<'a>>, Flaw> {
    let mut indexes = payload.in_header.unwrap_or(payload.bytes);
    let count = if payload.in_header == Some(&[]) { 0 } else { take_zigzag(&mut indexes)? };
    let Ok(levels) = u64::try_from(count) else { return Ok(None) };
    let file = schema.linked.file_descriptor_proto();
    let (mut name, mut members) = (file.package().to_string(), &file.message_type);
    for _ in 0..levels.max(1) {
        let Ok(place) = usize::try_from(if count == 0 { 0 } else { take_zigzag(&mut indexes)? }) else {
            return Ok(None);
        };
        let of_kind = |is_entry| {
            members.iter().filter(move |one| one.options.as_ref().is_some_and(|it| it.map_entry()) == is_entry)
        };
        let found = match counting {
            Counting::AsWritten => members.get(place),
            Counting::WithoutEntries => of_kind(false).nth(place),
            Counting::EntriesFirst => of_kind(true).chain(of_kind(false)).nth(place),
        };
        let Some(found) = found else { return Ok(None) };
        (name, members) = (scoped(&name, found.name()), &found.nested_type);
    }
    let message = schema.linked.parent_pool().get_message_by_name(&name).filter(|message| !message.is_map_entry());
    Ok(message.map(|message| (message, if payload.in_header.is_some() { payload.bytes } else { indexes })))
}

fn check_convertible(schema: &ProtobufSchema) -> Result<(), Flaw> {
    if schema.has_impostor { Err(Flaw::new("the schema changes a type of google.protobuf")) } else { Ok(()) }
}

struct Walk<'a> {
    steps: &'a mut Steps,
    /// Also counts the work of `prost-reflect`. It visits all fields of a message, and all members of a oneof.
    will_decode: bool,
    /// The memory of a tree of the data that was read so far.
    tree_bytes: usize,
}

impl Walk<'_> {
    fn new(steps: &mut Steps, will_decode: bool) -> Walk<'_> {
        Walk { steps, will_decode, tree_bytes: 0 }
    }

    fn whole(&mut self, message: &MessageDescriptor, mut bytes: &[u8]) -> Result<(), Flaw> {
        self.fields(Some(message), &mut bytes, None, 0).map_err(|flaw| flaw.within(message.name()))
    }

    /// Reads fields up to the end of `bytes` or of the `group`. Unknown fields pass, as they do in every reader.
    fn fields(
        &mut self,
        message: Option<&MessageDescriptor>,
        bytes: &mut &[u8],
        group: Option<u32>,
        depth: usize,
    ) -> Result<(), Flaw> {
        if depth > MESSAGE_DEPTH_MAX {
            return Err(too_deep());
        }
        // The walk cannot see into an `Any`, so each of its bytes counts as a field.
        let is_any = self.will_decode && message.is_some_and(|message| message.full_name() == "google.protobuf.Any");
        self.tree_bytes += MESSAGE_BYTES + if is_any { bytes.len() * FIELD_BYTES } else { 0 };
        let proto2 = message.filter(|message| message.parent_file().syntax() == Syntax::Proto2);
        let decoding_steps = message.filter(|_| self.will_decode).map_or(0, |message| message.fields().len() / 8);
        self.steps.spend(1 + decoding_steps + proto2.map_or(0, |message| message.fields().len() / 4))?;
        let required = proto2
            .iter()
            .flat_map(|message| message.fields())
            .filter(|field| field.cardinality() == Cardinality::Required);
        let mut missing = std::collections::BTreeMap::from_iter(required.map(|field| (field.number(), field)));
        while group.is_some() || !bytes.is_empty() {
            let key = take_varint(bytes)?;
            let (Ok(number @ 1..0x2000_0000), Ok(wire)) = (u32::try_from(key >> 3), WireType::try_from(key & 7)) else {
                return Err(Flaw::new("a field has an invalid tag"));
            };
            if wire == WireType::EndGroup && group == Some(number) {
                break;
            }
            missing.remove(&number);
            self.tree_bytes += FIELD_BYTES;
            let field = message.and_then(|message| message.get_field(number));
            let oneof = field.as_ref().filter(|_| self.will_decode).and_then(FieldDescriptor::containing_oneof);
            self.steps.spend(1 + oneof.map_or(0, |oneof| oneof.fields().len() / 8))?;
            let read = self.value(field.as_ref(), (number, wire), bytes, depth);
            read.map_err(|flaw| {
                flaw.within(&field.map_or_else(|| number.to_string(), |field| field.name().to_string()))
            })?;
        }
        missing
            .values()
            .next()
            .map_or(Ok(()), |field| Err(Flaw::new("the required field is missing").within(field.name())))
    }

    fn value(
        &mut self,
        field: Option<&FieldDescriptor>,
        (number, wire): (u32, WireType),
        bytes: &mut &[u8],
        depth: usize,
    ) -> Result<(), Flaw> {
        let kind = field.map(FieldDescriptor::kind);
        let wanted = field
            .zip(kind.as_ref())
            .map(|(field, kind)| if field.is_group() { WireType::StartGroup } else { kind.wire_type() });
        let is_packed = wire == WireType::LengthDelimited
            && field.is_some_and(FieldDescriptor::is_list)
            && !matches!(wanted, Some(WireType::LengthDelimited | WireType::StartGroup));
        if let Some(kind) = kind.as_ref().filter(|_| wanted != Some(wire) && !is_packed) {
            return Err(Flaw::new(format!(
                "its data is of another type than {}",
                brief(&super::normalize::type_name(kind))
            )));
        }
        match wire {
            WireType::StartGroup => {
                self.fields(kind.as_ref().and_then(Kind::as_message), bytes, Some(number), depth + 1)
            }
            WireType::LengthDelimited => {
                let length = usize::try_from(take_varint(bytes)?).unwrap_or(usize::MAX);
                let mut inner = take(bytes, length)?;
                match (&kind, wanted) {
                    (Some(Kind::String), _) => {
                        str::from_utf8(inner).map(drop).map_err(|_| Flaw::new("the string is not UTF-8"))
                    }
                    (Some(Kind::Message(message)), _) => self.fields(Some(message), &mut inner, None, depth + 1),
                    (_, Some(item)) if is_packed => {
                        while !inner.is_empty() {
                            self.steps.spend(1)?;
                            self.tree_bytes += FIELD_BYTES;
                            skip_number(item, &mut inner)?;
                        }
                        Ok(())
                    }
                    _ => Ok(()),
                }
            }
            _ => skip_number(wire, bytes),
        }
    }
}

#[cold]
fn too_deep() -> Flaw {
    Flaw::new(format!("it is nested more than {MESSAGE_DEPTH_MAX} levels deep"))
}

fn skip_number(wire: WireType, bytes: &mut &[u8]) -> Result<(), Flaw> {
    match wire {
        WireType::Varint => take_varint(bytes).map(drop),
        WireType::ThirtyTwoBit => take(bytes, 4).map(drop),
        WireType::SixtyFourBit => take(bytes, 8).map(drop),
        _ => Err(Flaw::new("a group ends that has not begun")),
    }
}

/// An empty message takes two bytes, and its JSON names every field.
struct BoundedBuffer(Vec<u8>);

impl io::Write for BoundedBuffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.len() > JSON_BYTES_MAX {
            return Err(io::Error::other("it is too large to be shown as JSON"));
        }
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The check cannot see into an `Any`, which is decoded only while it is printed, and may hold another one.
struct BoundedDepth(usize);

impl Formatter for BoundedDepth {
    fn begin_object<W: ?Sized + io::Write>(&mut self, writer: &mut W) -> io::Result<()> {
        self.0 += 1;
        if self.0 > DEPTH_MAX / 2 { Err(io::Error::other("it is nested too deep")) } else { writer.write_all(b"{") }
    }

    fn end_object<W: ?Sized + io::Write>(&mut self, writer: &mut W) -> io::Result<()> {
        self.0 = self.0.saturating_sub(1);
        writer.write_all(b"}")
    }
}
