//! The hold on deletions after a recovery or a restore (docs/internals/recovery.md#the-hold).

use super::root::Image;
use crate::command::Command;
use crate::group_partition::is_internal;
use crate::hold_parts::entries;
use crate::levels::Feature;
use highwater_proto::metadata::change::Kind;
use imbl::ordmap::DiffItem;

pub use crate::hold_parts::HoldPart;

pub const RELEASE_COMMAND: &str = "highwater cluster hold release";
/// The parts that one intent or command names.
pub const PARTS_PER_CHANGE: usize = 1_000;

/// Returns the command that sets these parts. `None` ends one.
pub fn command(parts: impl IntoIterator<Item = (HoldPart, Option<i64>)>) -> Command {
    Kind::Hold(entries(parts)).into()
}

impl Image {
    /// Returns the value of a part that is held.
    pub fn held(&self, part: HoldPart) -> Option<i64> {
        self.hold.0.get(&part).copied()
    }

    pub fn holds(&self, part: HoldPart) -> bool {
        self.held(part).is_some()
    }

    /// Returns all stored parts, also those of topics that a restore is about to create.
    pub fn hold_parts(&self) -> impl Iterator<Item = (HoldPart, i64)> + '_ {
        self.hold.0.iter().map(|(part, value)| (*part, *value))
    }

    /// Tells whether the hold of an existing topic has begun or ended since the image `before`.
    pub fn holds_other_topics_than(&self, before: &Image) -> bool {
        !before.hold.0.ptr_eq(&self.hold.0)
            && before.hold.0.diff(&self.hold.0).any(|item| match item {
                DiffItem::Add(HoldPart::Topic(id), _) | DiffItem::Remove(HoldPart::Topic(id), _) => {
                    self.topic(*id).is_some()
                }
                _ => false,
            })
    }

    /// Returns the parts that wait for an operator, each with the time of its beginning.
    pub fn unreleased_parts(&self) -> impl Iterator<Item = (HoldPart, i64)> + '_ {
        self.hold_parts().filter(|(part, _)| match part {
            HoldPart::Cluster => true,
            HoldPart::Topic(id) => self.topic(*id).is_some(),
            HoldPart::SavedOffsets(_) => false,
        })
    }

    /// Tells whether the checkpoints from before a recovery or a restore must stay, with their objects.
    ///
    /// Checkpoints from after the hold's beginning still expire, so their number is bounded.
    pub fn holds_checkpoints(&self) -> bool {
        self.hold_parts().any(|(part, _)| !matches!(part, HoldPart::Topic(_)))
    }

    /// Begins the hold of a recovery. The internal topics are still compacted, because their coordinators rely on it.
    pub(super) fn hold_everything(&mut self, now_ms: i64) {
        if !self.allows(Feature::Hold) {
            return;
        }
        let topics = self.topics.values().filter(|topic| !is_internal(&topic.name));
        let parts = topics.map(|topic| HoldPart::Topic(topic.id)).chain([HoldPart::Cluster]);
        self.hold.0.extend(parts.map(|part| (part, now_ms)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::layout::{decode_image, encode_image};
    use crate::levels::LEVEL_FEATURE;
    use highwater_ids::*;

    const TOPIC: TopicId = TopicId(uuid::Uuid::max());

    fn recovered_at(level: i16) -> Image {
        let mut image = Image::default();
        image.features.insert(LEVEL_FEATURE.into(), level);
        image.add_unseen_partition((TOPIC, "t"), vec![BrokerId(1)], LeaderEpoch(0));
        image.recover(Default::default(), &Default::default());
        image
    }

    #[test]
    fn the_hold_waits_for_level_6() {
        assert_eq!([5, 6].map(|level| recovered_at(level).hold_parts().count()), [0, 2]);
        assert_eq!(command([(HoldPart::Cluster, None)]).feature(), Some(Feature::Hold));
    }

    #[test]
    fn the_hold_is_stored_and_a_deleted_topic_takes_its_part_along() {
        let mut held = recovered_at(6);
        held.apply(held.index, &command([(HoldPart::SavedOffsets(0), Some(7))]));
        assert_eq!(decode_image(&encode_image(&held).unwrap()).unwrap().hold, held.hold);
        let (release, deletion) =
            (command([(HoldPart::Topic(TOPIC), None)]), Command::DeleteTopics { topics: vec![TOPIC] });
        for (ending, concerns_replicas) in [(release, true), (deletion, false)] {
            let mut image = held.clone();
            image.apply(image.index, &ending);
            assert_eq!(Vec::from_iter(image.hold_parts()), [(HoldPart::Cluster, 0), (HoldPart::SavedOffsets(0), 7)]);
            assert_eq!(image.holds_other_topics_than(&held), concerns_replicas);
        }
    }
}
