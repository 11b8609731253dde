//! Copies a body, and replaces the strings that are not UTF-8, because the decoder would refuse them.

use super::walk::{GuardError, Walk};
use crate::layout::{Field, Kind};
use crate::lossy;
use crate::structs::put_varint;
use std::borrow::Cow;

/// Appends a struct to `out`. The guard has accepted the body, so its tagged fields have the right sizes.
pub(super) fn copy_fields(walk: &mut Walk, fields: &'static [Field], out: &mut Vec<u8>) -> Result<(), GuardError> {
    let version = walk.version;
    for field in fields.iter().filter(|field| field.tag.is_none() && field.is_in(version)) {
        copy_value(walk, field.name, field.kind, out)?;
    }
    if !walk.flexible {
        return Ok(());
    }
    for _ in 0..copied(walk, out, |walk| walk.varint("tagged fields"))? {
        let tag = copied(walk, out, |walk| walk.varint("tag"))?;
        let size = walk.varint("tagged field")? as usize;
        let value = match fields.iter().find(|field| field.tag == Some(tag) && field.is_in(version)) {
            Some(field) => {
                let mut value = Vec::new();
                copy_value(walk, field.name, field.kind, &mut value)?;
                Cow::Owned(value)
            }
            None => Cow::Borrowed(walk.take("tagged field", size)?),
        };
        put_varint(out, value.len());
        out.extend_from_slice(&value);
    }
    Ok(())
}

fn copy_value(walk: &mut Walk, name: &'static str, kind: Kind, out: &mut Vec<u8>) -> Result<(), GuardError> {
    match kind {
        Kind::Fixed(_) | Kind::Blob | Kind::Array(Kind::Fixed(_)) => copied(walk, out, |walk| walk.value(name, kind)),
        Kind::Text => copy_text(walk, name, out),
        Kind::Array(&item) => {
            (0..copied(walk, out, |walk| walk.count(name))?).try_for_each(|_| copy_value(walk, name, item, out))
        }
        Kind::Struct(fields) => copy_fields(walk, fields, out),
        Kind::Optional(fields) => match copied(walk, out, |walk| walk.take(name, 1))? {
            [1] => copy_fields(walk, fields, out),
            _ => Ok(()),
        },
    }
}

fn copy_text(walk: &mut Walk, name: &'static str, out: &mut Vec<u8>) -> Result<(), GuardError> {
    let start = out.len();
    if let Cow::Owned(text) = lossy::text(copied(walk, out, |walk| walk.text(name))?) {
        out.truncate(start);
        if walk.flexible {
            put_varint(out, text.len() + 1);
        } else {
            out.extend(i16::try_from(text.len()).expect("a replaced text is cut to fit").to_be_bytes());
        }
        out.extend_from_slice(text.as_bytes());
    }
    Ok(())
}

/// Appends the bytes that `step` walks over.
fn copied<'a, T>(
    walk: &mut Walk<'a>,
    out: &mut Vec<u8>,
    step: impl FnOnce(&mut Walk<'a>) -> Result<T, GuardError>,
) -> Result<T, GuardError> {
    let before = walk.rest;
    let value = step(walk)?;
    out.extend_from_slice(&before[..before.len() - walk.rest.len()]);
    Ok(value)
}
