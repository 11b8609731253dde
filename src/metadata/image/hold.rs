//! The hold on deletions after a recovery or a restore (docs/internals/recovery.md#the-hold).
//!
//! It is stored as configs of a broker that cannot exist. Every release applies those alike, so the hold needs no feature
//! level, and a recovery need not give up the rollback for it.

use super::root::Image;
use crate::command::{Command, ConfigChange, ConfigResource};
use crate::group_partition::is_internal;
use highwater_ids::{BrokerId, TopicId};
use serde::{Deserialize, Serialize};

/// No broker has this id, so no client sees or changes these configs.
pub const HOLD_AS_CONFIGS: ConfigResource = ConfigResource::Broker(BrokerId(-2));
pub const RELEASE_COMMAND: &str = "highwater cluster hold release";
/// The parts that one intent or command names.
pub const PARTS_PER_CHANGE: usize = 1_000;

/// One part of the hold. Each has a number as its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HoldPart {
    /// Stray directories, expired offsets, older checkpoints and garbage. The value is the time of the beginning.
    Cluster,
    /// The retention and compaction of a topic. The value is the time of the beginning.
    Topic(TopicId),
    /// The checkpoint from which this partition of `__consumer_offsets` has yet to store offsets. The value is its
    /// number. The coordinator ends this part, not the operator.
    SavedOffsets(i32),
}

impl HoldPart {
    fn key(self) -> String {
        match self {
            HoldPart::Cluster => "cluster".to_string(),
            HoldPart::Topic(id) => format!("topic.{id}"),
            HoldPart::SavedOffsets(partition) => format!("offsets.{partition}"),
        }
    }

    fn of_key(key: &str) -> Option<HoldPart> {
        match key.split_once('.') {
            Some(("topic", id)) => id.parse().ok().map(|id| HoldPart::Topic(TopicId(id))),
            Some(("offsets", partition)) => partition.parse().ok().map(HoldPart::SavedOffsets),
            _ => (key == "cluster").then_some(HoldPart::Cluster),
        }
    }
}

/// Returns the command that sets these parts. `None` ends one.
pub fn command(parts: impl IntoIterator<Item = (HoldPart, Option<i64>)>) -> Command {
    let set = parts.into_iter().map(|(part, value)| (part.key(), value.map(|value| value.to_string()))).collect();
    Command::SetConfigs { changes: vec![ConfigChange { resource: HOLD_AS_CONFIGS, set }] }
}

impl Image {
    /// Returns the value of a part that is held.
    pub fn held(&self, part: HoldPart) -> Option<i64> {
        self.configs.overrides.get(&HOLD_AS_CONFIGS)?.get(&part.key())?.parse().ok()
    }

    pub fn holds(&self, part: HoldPart) -> bool {
        self.held(part).is_some()
    }

    /// Returns all stored parts, also those of topics that do not exist.
    pub fn hold_parts(&self) -> impl Iterator<Item = (HoldPart, i64)> + '_ {
        let stored = self.configs.overrides.get(&HOLD_AS_CONFIGS).into_iter().flatten();
        stored.filter_map(|(key, value)| Some((HoldPart::of_key(key)?, value.parse().ok()?)))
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
    pub fn holds_checkpoints(&self) -> bool {
        self.hold_parts().any(|(part, _)| !matches!(part, HoldPart::Topic(_)))
    }

    /// Begins the hold of a recovery. The internal topics are still compacted, because their coordinators rely on it.
    pub(super) fn hold_everything(&mut self, now_ms: i64) {
        let topics = self.topics.values().filter(|topic| !is_internal(&topic.name));
        let parts = topics.map(|topic| HoldPart::Topic(topic.id)).chain([HoldPart::Cluster]);
        let holding = command(parts.map(|part| (part, Some(now_ms))));
        self.apply(self.index, &holding);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_ids::RaftIndex;
    use uuid::Uuid;

    #[test]
    fn a_hold_needs_no_level_and_leaves_nothing_behind() {
        let parts = [HoldPart::Cluster, HoldPart::SavedOffsets(3), HoldPart::Topic(TopicId(Uuid::max()))];
        let (mut image, holding) = (Image::default(), command(parts.map(|part| (part, Some(7)))));
        assert_eq!(holding.feature(), None);
        image.apply(RaftIndex(1), &holding);
        assert_eq!(Vec::from_iter(image.hold_parts()), parts.map(|part| (part, 7)));
        assert_eq!(Vec::from_iter(image.unreleased_parts()), [(HoldPart::Cluster, 7)]);
        image.apply(RaftIndex(2), &command(parts.map(|part| (part, None))));
        assert!(image.configs.overrides.is_empty());
    }
}
