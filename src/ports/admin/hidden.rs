//! Takes the names of hidden topics out of responses and errors about other topics.

use highwater_admin_api::caller_acls::CallerAcls;
use highwater_config::schedule::TARGET;
use highwater_config::share::DEAD_LETTER_TOPIC;
use highwater_metadata::image::Image;
use highwater_proto::admin::Schedule;
use highwater_registry::names::topic_of;
use std::collections::BTreeSet;
use tonic::Status;

/// Stands in the place of a name. No topic can have this name.
pub(crate) const HIDDEN: &str = "(hidden)";

/// Conceals the value of a config that names a hidden topic.
pub(crate) fn conceal_config(acls: &CallerAcls, name: &str, value: &mut String) {
    if [TARGET.name(), DEAD_LETTER_TOPIC.name()].contains(&name) && !value.is_empty() && !acls.sees_topic(value) {
        *value = HIDDEN.into();
    }
}

/// Leaves out hidden schedule topics, and conceals hidden targets.
pub(crate) fn limit_schedules(acls: &CallerAcls, schedules: &mut Vec<Schedule>) {
    schedules.retain(|schedule| acls.sees_topic(&schedule.topic));
    for schedule in schedules.iter_mut().filter(|schedule| !acls.sees_topic(&schedule.target)) {
        (schedule.target, schedule.warning) = (HIDDEN.into(), None);
        conceal_problem(&mut schedule.problem);
    }
}

/// Replaces a text that may name hidden topics.
pub(crate) fn conceal_problem(problem: &mut Option<String>) {
    if let Some(problem) = problem {
        *problem = "the reason concerns a topic that you may not describe; ask an operator".into();
    }
}

/// Conceals the hidden topics that a refusal about `topic` can name: its schedule topics, its target, and a topic whose
/// name differs only in dots and underscores.
pub(crate) fn conceal_relatives(acls: &CallerAcls, image: &Image, topic: &str, text: &str) -> String {
    if !acls.is_limited() {
        return text.to_string();
    }
    let schedules = image.schedules().filter(|(_, target)| *target == topic).map(|(it, _)| it.name.as_str());
    let relatives = BTreeSet::from_iter(schedules.chain(image.schedule_target(topic)));
    let is_hidden = |name: &str| {
        let is_similar = name.len() == topic.len() && name.replace('.', "_") == topic.replace('.', "_");
        name != topic && (is_similar || relatives.contains(name)) && !acls.sees_topic(name)
    };
    replace_names(text, is_hidden)
}

/// Like [`conceal_relatives`], for the message of a status.
pub(crate) fn conceal_in(acls: &CallerAcls, image: &Image, topic: &str, status: Status) -> Status {
    match acls.is_limited() {
        true => Status::new(status.code(), conceal_relatives(acls, image, topic, status.message())),
        false => status,
    }
}

/// Also finds a name as part of a subject or a partition, and at the end of a sentence.
fn replace_names(text: &str, is_hidden: impl Fn(&str) -> bool) -> String {
    let is_apart = |letter: char| !letter.is_ascii_alphanumeric() && !"._-".contains(letter);
    let replace = |piece: &str| {
        let word = piece.trim_end_matches(is_apart);
        let of_partition = word.rsplit_once('-').filter(|(_, number)| number.parse::<u32>().is_ok()).map(|it| it.0);
        let mut names = [Some(word), word.strip_suffix('.'), topic_of(word), of_partition].into_iter().flatten();
        match names.find(|name| is_hidden(name)) {
            Some(name) => format!("{HIDDEN}{}", &piece[name.len()..]),
            None => piece.to_string(),
        }
    };
    text.split_inclusive(is_apart).map(replace).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_names_are_replaced() {
        let replaced =
            replace_names("'pay' in pay-3 has pay-value, not payé, pays or re.pay; see pay.", |it| it == "pay");
        let wanted = "'(hidden)' in (hidden)-3 has (hidden)-value, not (hidden)é, pays or re.pay; see (hidden).";
        assert_eq!(replaced, wanted);
    }
}
