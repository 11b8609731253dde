//! The bytes of an image, as a snapshot holds them: the layout's number, and then sections. Each section is its number
//! (4 bytes), its length (4) and its content. `old_formats` reads the layouts 1 to 3.
//!
//! Sections 1 to 4 are the bincode structs of the older layouts, which never change again. New state gets a further
//! section in protobuf. An empty section is left out, so a release that adds one writes the same bytes until it is used.

use super::old_formats;
use super::root::Image;
use super::tiers::TierNotes;
use crate::encoding::{CodecError, digest, encode_into, encoded_size, read_exactly};
use crate::history::History;
use crate::purges::Purges;
use crate::raft::types::SNAPSHOT_BYTES_MAX;
use crate::schemas::state::Schemas;
use crate::sets::Sets;
use prost::Message;
use serde::Serialize;
use std::io::{self, BufRead, Write};
use std::sync::Arc;

const SECTIONS: u8 = 4;

const CORE: u32 = 1;
const ACCESS: u32 = 2;
const MIRRORS: u32 = 3;
const TIERS: u32 = 4;
const NOTES: u32 = 5;
const RECOVERIES: u32 = 6;
const SCHEMAS: u32 = 7;
const HISTORY: u32 = 8;
const HOLD: u32 = 9;
const TIER_NOTES: u32 = 10;
const PURGES: u32 = 11;
const FLOWS: u32 = 12;
const SETS: u32 = 13;
const SIGN_OUTS: u32 = 14;

pub fn encode_image(image: &Image) -> Result<Vec<u8>, CodecError> {
    let mut body = Vec::new();
    write_image(image, &mut body).map_err(malformed)?;
    check_size(body.len() as u64).map(|()| body)
}

pub fn decode_image(mut body: &[u8]) -> Result<Image, CodecError> {
    let bytes = body.len() as u64;
    read_image(&mut body, bytes)
}

pub(crate) fn check_size(bytes: u64) -> Result<(), CodecError> {
    if bytes > SNAPSHOT_BYTES_MAX as u64 {
        Err(CodecError::TooLarge { bytes, bound: SNAPSHOT_BYTES_MAX })
    } else {
        Ok(())
    }
}

/// Writes the bytes of an image in small pieces.
pub(crate) fn write_image(image: &Image, into: &mut dyn Write) -> io::Result<()> {
    into.write_all(&[SECTIONS])?;
    write_sections(image, into)
}

/// Reads an image of exactly `bytes`.
pub(crate) fn read_image(from: &mut dyn BufRead, bytes: u64) -> Result<Image, CodecError> {
    check_size(bytes)?;
    let layout = from.fill_buf().map_err(malformed)?.first().copied();
    if layout != Some(SECTIONS) {
        return old_formats::read_image(layout, from, bytes);
    }
    from.consume(1);
    read_sections(from, bytes - 1)
}

impl Image {
    /// A hash of the whole image, equal on every node at the same index. Costs O(image).
    pub fn hash(&self) -> u64 {
        digest(&(self, &self.access, &self.mirrors, &self.tiers, protobuf_sections(self, Schemas::encode_outline)))
    }
}

fn protobuf_sections(image: &Image, encode_schemas: fn(&Schemas) -> Vec<u8>) -> Vec<(u32, Vec<u8>)> {
    let mut sections = vec![
        (NOTES, image.notes.encode_to_vec()),
        (RECOVERIES, image.recoveries.encode_to_vec()),
        (SCHEMAS, encode_schemas(&image.schemas)),
        (HISTORY, image.history.encode()),
        (HOLD, image.hold.encode()),
        (TIER_NOTES, image.tier_notes.encode()),
        (PURGES, image.purges.encode()),
        (FLOWS, image.flows.encode_to_vec()),
        (SETS, image.sets.encode()),
        (SIGN_OUTS, image.sign_outs.encode_to_vec()),
    ];
    sections.retain(|(_, content)| !content.is_empty());
    sections
}

fn write_sections(image: &Image, into: &mut dyn Write) -> io::Result<()> {
    write_section(CORE, image, into)?;
    write_section(ACCESS, &image.access, into)?;
    write_section(MIRRORS, &image.mirrors, into)?;
    write_section(TIERS, &image.tiers, into)?;
    let sections = protobuf_sections(image, |_| Vec::new());
    let (before, after) = sections.split_at(sections.partition_point(|(number, _)| *number < SCHEMAS));
    write_encoded(before, into)?;
    if let bytes @ 1.. = image.schemas.encoded_pieces().map(|piece| piece.len() as u64).sum::<u64>() {
        write_head(SCHEMAS, bytes, into)?;
        image.schemas.encoded_pieces().try_for_each(|piece| into.write_all(&piece))?;
    }
    write_encoded(after, into)
}

fn write_encoded(sections: &[(u32, Vec<u8>)], into: &mut dyn Write) -> io::Result<()> {
    for (number, content) in sections {
        write_head(*number, content.len() as u64, into)?;
        into.write_all(content)?;
    }
    Ok(())
}

fn write_section(number: u32, value: &impl Serialize, into: &mut dyn Write) -> io::Result<()> {
    write_head(number, encoded_size(value).map_err(io::Error::other)?, into)?;
    encode_into(value, into)
}

/// A length that does not fit makes the whole image too large for [`check_size`].
fn write_head(number: u32, bytes: u64, into: &mut dyn Write) -> io::Result<()> {
    into.write_all([number, u32::try_from(bytes).unwrap_or(u32::MAX)].map(u32::to_be_bytes).as_flattened())
}

fn read_bytes(from: &mut dyn BufRead, bytes: u64) -> Result<Vec<u8>, CodecError> {
    let mut content = vec![0; bytes as usize];
    from.read_exact(&mut content).map(|()| content).map_err(malformed)
}

fn malformed(why: impl ToString) -> CodecError {
    CodecError::Malformed(why.to_string())
}

fn read_sections(from: &mut dyn BufRead, mut bytes_left: u64) -> Result<Image, CodecError> {
    let (mut image, mut previous) = (Image::default(), 0);
    while previous == 0 || bytes_left > 0 {
        let mut head = [[0; 4]; 2];
        from.read_exact(head.as_flattened_mut()).map_err(|_| malformed("the head of a section is cut short"))?;
        let (number, bytes) = (u32::from_be_bytes(head[0]), u64::from(u32::from_be_bytes(head[1])));
        bytes_left = bytes_left.checked_sub(8 + bytes).ok_or_else(|| malformed("a section is cut short"))?;
        if number <= previous || (previous == 0 && number != CORE) {
            return Err(malformed("the sections are out of order"));
        }
        match number {
            CORE => image = read_exactly(from, bytes)?,
            ACCESS => image.access = read_exactly(from, bytes)?,
            MIRRORS => image.mirrors = read_exactly(from, bytes)?,
            TIERS => image.tiers = read_exactly(from, bytes)?,
            NOTES => image.notes = Arc::new(Message::decode(&read_bytes(from, bytes)?[..]).map_err(malformed)?),
            FLOWS => image.flows = Arc::new(Message::decode(&read_bytes(from, bytes)?[..]).map_err(malformed)?),
            RECOVERIES => {
                image.recoveries = Arc::new(Message::decode(&read_bytes(from, bytes)?[..]).map_err(malformed)?)
            }
            SCHEMAS => image.schemas = Arc::new(Schemas::decode(&read_bytes(from, bytes)?)?),
            HISTORY => image.history = History::decode(&read_bytes(from, bytes)?)?,
            HOLD => image.hold.change(Message::decode(&read_bytes(from, bytes)?[..]).map_err(malformed)?),
            TIER_NOTES => image.tier_notes = TierNotes::decode(&read_bytes(from, bytes)?)?,
            PURGES => image.purges = Purges::decode(&read_bytes(from, bytes)?)?,
            SETS => image.sets = Sets::decode(&read_bytes(from, bytes)?)?,
            SIGN_OUTS => image.sign_outs = Arc::new(Message::decode(&read_bytes(from, bytes)?[..]).map_err(malformed)?),
            unknown => return Err(CodecError::UnknownSection(unknown)),
        }
        previous = number;
    }
    Ok(image)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Command;
    use crate::levels::{LEVEL_FEATURE, Level};
    use highwater_ids::RaftIndex;

    fn at_level(image: &mut Image, level: i16) {
        image.apply(RaftIndex(image.index.0 + 1), &Command::FinalizeFeature { name: LEVEL_FEATURE.into(), level });
    }

    #[test]
    fn the_level_never_falls() {
        let mut image = Image::default();
        [5, 4].into_iter().for_each(|level| at_level(&mut image, level));
        assert_eq!(image.level(), Level(5));
    }

    #[test]
    fn an_unknown_repeated_or_cut_section_is_an_error() {
        let mut image = Image::default();
        at_level(&mut image, 5);
        let body = encode_image(&image).unwrap();
        let with = |number: u32| decode_image(&[&body[..], &number.to_be_bytes(), &[0; 4]].concat());
        assert_eq!(with(99), Err(CodecError::UnknownSection(99)));
        assert!(with(TIERS).is_err());
        assert!(decode_image(&body[..body.len() - 1]).is_err() && decode_image(&[SECTIONS]).is_err());
    }
}
