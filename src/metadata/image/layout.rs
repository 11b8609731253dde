//! The bytes of an image, as a snapshot holds them. The first byte names the layout:
//!
//! | layout | holds | written |
//! |---|---|---|
//! | 1 | the core of the image, in bincode | below level 5, until users, ACLs or quotas are used |
//! | 2 | also those | below level 5, until links or a bucket are used |
//! | 3 | also those | below level 5 |
//! | 4 | sections, each as number (4 bytes), length (4) and content | from level 5 on |
//!
//! Sections 1 to 4 are the bincode structs of the older layouts, which never change again. New state gets a further
//! section in protobuf. An empty section is left out, so a release that adds one writes the same bytes until it is used.

use super::notes::NOTES_AS_CONFIGS;
use super::root::Image;
use crate::encoding::{CodecError, decode, digest, encode};
use crate::levels::{Feature, Level};
use crate::raft::types::SNAPSHOT_BYTES_MAX;
use crate::schemas::state::Schemas;
use bytes::{Buf, BufMut};
use prost::Message;
use std::sync::Arc;

const WITH_ACCESS: u8 = 2;
const WITH_MIRRORS_AND_TIERS: u8 = 3;
const SECTIONS: u8 = 4;

const CORE: u32 = 1;
const ACCESS: u32 = 2;
const MIRRORS: u32 = 3;
const TIERS: u32 = 4;
const NOTES: u32 = 5;
const RECOVERIES: u32 = 6;
const SCHEMAS: u32 = 7;

pub fn encode_image(image: &Image) -> Result<Vec<u8>, CodecError> {
    let bound = SNAPSHOT_BYTES_MAX - 1;
    let (layout, mut body) = if image.allows(Feature::Sections) {
        return encode_sections(image);
    } else if image.uses_mirrors_or_tiers() {
        (WITH_MIRRORS_AND_TIERS, encode(&(image, &image.access, &image.mirrors, &image.tiers), bound)?)
    } else if !image.access.is_unused() {
        (WITH_ACCESS, encode(&(image, &image.access), bound)?)
    } else {
        // The version byte of the encoding stands for layout 1.
        return encode(image, SNAPSHOT_BYTES_MAX);
    };
    body.insert(0, layout);
    Ok(body)
}

pub fn decode_image(body: &[u8]) -> Result<Image, CodecError> {
    let mut image = match body.split_first() {
        Some((&SECTIONS, sections)) if Level::newest().has(Feature::Sections) => return decode_sections(sections),
        Some((&WITH_MIRRORS_AND_TIERS, all)) => {
            let (image, access, mirrors, tiers): (Image, _, _, _) = decode(all, SNAPSHOT_BYTES_MAX)?;
            Image { access, mirrors, tiers, ..image }
        }
        Some((&WITH_ACCESS, both)) => {
            let (image, access): (Image, _) = decode(both, SNAPSHOT_BYTES_MAX)?;
            Image { access, ..image }
        }
        _ => decode(body, SNAPSHOT_BYTES_MAX)?,
    };
    let notes = image.configs.of(&NOTES_AS_CONFIGS);
    image.read_notes(notes.iter().map(|(name, value)| (name, Some(value))));
    Ok(image)
}

impl Image {
    /// A hash of the whole image, equal on every node at the same index. Costs O(image).
    pub fn hash(&self) -> u64 {
        if self.allows(Feature::Sections) {
            digest(&(self, &self.access, &self.mirrors, &self.tiers, protobuf_sections(self, Schemas::encode_outline)))
        } else if self.uses_mirrors_or_tiers() {
            digest(&(self, &self.access, &self.mirrors, &self.tiers))
        } else if !self.access.is_unused() {
            digest(&(self, &self.access))
        } else {
            digest(self)
        }
    }

    fn uses_mirrors_or_tiers(&self) -> bool {
        !self.mirrors.is_unused() || !self.tiers.is_unused()
    }
}

fn protobuf_sections(image: &Image, encode_schemas: fn(&Schemas) -> Vec<u8>) -> Vec<(u32, Vec<u8>)> {
    let mut sections = vec![
        (NOTES, image.notes.encode_to_vec()),
        (RECOVERIES, image.recoveries.encode_to_vec()),
        (SCHEMAS, encode_schemas(&image.schemas)),
    ];
    sections.retain(|(_, content)| !content.is_empty());
    sections
}

fn encode_sections(image: &Image) -> Result<Vec<u8>, CodecError> {
    let bound = SNAPSHOT_BYTES_MAX;
    let frozen = [
        (CORE, encode(image, bound)?),
        (ACCESS, encode(&image.access, bound)?),
        (MIRRORS, encode(&image.mirrors, bound)?),
        (TIERS, encode(&image.tiers, bound)?),
    ];
    let mut body = vec![SECTIONS];
    for (number, content) in frozen.into_iter().chain(protobuf_sections(image, Schemas::encode)) {
        let bytes = body.len() + 8 + content.len();
        let length = u32::try_from(content.len()).ok().filter(|_| bytes <= bound);
        body.put_u32(number);
        body.put_u32(length.ok_or(CodecError::TooLarge { bytes: bytes as u64, bound })?);
        body.extend_from_slice(&content);
    }
    Ok(body)
}

fn decode_sections(mut rest: &[u8]) -> Result<Image, CodecError> {
    let malformed = |why: &dyn ToString| CodecError::Malformed(why.to_string());
    let (mut image, mut previous) = (Image::default(), 0);
    while previous == 0 || !rest.is_empty() {
        let (Ok(number), Ok(length)) = (rest.try_get_u32(), rest.try_get_u32()) else {
            return Err(malformed(&"the head of a section is cut short"));
        };
        let content = rest.split_off(..length as usize).ok_or_else(|| malformed(&"a section is cut short"))?;
        if number <= previous || (previous == 0 && number != CORE) {
            return Err(malformed(&"the sections are out of order"));
        }
        match number {
            CORE => image = decode(content, SNAPSHOT_BYTES_MAX)?,
            ACCESS => image.access = decode(content, SNAPSHOT_BYTES_MAX)?,
            MIRRORS => image.mirrors = decode(content, SNAPSHOT_BYTES_MAX)?,
            TIERS => image.tiers = decode(content, SNAPSHOT_BYTES_MAX)?,
            NOTES => image.notes = Arc::new(Message::decode(content).map_err(|error| malformed(&error))?),
            RECOVERIES => image.recoveries = Arc::new(Message::decode(content).map_err(|error| malformed(&error))?),
            SCHEMAS => image.schemas = Arc::new(Schemas::decode(content)?),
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
    use crate::levels::LEVEL_FEATURE;
    use highwater_ids::RaftIndex;
    use highwater_proto::metadata::NotesChange;

    fn hold(topic: &str) -> NotesChange {
        NotesChange { marks_new_cluster: true, holds_until_ms: [(topic.to_string(), 7)].into(), apply_until_ms: None }
    }

    fn at_level(image: &mut Image, level: i16) {
        image.apply(RaftIndex(image.index.0 + 1), &Command::FinalizeFeature { name: LEVEL_FEATURE.into(), level });
    }

    #[test]
    fn the_notes_are_configs_below_level_5_and_a_section_from_then_on() {
        let mut image = Image::default();
        at_level(&mut image, 4);
        image.apply(RaftIndex(2), &image.notes_command(hold("a")));
        let late = image.notes_command(hold("b"));
        let body = encode_image(&image).unwrap();
        assert_eq!((body[0], image.configs.of(&NOTES_AS_CONFIGS).len()), (1, 3));
        assert_eq!(decode_image(&body).unwrap(), image);

        at_level(&mut image, 5);
        image.apply(RaftIndex(4), &late);
        image.apply(RaftIndex(5), &image.notes_command(hold("c")));
        assert!(image.configs.overrides.is_empty() && image.notes.balances_by_default);
        assert_eq!(Vec::from_iter(image.notes.holds_until_ms.keys()), ["a", "b", "c"]);
        let body = encode_image(&image).unwrap();
        assert_eq!((body[0], decode_image(&body).unwrap()), (SECTIONS, image));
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
