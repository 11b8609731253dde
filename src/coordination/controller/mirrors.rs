//! Plans changes of links and mirror topics.

use super::plan::{Item, PARTITIONS_PER_COMMAND_MAX, Packer, Plan};
use super::producer_ids;
use highwater_ids::RaftIndex;
use highwater_metadata::command::Command;
use highwater_metadata::group_partition::has_fixed_partitions;
use highwater_metadata::image::Image;
use highwater_metadata::image::mirrors::LinkSettings;
use highwater_metadata::intent::{IntentError, TopicIntent, TopicOutcome};
use highwater_metadata::mirror_change::{MirrorChange, ReversedTopic, TopicOrigin};
use highwater_metadata::raft::types::encoded_size;
use std::collections::BTreeMap;

const NAME_BYTES_MAX: usize = 128;
const ADDRESSES_MAX: usize = 64;
const SETTINGS_BYTES_MAX: u64 = 32 * 1024;

pub(crate) fn plan(image: &Image, changes: Vec<MirrorChange>) -> Plan<()> {
    let mut packer = Packer::new(PARTITIONS_PER_COMMAND_MAX, PARTITIONS_PER_COMMAND_MAX);
    let mut has_own_ids = producer_ids::has_own_base(image);
    // A refused link must not move the producer ids, so it is tried on a copy of the image first.
    let mut trial = (!has_own_ids).then(|| image.clone());
    let mut plan_one = |mut change: MirrorChange| {
        check(&change)?;
        check_not_outdated(image, &change)?;
        if let Some(trial) = &mut trial {
            let command = Command::ChangeMirrors { changes: vec![change.clone()] };
            let answer = trial.apply(RaftIndex(image.index.0 + 1), &command).answer;
            let item = Item::Proposed { command: 0, position: 0, outcome: () };
            Plan { commands: Vec::new(), items: vec![item] }.resolve(&[answer], |(), _| ()).remove(0)?;
        }
        let too_large = |_| IntentError::InvalidRequest("the request names too many topics; send it in parts".into());
        match &mut change {
            MirrorChange::CreateLink { .. } if !has_own_ids => {
                let base = producer_ids::random_base();
                packer.add(MirrorChange::MoveProducerIds { base, retires_earlier: true }, 1).map_err(too_large)?;
                has_own_ids = true;
            }
            MirrorChange::MoveProducerIds { retires_earlier, .. } => *retires_earlier &= !has_own_ids,
            _ => {}
        }
        packer.add(change, 1).map_err(too_large)
    };
    let item = |change| match plan_one(change) {
        Ok((command, position)) => Item::Proposed { command, position, outcome: () },
        Err(error) => Item::Decided(Err(error)),
    };
    let items = changes.into_iter().map(item).collect();
    Plan { commands: packer.into_commands(|changes| Command::ChangeMirrors { changes }), items }
}

/// Plans new mirror topics. `create` places them like any other topics.
pub(crate) fn create_topics(
    link: &str,
    topics: Vec<(TopicIntent, TopicOrigin)>,
    at_ms: i64,
    create: impl FnOnce(Vec<TopicIntent>) -> Plan<TopicOutcome>,
) -> Plan<TopicOutcome> {
    let origins: BTreeMap<String, TopicOrigin> =
        topics.iter().rev().map(|(topic, origin)| (topic.name.clone(), *origin)).collect();
    let are_internal: Vec<bool> = topics.iter().map(|(topic, _)| has_fixed_partitions(&topic.name)).collect();
    let plan =
        create(topics.into_iter().map(|(topic, _)| topic).filter(|it| !has_fixed_partitions(&it.name)).collect());
    let as_mirrors = |command| match command {
        Command::CreateTopics { topics } => {
            let topics = topics.into_iter().filter_map(|new| origins.get(&new.name).map(|origin| (new, *origin)));
            Command::CreateMirrorTopics { link: link.to_string(), topics: topics.collect(), at_ms }
        }
        other => other,
    };
    let mut planned = plan.items.into_iter();
    let internal = || Item::Decided(Err(IntentError::InvalidRequest("an internal topic cannot be mirrored".into())));
    let items = are_internal.into_iter().filter_map(|is| if is { Some(internal()) } else { planned.next() }).collect();
    Plan { commands: plan.commands.into_iter().map(as_mirrors).collect(), items }
}

/// Turns a plan for more partitions into one that a mirror topic accepts.
pub(crate) fn grow_topics(plan: Plan<TopicOutcome>) -> Plan<TopicOutcome> {
    let for_mirrors = |command| match command {
        Command::CreatePartitions { topics } => Command::GrowMirrorTopics { topics },
        other => other,
    };
    Plan { commands: plan.commands.into_iter().map(for_mirrors).collect(), items: plan.items }
}

fn check(change: &MirrorChange) -> Result<(), IntentError> {
    let checked = match change {
        MirrorChange::CreateLink { source_cluster_id, .. } if source_cluster_id.len() > 2 * NAME_BYTES_MAX => {
            Err("the source's cluster id is too long".to_string())
        }
        MirrorChange::CreateLink { name, settings, .. } | MirrorChange::AlterLink { name, settings } => {
            check_name(name).and_then(|()| check_settings(settings))
        }
        _ => Ok(()),
    };
    checked.map_err(IntentError::InvalidRequest)
}

/// Refuses a reversal that was planned before this cluster's last promotion, as by a call that was held up. It would make
/// the topic read-only again, and cut off all that it has taken since the earlier cut-over.
fn check_not_outdated(image: &Image, change: &MirrorChange) -> Result<(), IntentError> {
    let MirrorChange::Reverse { topic: ReversedTopic { topic, origin, .. }, .. } = change else { return Ok(()) };
    match image.mirrors.was_promoted_after(*topic, origin.source_topic_id, origin.source_epoch) {
        true => Err(IntentError::InvalidRequest("a topic was promoted here while this command ran".into())),
        false => Ok(()),
    }
}

fn check_name(name: &str) -> Result<(), String> {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '.' | '_' | '-');
    if name.len() > NAME_BYTES_MAX || !name.starts_with(char::is_alphanumeric) || !name.chars().all(is_allowed) {
        return Err(format!(
            "the name of a link has 1 to {NAME_BYTES_MAX} letters, digits, '.', '_' and '-', and begins with a letter or \
             a digit"
        ));
    }
    Ok(())
}

fn check_settings(settings: &LinkSettings) -> Result<(), String> {
    if !(1..=ADDRESSES_MAX).contains(&settings.bootstrap.len()) {
        return Err(format!("give 1 to {ADDRESSES_MAX} addresses of the source"));
    }
    if !encoded_size(settings).is_ok_and(|bytes| bytes <= SETTINGS_BYTES_MAX) {
        return Err(format!("the settings of a link take {SETTINGS_BYTES_MAX} bytes at most; shorten the patterns"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::image_with;
    use highwater_ids::{LeaderEpoch, TopicId};
    use highwater_metadata::image::mirrors::{MirrorState, MirrorTopic};

    fn create(name: &str, source: String) -> MirrorChange {
        let settings = LinkSettings { bootstrap: vec!["a:1".into()], ..LinkSettings::default() };
        MirrorChange::CreateLink { name: name.into(), settings, source_cluster_id: source, created_ms: 1 }
    }

    #[test]
    fn a_reversal_from_before_the_last_promotion_is_refused() {
        let (mut image, id) = (image_with(&[1]), TopicId::default());
        let promoted = MirrorTopic {
            link: None,
            source_topic_id: id,
            state: MirrorState::Promoted { by_failover: false },
            epoch_floor: LeaderEpoch(200_000),
            needs_new_copy: false,
            since_ms: 0,
            revision: 1,
            partitions: Default::default(),
        };
        image.mirrors.topics.insert(id, promoted.into());
        let reverse = |epoch| {
            let origin = TopicOrigin { source_topic_id: id, source_epoch: LeaderEpoch(epoch) };
            let topic = ReversedTopic { topic: id, origin, common_ends: Vec::new(), at_ms: 0 };
            MirrorChange::Reverse { link: "back".into(), topic, cuts_tail: true }
        };
        assert!(check_not_outdated(&image, &reverse(100_001)).is_err());
        assert!(check_not_outdated(&image, &reverse(300_001)).is_ok());
    }

    #[test]
    fn only_a_link_that_can_be_created_moves_the_producer_ids() {
        let mut image = image_with(&[1]);
        image.next_producer_id = 3_000;
        let wrong = vec![create("own", image.cluster_id.to_string()), create("../x", "other".into())];
        assert!(plan(&image, wrong).commands.is_empty());

        for command in plan(&image, vec![create("a", "other".into()), create("b", "other".into())]).commands {
            image.apply(RaftIndex(99), &command);
        }
        assert_eq!((image.mirrors.links.len(), image.mirrors.retired_producer_ids_end), (2, 3_000));
        assert!(image.next_producer_id >= 1 << 40);
        assert_eq!(
            plan(&image, vec![create("c", "other".into())]).commands,
            [Command::ChangeMirrors { changes: vec![create("c", "other".into())] }]
        );
    }
}
