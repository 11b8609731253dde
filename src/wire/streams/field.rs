//! Encodes and decodes fields in the flexible format (KIP-482). The guard has checked all lengths before.

use anyhow::{Context, Result, ensure};
use bytes::{Buf, BufMut};
use std::ops::RangeInclusive;

/// A value with an encoding on the wire.
pub trait Field: Sized {
    fn put(&self, out: &mut impl BufMut, version: i16);
    fn take(body: &mut impl Buf, version: i16) -> Result<Self>;
}

/// A value whose field may be null.
pub trait Nullable: Sized {
    fn put_nullable(value: Option<&Self>, out: &mut impl BufMut, version: i16);
    fn take_nullable(body: &mut impl Buf, version: i16) -> Result<Option<Self>>;
}

macro_rules! numbers {
    ($($number:ty)*) => {$(
        impl Field for $number {
            fn put(&self, out: &mut impl BufMut, _: i16) {
                out.put_slice(&self.to_be_bytes());
            }

            fn take(body: &mut impl Buf, _: i16) -> Result<Self> {
                let mut bytes = [0; size_of::<$number>()];
                body.try_copy_to_slice(&mut bytes)?;
                Ok(Self::from_be_bytes(bytes))
            }
        }
    )*};
}

numbers!(i8 i16 u16 i32 i64);

impl Field for bool {
    fn put(&self, out: &mut impl BufMut, _: i16) {
        out.put_u8(u8::from(*self));
    }

    fn take(body: &mut impl Buf, _: i16) -> Result<Self> {
        Ok(body.try_get_u8()? != 0)
    }
}

impl<T: Nullable> Field for Option<T> {
    fn put(&self, out: &mut impl BufMut, version: i16) {
        T::put_nullable(self.as_ref(), out, version);
    }

    fn take(body: &mut impl Buf, version: i16) -> Result<Self> {
        T::take_nullable(body, version)
    }
}

impl Nullable for String {
    fn put_nullable(value: Option<&Self>, out: &mut impl BufMut, _: i16) {
        put_varint(value.map_or(0, |text| text.len() + 1), out);
        out.put_slice(value.map_or("", String::as_str).as_bytes());
    }

    fn take_nullable(body: &mut impl Buf, _: i16) -> Result<Option<Self>> {
        let Some(length) = take_length(body)? else { return Ok(None) };
        let mut bytes = vec![0; length];
        body.try_copy_to_slice(&mut bytes)?;
        Ok(Some(String::from_utf8(bytes)?))
    }
}

impl Field for String {
    fn put(&self, out: &mut impl BufMut, version: i16) {
        Self::put_nullable(Some(self), out, version);
    }

    fn take(body: &mut impl Buf, version: i16) -> Result<Self> {
        Self::take_nullable(body, version)?.context("a string is null")
    }
}

impl<T: Field> Nullable for Vec<T> {
    fn put_nullable(value: Option<&Self>, out: &mut impl BufMut, version: i16) {
        put_varint(value.map_or(0, |items| items.len() + 1), out);
        for item in value.into_iter().flatten() {
            item.put(out, version);
        }
    }

    fn take_nullable(body: &mut impl Buf, version: i16) -> Result<Option<Self>> {
        take_length(body)?.map(|count| (0..count).map(|_| T::take(body, version)).collect()).transpose()
    }
}

impl<T: Field> Field for Vec<T> {
    fn put(&self, out: &mut impl BufMut, version: i16) {
        Self::put_nullable(Some(self), out, version);
    }

    fn take(body: &mut impl Buf, version: i16) -> Result<Self> {
        Self::take_nullable(body, version)?.context("an array is null")
    }
}

fn put_varint(mut value: usize, out: &mut impl BufMut) {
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
    anyhow::bail!("a varint has more than 32 bits")
}

/// Reads the length of a string or an array; `None` for null.
fn take_length(body: &mut impl Buf) -> Result<Option<usize>> {
    let length = take_varint(body)?.checked_sub(1);
    ensure!(length.is_none_or(|length| length <= body.remaining()), "a string or an array is cut off");
    Ok(length)
}

pub fn skip_tagged_fields(body: &mut impl Buf) -> Result<()> {
    for _ in 0..take_varint(body)? {
        let (_tag, size) = (take_varint(body)?, take_varint(body)?);
        ensure!(size <= body.remaining(), "a tagged field is cut off");
        body.advance(size);
    }
    Ok(())
}

/// Tells whether a version has a field. A field without a range is in all versions.
pub fn is_in(version: i16, ranges: &[RangeInclusive<i16>]) -> bool {
    ranges.iter().all(|range| range.contains(&version))
}

/// Defines structs whose fields stand in wire order. None of them has a known tagged field. A field that only some
/// versions have names them behind `=>`.
macro_rules! structs {
    ($($(#[$doc:meta])* $name:ident { $($(#[$field_doc:meta])* $field:ident: $kind:ty $(=> $versions:expr)?,)* })*) => {$(
        $(#[$doc])*
        #[derive(Clone, Debug, Default, PartialEq, Eq)]
        pub struct $name {
            $($(#[$field_doc])* pub $field: $kind,)*
        }

        impl super::field::Field for $name {
            fn put(&self, out: &mut impl bytes::BufMut, version: i16) {
                $(if super::field::is_in(version, &[$($versions)?]) {
                    super::field::Field::put(&self.$field, out, version);
                })*
                out.put_u8(0);
            }

            fn take(body: &mut impl bytes::Buf, version: i16) -> anyhow::Result<Self> {
                let mut value = $name::default();
                $(if super::field::is_in(version, &[$($versions)?]) {
                    value.$field = super::field::Field::take(body, version)?;
                })*
                super::field::skip_tagged_fields(body)?;
                Ok(value)
            }
        }

        impl super::field::Nullable for $name {
            fn put_nullable(value: Option<&Self>, out: &mut impl bytes::BufMut, version: i16) {
                out.put_i8(if value.is_some() { 1 } else { -1 });
                if let Some(value) = value {
                    super::field::Field::put(value, out, version);
                }
            }

            fn take_nullable(body: &mut impl bytes::Buf, version: i16) -> anyhow::Result<Option<Self>> {
                (body.try_get_i8()? == 1).then(|| super::field::Field::take(body, version)).transpose()
            }
        }
    )*};
}

/// Implements the protocol crate's traits for the request and the response of an API with versions 0 to `newest`.
macro_rules! api {
    ($key:literal, $newest:literal, $request:ident, $response:ident) => {
        api!(@message $request, $newest, 2);
        api!(@message $response, $newest, 1);

        impl kafka_protocol::protocol::Request for $request {
            const KEY: i16 = $key;
            type Response = $response;
        }
    };
    (@message $name:ident, $newest:literal, $header:literal) => {
        const _: () = {
            use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
            use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Message, VersionRange};

            impl Message for $name {
                const VERSIONS: VersionRange = VersionRange { min: 0, max: $newest };
                const DEPRECATED_VERSIONS: Option<VersionRange> = None;
            }

            impl HeaderVersion for $name {
                fn header_version(_: i16) -> i16 {
                    $header
                }
            }

            impl Encodable for $name {
                fn encode<B: ByteBufMut>(&self, out: &mut B, version: i16) -> anyhow::Result<()> {
                    anyhow::ensure!((0..=$newest).contains(&version), "the version is not known");
                    super::field::Field::put(self, out, version);
                    Ok(())
                }

                fn compute_size(&self, version: i16) -> anyhow::Result<usize> {
                    let mut bytes = Vec::<u8>::new();
                    super::field::Field::put(self, &mut bytes, version);
                    Ok(bytes.len())
                }
            }

            impl Decodable for $name {
                fn decode<B: ByteBuf>(body: &mut B, version: i16) -> anyhow::Result<Self> {
                    anyhow::ensure!((0..=$newest).contains(&version), "the version is not known");
                    super::field::Field::take(body, version)
                }
            }
        };
    };
}

pub(super) use {api, structs};
