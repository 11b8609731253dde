//! Reads the snapshots and Raft logs that releases 0.1 to 0.4 wrote, and 0.5 below feature level 5.
//!
//! | layout of a snapshot | holds, in bincode | first release |
//! |---|---|---|
//! | 1 | the core of the image | 0.1 |
//! | 2 | also users, ACLs and quotas | 0.2 |
//! | 3 | also links and tiers | 0.4 |
//!
//! Commands and their types only ever gain variants at the end, so an old log needs no reader of its own. Its entries
//! must give the image that they gave when they were committed. [`Image::is_below_level_5`] keeps those rules.
//!
//! Release 0.4 set `needs_new_copy` of a mirror topic without comparing the keys. Its links lack the option
//! `underscored.topics`, and keep their choice of topics.

use super::notes::set_hold;
use super::root::Image;
use crate::command::ConfigResource;
use crate::encoding::{CodecError, read_exactly};
use crate::levels::{LEVEL_FEATURE, Level};
use highwater_ids::BrokerId;
use std::io::BufRead;
use std::sync::Arc;

/// From this level on, a snapshot is a list of sections.
pub(super) const LEVEL_5: Level = Level(5);
/// Releases 0.3 and 0.4 stored the controller's notes as configs of this broker, which cannot exist.
pub const NOTES_AS_CONFIGS: ConfigResource = ConfigResource::Broker(BrokerId(-1));

const WITH_ACCESS: u8 = 2;
const WITH_MIRRORS_AND_TIERS: u8 = 3;

/// Reads an image of exactly `bytes`. `layout` is its first byte.
pub(super) fn read_image(layout: Option<u8>, from: &mut dyn BufRead, bytes: u64) -> Result<Image, CodecError> {
    let mut image = match layout {
        Some(WITH_MIRRORS_AND_TIERS) => {
            from.consume(1);
            let (image, access, mirrors, tiers): (Image, _, _, _) = read_exactly(from, bytes - 1)?;
            Image { access, mirrors, tiers, ..image }
        }
        Some(WITH_ACCESS) => {
            from.consume(1);
            let (image, access): (Image, _) = read_exactly(from, bytes - 1)?;
            Image { access, ..image }
        }
        // The version byte of the encoding stands for layout 1.
        _ => read_exactly(from, bytes)?,
    };
    let notes = image.configs.of(&NOTES_AS_CONFIGS);
    image.read_notes(notes.iter().map(|(name, value)| (name, Some(value))));
    Ok(image)
}

impl Image {
    /// Tells whether a command is applied by the rules of release 0.4:
    ///
    /// - A new partition gets an empty ELR.
    /// - The notes also stay among the configs, until level 5 removes them there.
    /// - A lower level replaces the stored one.
    pub(super) fn is_below_level_5(&self) -> bool {
        self.features.get(LEVEL_FEATURE).is_none_or(|level| Level(*level) < LEVEL_5)
    }

    /// Takes over notes in the form of configs. `None` deletes one.
    pub(super) fn read_notes<'a>(&mut self, configs: impl IntoIterator<Item = (&'a String, Option<&'a String>)>) {
        let notes = Arc::make_mut(&mut self.notes);
        for (name, value) in configs {
            let time_ms = value.and_then(|value| value.parse().ok()).unwrap_or(0);
            match (name.as_str(), name.strip_prefix("balance.hold.")) {
                ("balance.default", _) => notes.balances_by_default = value.is_some(),
                ("producer.ids.derived", _) => notes.derives_producer_ids = value.is_some(),
                ("balance.apply", _) => notes.apply_until_ms = time_ms,
                (_, Some(topic)) => set_hold(notes, topic, time_ms),
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{Command, ConfigChange};
    use crate::encoding::encode_into;
    use crate::image::layout::{decode_image, encode_image};
    use highwater_ids::RaftIndex;

    fn hold(topic: &str) -> Command {
        let set = [("balance.default".to_string(), "on"), (format!("balance.hold.{topic}"), "7")];
        let set = set.map(|(name, value)| (name, Some(value.to_string()))).into();
        Command::SetConfigs { changes: vec![ConfigChange { resource: NOTES_AS_CONFIGS, set }] }
    }

    #[test]
    fn notes_among_the_configs_are_read_from_each_layout_and_from_the_log() {
        let mut image = Image::default();
        image.apply(RaftIndex(1), &hold("a"));
        let mut bodies = [vec![], vec![WITH_ACCESS], vec![WITH_MIRRORS_AND_TIERS], encode_image(&image).unwrap()];
        encode_into(&image, &mut bodies[0]).unwrap();
        encode_into(&(&image, &image.access), &mut bodies[1]).unwrap();
        encode_into(&(&image, &image.access, &image.mirrors, &image.tiers), &mut bodies[2]).unwrap();
        bodies.iter().for_each(|body| assert_eq!(decode_image(body).unwrap(), image));

        image.apply(RaftIndex(2), &Command::FinalizeFeature { name: LEVEL_FEATURE.into(), level: 5 });
        image.apply(RaftIndex(3), &hold("b"));
        assert!(image.configs.overrides.is_empty() && image.notes.balances_by_default);
        assert_eq!(Vec::from_iter(image.notes.holds_until_ms.keys()), ["a", "b"]);
    }
}
