//! The balancer's facts in the image: held topics, and a running `Apply`.

use crate::plan::PARTITIONS_PER_COMMAND_MAX;
use highwater_ids::TopicId;
use highwater_metadata::command::Command;
use highwater_metadata::image::Image;
use highwater_proto::metadata::NotesChange;
use highwater_proto::metadata::change::Kind;
use std::collections::BTreeMap;

/// An `Apply` that a rollback has interrupted must not surprise anybody after the next upgrade.
const APPLY_LASTS_MS: i64 = 7 * 24 * 3_600_000;

pub(crate) fn is_applying(image: &Image, now_ms: i64) -> bool {
    now_ms < image.notes.apply_until_ms
}

pub(crate) fn begin_apply(now_ms: i64) -> Command {
    Command::from(Kind::Notes(NotesChange { apply_until_ms: Some(now_ms + APPLY_LASTS_MS), ..NotesChange::default() }))
}

pub(crate) fn end_apply() -> Command {
    Command::from(Kind::Notes(NotesChange { apply_until_ms: Some(0), ..NotesChange::default() }))
}

pub(crate) fn is_held(image: &Image, topic: TopicId, now_ms: i64) -> bool {
    image.notes.holds_until_ms.get(&topic.to_string()).is_some_and(|until_ms| now_ms < *until_ms)
}

/// Returns the commands that hold topics until `until_ms`. They also delete the holds that have ended, which bounds the
/// notes.
pub(crate) fn hold(
    image: &Image,
    topics: impl IntoIterator<Item = TopicId>,
    now_ms: i64,
    until_ms: i64,
) -> Vec<Command> {
    let ended = image.notes.holds_until_ms.iter().filter(|(_, until_ms)| **until_ms <= now_ms);
    let ended = ended.map(|(topic, _)| (topic.clone(), 0));
    let new = topics.into_iter().map(|topic| (topic.to_string(), until_ms));
    let all = Vec::from_iter(ended.chain(new).collect::<BTreeMap<_, _>>());
    let command = |part: &[(String, i64)]| {
        Command::from(Kind::Notes(NotesChange {
            holds_until_ms: part.iter().cloned().collect(),
            ..NotesChange::default()
        }))
    };
    all.chunks(PARTITIONS_PER_COMMAND_MAX).map(command).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::image_with;
    use highwater_ids::RaftIndex;
    use uuid::Uuid;

    #[test]
    fn a_hold_ends_and_the_next_one_deletes_it() {
        let mut image = image_with(&[1]);
        let [first, second] = [1, 2].map(|number| TopicId(Uuid::from_u128(number)));
        let applied = image.apply(RaftIndex(8), &hold(&image, [first], 0, 100)[0]);
        assert!(applied.events.is_empty(), "nobody watches the notes");
        assert!(is_held(&image, first, 99) && !is_held(&image, first, 100) && !is_held(&image, second, 0));
        image.apply(RaftIndex(9), &hold(&image, [second], 100, 200)[0]);
        assert_eq!(Vec::from_iter(image.notes.holds_until_ms.keys()), [&second.to_string()]);
    }
}
