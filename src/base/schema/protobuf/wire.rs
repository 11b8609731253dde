//! Checks Protobuf's binary data in one pass, and cuts checked data into its fields.

use super::normalize::type_name;
use super::types::{FieldType, JsonForm, MessageType, Types};
use crate::flaw::{Flaw, brief};
use crate::framing::{take, take_varint};
use prost::encoding::WireType;

/// Protobuf's libraries refuse deeper messages.
pub(super) const MESSAGE_DEPTH_MAX: usize = 100;

/// The facts about data that fits a message.
#[derive(Default)]
pub(super) struct Fit {
    pub has_unknown_fields: bool,
    /// The number of fields at all levels. An `Any` is not opened, so it counts as the most that it can hold.
    pub fields: usize,
}

/// `depth` is the number of messages around this one.
pub(super) fn check(types: &Types, message: &MessageType, mut bytes: &[u8], depth: usize) -> Result<Fit, Flaw> {
    let mut walk = Walk { types, fit: Fit::default(), required: Vec::new() };
    walk.fields(Some(message), &mut bytes, None, depth).map_err(|flaw| flaw.within(message.descriptor.name()))?;
    Ok(walk.fit)
}

struct Walk<'a> {
    types: &'a Types,
    fit: Fit,
    /// The numbers of the required fields that were seen in the open messages, the innermost last.
    required: Vec<u32>,
}

impl Walk<'_> {
    /// Reads fields up to the end of `bytes` or of the `group`. Unknown fields pass, as they do in every reader.
    fn fields(
        &mut self,
        message: Option<&MessageType>,
        bytes: &mut &[u8],
        group: Option<u32>,
        depth: usize,
    ) -> Result<(), Flaw> {
        if depth > MESSAGE_DEPTH_MAX {
            return Err(too_deep());
        }
        if message.is_some_and(|message| message.form == JsonForm::Any) {
            self.fit.fields += bytes.len() / 2;
        }
        let outer_required = self.required.len();
        while group.is_some() || !bytes.is_empty() {
            let (number, wire) = take_tag(bytes)?;
            if wire == WireType::EndGroup && group == Some(number) {
                break;
            }
            // Another file may give an extension's number another type.
            let field = message.and_then(|it| it.field(number)).filter(|it| !it.is_extension || it.takes(wire));
            self.fit.fields += 1;
            self.fit.has_unknown_fields |= field.is_none();
            if field.is_some_and(|field| field.is_required) {
                self.required.push(number);
            }
            self.value(field, (number, wire), bytes, depth)
                .map_err(|flaw| flaw.within(&field.map_or_else(|| number.to_string(), |field| field.name.clone())))?;
        }
        message.filter(|it| it.required_count > 0).map_or(Ok(()), |it| self.check_required(it, outer_required))
    }

    fn check_required(&mut self, message: &MessageType, start: usize) -> Result<(), Flaw> {
        let seen = &mut self.required[start..];
        seen.sort_unstable();
        if seen.chunk_by(u32::eq).count() < message.required_count
            && let Some(field) =
                message.fields.iter().find(|it| it.is_required && seen.binary_search(&it.number).is_err())
        {
            return Err(Flaw::new("the required field is missing").within(&field.name));
        }
        self.required.truncate(start);
        Ok(())
    }

    #[inline]
    fn value(
        &mut self,
        field: Option<&FieldType>,
        (number, wire): (u32, WireType),
        bytes: &mut &[u8],
        depth: usize,
    ) -> Result<(), Flaw> {
        if let Some(field) = field.filter(|field| !field.takes(wire)) {
            return Err(Flaw::new(format!("its data is of another type than {}", brief(&type_name(&field.kind)))));
        }
        let message = field.and_then(|field| self.types.message_of(field));
        let mut inner = match wire {
            WireType::StartGroup => return self.fields(message, bytes, Some(number), depth + 1),
            WireType::LengthDelimited => take_sized(bytes)?,
            _ => return take_number(wire, bytes).map(drop),
        };
        match field {
            _ if message.is_some() => self.fields(message, &mut inner, None, depth + 1),
            Some(field) if field.needs_utf8 => {
                str::from_utf8(inner).map(drop).map_err(|_| Flaw::new("the string is not UTF-8"))
            }
            Some(field) if field.is_number() => {
                while !inner.is_empty() {
                    take_number(field.wire, &mut inner)?;
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

/// One occurrence of a field in the data.
#[derive(Clone, Copy)]
pub(super) struct Item<'a> {
    pub number: u32,
    pub wire: WireType,
    /// The value without its tag and its length, and a group without its end.
    pub bytes: &'a [u8],
}

/// Takes a field of data that [`check`] has accepted, and whose depth is therefore bounded.
pub(super) fn take_item<'a>(bytes: &mut &'a [u8]) -> Result<Item<'a>, Flaw> {
    let (number, wire) = take_tag(bytes)?;
    let start = *bytes;
    let length = match wire {
        WireType::LengthDelimited => return Ok(Item { number, wire, bytes: take_sized(bytes)? }),
        WireType::EndGroup => 0,
        WireType::StartGroup => loop {
            let length = start.len() - bytes.len();
            if take_item(bytes)?.wire == WireType::EndGroup {
                break length;
            }
        },
        _ => take_number(wire, bytes).map(|_| start.len() - bytes.len())?,
    };
    Ok(Item { number, wire, bytes: &start[..length] })
}

#[inline]
fn take_tag(bytes: &mut &[u8]) -> Result<(u32, WireType), Flaw> {
    let key = take_varint(bytes)?;
    match (u32::try_from(key >> 3), WireType::try_from(key & 7)) {
        (Ok(number @ 1..0x2000_0000), Ok(wire)) => Ok((number, wire)),
        _ => Err(Flaw::new("a field has an invalid tag")),
    }
}

#[inline]
fn take_sized<'a>(bytes: &mut &'a [u8]) -> Result<&'a [u8], Flaw> {
    let length = usize::try_from(take_varint(bytes)?).unwrap_or(usize::MAX);
    take(bytes, length)
}

/// Returns the bits of a number.
#[inline]
pub(super) fn take_number(wire: WireType, bytes: &mut &[u8]) -> Result<u64, Flaw> {
    let little_endian = |bytes: &[u8]| bytes.iter().rfold(0, |bits, byte| bits << 8 | u64::from(*byte));
    match wire {
        WireType::Varint => take_varint(bytes),
        WireType::ThirtyTwoBit => take(bytes, 4).map(little_endian),
        WireType::SixtyFourBit => take(bytes, 8).map(little_endian),
        _ => Err(Flaw::new("a group ends that has not begun")),
    }
}

#[cold]
pub(super) fn too_deep() -> Flaw {
    Flaw::limit(format!("it is nested more than {MESSAGE_DEPTH_MAX} levels deep"))
}
