//! Declares messages with structs of our own. One list of fields gives the encoder, the decoder and the guard's layout.
//! All their versions are flexible (KIP-482), and none has a tagged field that we read.

use super::layout::Kind;
use anyhow::{Context, Result, bail, ensure};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{BrokerId, GroupId, TopicName};
use kafka_protocol::protocol::StrBytes;
use std::collections::VecDeque;
use uuid::Uuid;

/// Records up to this size are cheaper to copy than to pass on as a piece of their own.
const COPIED_BYTES_MAX: usize = 4096;

/// Implements [`Value`] for structs. Their fields stand in wire order, with versions as in `layout!`.
///
/// `Name { a: i32, b(1+): i64 = -1 }` defines a struct of our own. A value behind `=` is the field's default.
///
/// `impl Name { a, b(10+) }` is for a struct of the protocol crate.
macro_rules! structs {
    ($(impl $name:ty { $($field:ident $(($($versions:tt)*))?),* $(,)? })+) => {$(
        const _: () = {
            use $crate::layout::{Kind, field};
            use $crate::structs::*;

            impl Value for $name {
                const KIND: Kind = Kind::Struct(&[$(
                    field!($field, kind_of(|it: &$name| &it.$field) $(, $($versions)*)?)
                ),*]);

                fn put(&self, out: &mut Output, version: i16) {
                    $(if structs!(@has version $(, $($versions)*)?) {
                        Value::put(&self.$field, out, version);
                    })*
                    out.put_varint(0);
                }

                fn take(body: &mut bytes::Bytes, version: i16) -> anyhow::Result<Self> {
                    let mut value = Self::default();
                    $(if structs!(@has version $(, $($versions)*)?) {
                        value.$field = Value::take(body, version)?;
                    })*
                    skip_tagged_fields(body)?;
                    Ok(value)
                }
            }
        };
    )+};
    (@has $version:ident) => { true };
    (@has $version:ident, $since:tt +) => { $version >= $since };
    (@has $version:ident, $since:tt - $until:tt) => { ($since..=$until).contains(&$version) };
    ($($(#[$meta:meta])* $name:ident {
        $($(#[$field_meta:meta])* $field:ident $(($($versions:tt)*))?: $type:ty $(= $default:expr)?,)*
    })+) => {$(
        $(#[$meta])*
        #[derive(Clone, Debug, PartialEq)]
        pub struct $name {
            $($(#[$field_meta])* pub $field: $type,)*
        }

        impl Default for $name {
            fn default() -> $name {
                $name { $($field: $crate::layout::first!($($default,)? Default::default()),)* }
            }
        }

        structs! { impl $name { $($field $(($($versions)*))?),* } }
    )+};
}

pub(crate) use structs;

/// A value with an encoding in flexible versions.
pub(crate) trait Value: Sized {
    const KIND: Kind;
    fn put(&self, out: &mut Output, version: i16);
    /// Takes a value off `body`. No length reserves memory, and the guard has bounded the number of elements.
    fn take(body: &mut Bytes, version: i16) -> Result<Self>;
}

/// Returns the kind of the field that a function selects.
pub(crate) const fn kind_of<Struct, T: Value>(_: fn(&Struct) -> &T) -> Kind {
    T::KIND
}

/// An encoded message in pieces, so that records are passed on and not copied.
#[derive(Default)]
pub(crate) struct Output {
    pieces: VecDeque<Bytes>,
    /// The bytes behind the last piece.
    tail: BytesMut,
}

impl Output {
    /// Begins with the header of a response in a flexible version.
    pub(crate) fn for_response(correlation_id: i32) -> Output {
        let mut tail = BytesMut::with_capacity(256);
        tail.put_i32(correlation_id);
        // No tagged fields.
        tail.put_u8(0);
        Output { pieces: VecDeque::new(), tail }
    }

    pub(crate) fn into_pieces(mut self) -> VecDeque<Bytes> {
        self.pieces.push_back(self.tail.freeze());
        self.pieces
    }

    pub(crate) fn put_varint(&mut self, value: usize) {
        put_varint(&mut self.tail, value);
    }

    fn put_with_length(&mut self, bytes: &[u8]) {
        self.put_varint(bytes.len() + 1);
        self.tail.put_slice(bytes);
    }
}

/// Implements [`Value`] for a type from its kind and two closures.
macro_rules! value {
    ($type:ty, $kind:expr, |$it:ident, $out:ident| $put:expr, |$body:ident| $take:expr) => {
        impl Value for $type {
            const KIND: Kind = $kind;

            fn put(&self, $out: &mut Output, _: i16) {
                let $it = self;
                $put
            }

            fn take($body: &mut Bytes, _: i16) -> Result<Self> {
                Ok($take)
            }
        }
    };
}

macro_rules! numbers {
    ($($type:ty: $put:ident $get:ident),*) => {$(
        value!($type, Kind::Fixed(size_of::<$type>()), |it, out| out.tail.$put(*it), |body| body.$get()?);
    )*};
}

macro_rules! newtypes {
    ($($type:ident($inner:ty)),*) => {$(
        value!($type, <$inner>::KIND, |it, out| it.0.put(out, 0), |body| $type(Value::take(body, 0)?));
    )*};
}

numbers!(i8: put_i8 try_get_i8, i16: put_i16 try_get_i16, u16: put_u16 try_get_u16);
numbers!(i32: put_i32 try_get_i32, i64: put_i64 try_get_i64);
newtypes!(BrokerId(i32), GroupId(StrBytes), TopicName(StrBytes));
value!(bool, Kind::Fixed(1), |it, out| out.tail.put_u8(u8::from(*it)), |body| body.try_get_u8()? != 0);
value!(Uuid, Kind::Fixed(16), |it, out| out.tail.put_u128(it.as_u128()), |body| Uuid::from_u128(body.try_get_u128()?));
value!(StrBytes, Kind::Text, |it, out| out.put_with_length(it.as_bytes()), |body| take_text(body)?);
value!(String, Kind::Text, |it, out| out.put_with_length(it.as_bytes()), |body| take_text(body)?.as_str().to_owned());

impl Value for Bytes {
    const KIND: Kind = Kind::Blob;

    fn put(&self, out: &mut Output, _: i16) {
        if self.len() <= COPIED_BYTES_MAX {
            return out.put_with_length(self);
        }
        out.put_varint(self.len() + 1);
        out.pieces.extend([out.tail.split().freeze(), self.clone()]);
    }

    fn take(body: &mut Bytes, _: i16) -> Result<Self> {
        let length = take_length(body)?.context("a string is null")?;
        Ok(body.split_to(length))
    }
}

impl<T: Value> Value for Vec<T> {
    const KIND: Kind = Kind::Array(&T::KIND);

    fn put(&self, out: &mut Output, version: i16) {
        out.put_varint(self.len() + 1);
        for item in self {
            item.put(out, version);
        }
    }

    fn take(body: &mut Bytes, version: i16) -> Result<Self> {
        let mut items = Vec::new();
        for _ in 0..take_length(body)?.context("an array is null")? {
            items.push(T::take(body, version)?);
        }
        Ok(items)
    }
}

/// A struct has a byte in front that is 1 or −1. Any other null is a length field of 0.
impl<T: Value> Value for Option<T> {
    const KIND: Kind = T::KIND.nullable();

    fn put(&self, out: &mut Output, version: i16) {
        match (T::KIND, self) {
            (Kind::Struct(_), _) => out.tail.put_i8(if self.is_some() { 1 } else { -1 }),
            (_, None) => out.put_varint(0),
            (_, Some(_)) => {}
        }
        if let Some(value) = self {
            value.put(out, version);
        }
    }

    fn take(body: &mut Bytes, version: i16) -> Result<Self> {
        Ok(if take_null(body, T::KIND)? { None } else { Some(T::take(body, version)?) })
    }
}

/// Tells whether a null comes next. If not, `body` then begins with the value.
fn take_null(body: &mut Bytes, kind: Kind) -> Result<bool> {
    if let Kind::Struct(_) = kind {
        return Ok(body.try_get_i8()? != 1);
    }
    let is_null = take_varint(&mut &body[..])? == 0;
    if is_null {
        take_varint(body)?;
    }
    Ok(is_null)
}

fn take_text(body: &mut Bytes) -> Result<StrBytes> {
    Ok(StrBytes::from_utf8(Value::take(body, 0)?)?)
}

/// Reads the length of a string or an array; `None` for null.
fn take_length(body: &mut Bytes) -> Result<Option<usize>> {
    let length = take_varint(body)?.checked_sub(1);
    ensure!(length.is_none_or(|length| length <= body.len()), "a string or an array is cut off");
    Ok(length)
}

pub(crate) fn put_varint(out: &mut impl BufMut, mut value: usize) {
    while value >= 0x80 {
        out.put_u8(value.to_le_bytes()[0] | 0x80);
        value >>= 7;
    }
    out.put_u8(value.to_le_bytes()[0]);
}

fn take_varint(body: &mut impl Buf) -> Result<usize> {
    let mut value = 0u32;
    for shift in [0, 7, 14, 21, 28] {
        let byte = body.try_get_u8()?;
        value |= u32::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Ok(value as usize);
        }
    }
    bail!("a varint has more than 32 bits")
}

pub(crate) fn skip_tagged_fields(body: &mut Bytes) -> Result<()> {
    for _ in 0..take_varint(body)? {
        let (_tag, size) = (take_varint(body)?, take_varint(body)?);
        ensure!(size <= body.len(), "a tagged field is cut off");
        body.advance(size);
    }
    Ok(())
}
