//! The balancer's facts in the image: that the cluster was created with a balancer, held topics, and a running `Apply`.
//!
//! They are stored as configs of a broker that cannot exist. Every release applies `SetConfigs` alike and ignores that
//! broker, so a rolling upgrade and a rollback need no new command.

use crate::plan::PARTITIONS_PER_COMMAND_MAX;
use highwater_ids::TopicId;
use highwater_metadata::command::{Command, ConfigChange};
use highwater_metadata::image::Image;
use highwater_metadata::image::configs::CONTROLLER_NOTES;

const ON_BY_DEFAULT: &str = "balance.default";
/// Followed by a topic's id. The value is the time at which the hold ends.
const HOLD: &str = "balance.hold.";
/// The value is the time after which no controller takes the request up any more.
const APPLY: &str = "balance.apply";
/// An `Apply` that a rollback has interrupted must not surprise anybody after the next upgrade.
const APPLY_LASTS_MS: i64 = 7 * 24 * 3_600_000;

fn note<'a>(image: &'a Image, name: &str) -> Option<&'a str> {
    Some(image.configs.overrides.get(&CONTROLLER_NOTES)?.get(name)?.as_str())
}

fn lasts(note: &str, now_ms: i64) -> bool {
    note.parse().is_ok_and(|until_ms: i64| now_ms < until_ms)
}

fn change(set: impl IntoIterator<Item = (String, Option<String>)>) -> ConfigChange {
    ConfigChange { resource: CONTROLLER_NOTES, set: set.into_iter().collect() }
}

pub(crate) fn is_on_by_default(image: &Image) -> bool {
    note(image, ON_BY_DEFAULT).is_some()
}

/// Returns the command that marks a new cluster, if it is due. A cluster is new until its first broker registers.
pub(crate) fn mark_new_cluster(image: &Image) -> Option<Command> {
    let is_due = image.brokers.is_empty() && image.topics.is_empty() && !is_on_by_default(image);
    is_due.then(|| Command::SetConfigs { changes: vec![change([(ON_BY_DEFAULT.into(), Some("on".into()))])] })
}

pub(crate) fn is_applying(image: &Image, now_ms: i64) -> bool {
    note(image, APPLY).is_some_and(|note| lasts(note, now_ms))
}

pub(crate) fn begin_apply(now_ms: i64) -> ConfigChange {
    change([(APPLY.into(), Some((now_ms + APPLY_LASTS_MS).to_string()))])
}

pub(crate) fn end_apply() -> ConfigChange {
    change([(APPLY.into(), None)])
}

pub(crate) fn is_held(image: &Image, topic: TopicId, now_ms: i64) -> bool {
    note(image, &format!("{HOLD}{topic}")).is_some_and(|note| lasts(note, now_ms))
}

/// Returns the commands that hold topics until `until_ms`. They also delete the holds that have ended, which bounds the
/// notes.
pub(crate) fn hold(
    image: &Image,
    topics: impl IntoIterator<Item = TopicId>,
    now_ms: i64,
    until_ms: i64,
) -> Vec<Command> {
    let notes = image.configs.of(&CONTROLLER_NOTES);
    let ended = notes.iter().filter(|(name, note)| name.starts_with(HOLD) && !lasts(note, now_ms));
    let ended = ended.map(|(name, _)| (name.clone(), None));
    let new = topics.into_iter().map(|topic| (format!("{HOLD}{topic}"), Some(until_ms.to_string())));
    let all: Vec<_> = change(ended.chain(new)).set.into_iter().collect();
    let command = |part: &[(String, Option<String>)]| Command::SetConfigs { changes: vec![change(part.to_vec())] };
    all.chunks(PARTITIONS_PER_COMMAND_MAX).map(command).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::image_with;
    use highwater_ids::RaftIndex;
    use uuid::Uuid;

    #[test]
    fn only_a_cluster_without_brokers_is_marked_as_new() {
        assert_eq!(mark_new_cluster(&image_with(&[1])), None, "an upgraded cluster");
        let mut image = Image::default();
        let applied = image.apply(RaftIndex(1), &mark_new_cluster(&image).unwrap());
        assert!(applied.events.is_empty(), "notes are no configs that anybody watches");
        assert!(is_on_by_default(&image) && mark_new_cluster(&image).is_none());
    }

    #[test]
    fn holds_end_and_the_next_hold_deletes_them() {
        let [first, second] = [1, 2].map(|id| TopicId(Uuid::from_u128(id)));
        let mut image = Image::default();
        image.apply(RaftIndex(1), &hold(&image, [first], 0, 100)[0]);
        assert!(is_held(&image, first, 99) && !is_held(&image, first, 100) && !is_held(&image, second, 0));
        image.apply(RaftIndex(2), &hold(&image, [second], 100, 200)[0]);
        assert_eq!(image.configs.of(&CONTROLLER_NOTES).len(), 1);
        image.apply(RaftIndex(3), &hold(&image, [second], 300, 400)[0]);
        assert!(is_held(&image, second, 399), "an ended hold can begin again");
    }
}
