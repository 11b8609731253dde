//! Changes the members of a set, and deletes the topics that it prunes.
//!
//! One command checks and deletes, so no topic is deleted after another set has declared it.
//!
//! For other objects, the node checks the sets just before it submits the deletion. A set that declares such an object
//! in that moment creates it again in its next run.

use super::Change;
use crate::command::MetadataError;
use crate::image::Image;
use crate::image::hold::{HoldPart, RELEASE_COMMAND};
use crate::sets::{SetChange, unpack};
use highwater_ids::TopicId;

impl Change<'_> {
    pub(super) fn change_set(&mut self, change: &SetChange) -> Result<(), MetadataError> {
        let sets = self.image.sets.after(change).map_err(|refusal| MetadataError::Invalid(refusal.to_string()))?;
        let pruned = unpack(&change.pruned_topics).map(TopicId).filter(|id| self.image.topic(*id).is_some());
        let pruned = Vec::from_iter(pruned);
        pruned.iter().try_for_each(|id| self.image.check_prunable(*id))?;
        self.image.sets = sets;
        pruned.into_iter().try_for_each(|id| self.delete_topic(id).map(drop))
    }
}

impl Image {
    /// Refuses the topics that only a person may delete.
    pub fn check_prunable(&self, id: TopicId) -> Result<(), MetadataError> {
        let name = &self.topic(id).ok_or(MetadataError::UnknownTopic)?.name;
        self.require_unprotected(name, "it cannot be deleted")?;
        let reason = if self.mirrors.is_read_only(id) {
            "is a mirror, which `highwater mirror delete` removes".to_string()
        } else if self.holds(HoldPart::Topic(id)) {
            format!("is under the hold on deletions; see `{RELEASE_COMMAND}`")
        } else if crate::group_partition::is_internal(name) {
            "is internal".to_string()
        } else {
            return Ok(());
        };
        Err(MetadataError::Invalid(format!("topic '{name}' {reason}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{Answer, Command, ConfigResource};
    use crate::image::layout::{decode_image, encode_image};
    use crate::levels::LEVEL_FEATURE;
    use crate::raft::types::{COMMAND_BYTES_MAX, encode};
    use crate::sets::{MEMBERS_PER_CHANGE, Sets, pack};
    use highwater_ids::{BrokerId, LeaderEpoch, RaftIndex};
    use highwater_proto::metadata::change::Kind;
    use uuid::Uuid;

    const TOPIC: Uuid = Uuid::from_u128(7);

    fn image() -> Image {
        let mut image = Image::default();
        image.features.insert(LEVEL_FEATURE.into(), 6);
        image.add_unseen_partition((TopicId(TOPIC), "orders"), vec![BrokerId(1)], LeaderEpoch(0));
        image
    }

    fn by(name: &str, expected_run: u64, run: u64) -> SetChange {
        SetChange { name: name.into(), expected_run, run, ..SetChange::default() }
    }

    fn applies(image: &mut Image, change: SetChange) -> bool {
        let command = Command::from(Kind::Set(change));
        encode(&command, COMMAND_BYTES_MAX).unwrap();
        image.apply(RaftIndex(image.index.0 + 1), &command).answer == Answer::Done
    }

    #[test]
    fn a_topic_is_pruned_only_by_its_only_set_and_its_newest_run() {
        let (mut image, topic) = (image(), || pack(&[TOPIC]));
        let prune = |run| SetChange { pruned_topics: topic(), is_last: true, ..by("a", run, run) };
        assert!(applies(&mut image, by("a", 0, 2)) && !applies(&mut image, prune(2)), "it is no member yet");
        assert!(applies(&mut image, SetChange { added: topic(), ..by("a", 2, 2) }));
        assert!(applies(&mut image, SetChange { added: topic(), ..by("b", 0, 9) }));
        assert!(!applies(&mut image, prune(2)), "another set has it");
        assert!(applies(&mut image, SetChange { removed: topic(), is_last: true, ..by("b", 9, 9) }));
        assert!(applies(&mut image, by("a", 2, 3)) && !applies(&mut image, prune(2)), "a newer run has begun");
        assert!(!applies(&mut image, by("a", 2, 4)), "this run has planned before run 3 began");

        let (mut held, mut protected) = (image.clone(), image.clone());
        held.hold.0.insert(HoldPart::Topic(TopicId(TOPIC)), 1);
        let configs = imbl::ordmap! { "highwater.protected".to_string() => "true".to_string() };
        protected.configs.overrides.insert(ConfigResource::Topic("orders".into()), configs);
        for mut kept in [held, protected] {
            assert!(!applies(&mut kept, prune(3)) && kept.topics.len() == 1 && kept.sets == image.sets);
        }
        assert!(applies(&mut image, prune(3)) && image.topics.is_empty() && image.sets.0.is_empty());
    }

    #[test]
    fn a_large_set_survives_a_snapshot_and_a_checkpoint() {
        let members = Vec::from_iter((0..2 * MEMBERS_PER_CHANGE as u128 + 1).map(Uuid::from_u128));
        let (mut image, saved) = (image(), [("a".repeat(253), members)].into());
        let (before, changes) = (image.hash(), image.sets.restoring(&saved));
        assert!(changes.iter().chain(&changes).all(|change| applies(&mut image, change.clone())));
        assert_eq!((image.sets.saved(), &image.sets), (saved.clone(), &Sets::from(&saved)));
        assert_eq!(decode_image(&encode_image(&image).unwrap()).unwrap(), image);
        assert_ne!(Image { index: RaftIndex(0), ..image }.hash(), before);
    }

    #[test]
    fn the_number_of_sets_is_bounded() {
        let mut image = image();
        assert_eq!((0..1_001).filter(|number| applies(&mut image, by(&format!("s{number}"), 0, 2))).count(), 1_000);
    }
}
