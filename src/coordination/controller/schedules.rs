//! Checks the targets of schedule topics.
//!
//! A topic is a schedule topic from its creation on, or never. A target on a topic that has records would move them all
//! away from their consumers, and without its target a schedule topic would lose its records to retention.

use highwater_config::schedule::{PAUSED, TARGET, target_in};
use highwater_config::topic::CLEANUP_POLICY;
use highwater_metadata::image::Image;
use highwater_metadata::image::schedules::TargetError;
use highwater_metadata::image::topics::Topic;
use highwater_metadata::intent::{IntentError, TopicIntent};
use std::collections::BTreeMap;

/// The topics of one request that could be targets, with the partitions that they ask for.
pub(crate) struct NewTargets(BTreeMap<String, Option<usize>>);

impl NewTargets {
    pub(crate) fn of(topics: &[TopicIntent]) -> NewTargets {
        let plain = topics.iter().filter(|topic| target_in(|name| topic.configs.get(name)).is_none());
        let count = |topic: &TopicIntent| topic.assignments.as_ref().map(Vec::len).or(topic.partitions.try_into().ok());
        NewTargets(plain.map(|topic| (topic.name.clone(), count(topic))).collect())
    }
}

pub(crate) fn check_new(
    image: &Image,
    topic: &TopicIntent,
    partitions: usize,
    beside: &NewTargets,
) -> Result<(), IntentError> {
    let own = |name: &str| topic.configs.get(name).map(String::as_str);
    let Some(target) = target_in(own) else { return check_plain(own) };
    check_policy(own)?;
    if let Some((schedule, _)) = image.schedules().find(|(_, target)| *target == topic.name) {
        return refuse(format!(
            "topic '{}' is the target of '{}', so it cannot have {TARGET}",
            topic.name, schedule.name
        ));
    }
    let count = match (image.check_target(&topic.name, partitions, target), beside.0.get(target)) {
        (Ok(target), _) => target.partitions.len(),
        (Err(TargetError::Missing(..)), Some(count)) => count.unwrap_or(partitions),
        (Err(error), _) => return refuse(error.to_string()),
    };
    check_counts((&topic.name, partitions), (target, count))
}

/// `own` looks up the topic's own configs, as they are after the change.
pub(crate) fn check_change<'a>(
    image: &Image,
    topic: &Topic,
    own: impl Fn(&str) -> Option<&'a str> + Copy,
) -> Result<(), IntentError> {
    let (name, partitions) = (topic.name.as_str(), topic.partitions.len());
    match (image.schedule_target(name), target_in(own)) {
        (None, None) => check_plain(own),
        (None, Some(_)) => refuse(format!(
            "only a new topic can get {TARGET}, because the records of '{name}' would leave it; create a schedule topic"
        )),
        (Some(_), None) => refuse(format!(
            "schedule topic '{name}' must keep {TARGET}; to stop its deliveries, set highwater.schedule.paused=true"
        )),
        (Some(old), Some(new)) if old == new => check_policy(own),
        (Some(_), Some(new)) => match image.check_target(name, partitions, new) {
            Ok(target) => check_policy(own).and(check_counts((name, partitions), (new, target.partitions.len()))),
            Err(error) => refuse(error.to_string()),
        },
    }
}

/// An operator who pauses the target by mistake must not believe that the deliveries have stopped.
fn check_plain<'a>(own: impl Fn(&str) -> Option<&'a str>) -> Result<(), IntentError> {
    match own(PAUSED.name()).is_some_and(|value| value.trim().eq_ignore_ascii_case("true")) {
        true => refuse(format!("{PAUSED} has no effect on a topic without {TARGET}; set it on the schedule topic")),
        false => Ok(()),
    }
}

fn check_policy<'a>(own: impl Fn(&str) -> Option<&'a str>) -> Result<(), IntentError> {
    match own(CLEANUP_POLICY.name()).is_some_and(|policy| policy.contains("compact")) {
        true => refuse(format!("a topic with {TARGET} cannot be compacted; compact its target instead")),
        false => Ok(()),
    }
}

fn check_counts((topic, partitions): (&str, usize), (target, count): (&str, usize)) -> Result<(), IntentError> {
    if partitions == count {
        return Ok(());
    }
    refuse(format!(
        "a schedule topic needs as many partitions as its target, so that each key keeps its partition; '{topic}' has \
         {partitions}, and '{target}' has {count}"
    ))
}

fn refuse(reason: String) -> Result<(), IntentError> {
    Err(IntentError::InvalidConfig(reason))
}
