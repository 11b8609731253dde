//! Plans the creation and deletion of topics, and new partitions of existing ones.

use super::assignments::{self, TopicDefaults, count_of};
use super::placement::{self, Load};
use super::plan::{Item, PARTITIONS_PER_COMMAND_MAX, PARTS_BYTES_MAX, Packer, Plan, TOPICS_PER_COMMAND_MAX, TooLarge};
use super::schedules::{self, NewTargets};
use highwater_config::topic;
use highwater_ids::*;
use highwater_metadata::command::{Command, MetadataError, NewTopic};
use highwater_metadata::group_partition::has_fixed_partitions;
use highwater_metadata::image::Image;
use highwater_metadata::intent::{IntentError, PartitionsIntent, TopicIntent, TopicOutcome};
use highwater_metadata::topic_names::{SimilarNames, check_name};
use highwater_tier::configs::check_configs;
use std::collections::{BTreeMap, BTreeSet};

/// Partitions that one request may create over all its topics.
pub const PARTITIONS_PER_REQUEST_MAX: usize = 50_000;

/// Plans new topics. Adds the new replicas to `loads`, and calls `fresh_id` for the id of each topic.
pub(crate) fn create(
    image: &Image,
    defaults: TopicDefaults,
    loads: &mut BTreeMap<BrokerId, Load>,
    seed: u64,
    topics: Vec<TopicIntent>,
    validate_only: bool,
    mut fresh_id: impl FnMut() -> TopicId,
) -> Plan<TopicOutcome> {
    let mut packer = Packer::new(TOPICS_PER_COMMAND_MAX, PARTITIONS_PER_COMMAND_MAX);
    let mut names = BTreeSet::new();
    let mut similar_names = SimilarNames::new(image);
    let (mut asked, new_targets) = (0usize, NewTargets::of(&topics));
    let items = topics
        .into_iter()
        .enumerate()
        .map(|(number, mut intent)| {
            let placed = check_new(image, &mut intent, &mut names, &mut similar_names)
                .and_then(|()| {
                    let own = |name: &str| intent.configs.get(name).map(String::as_str);
                    check_configs(image, defaults.tier, &intent.name, own)
                })
                .and_then(|()| {
                    assignments::of_new_topic(image, defaults, loads, seed.wrapping_add(number as u64), &intent)
                })
                .and_then(|assignments| {
                    schedules::check_new(image, &intent, assignments.len(), &new_targets)?;
                    asked += assignments.len();
                    within_request(asked).map(|()| assignments)
                });
            let assignments = match placed {
                Ok(assignments) => assignments,
                Err(error) => return Item::Decided(Err(error)),
            };
            similar_names.add(&intent.name);
            let mut outcome = TopicOutcome {
                id: TopicId::default(),
                partitions: count_of(&assignments),
                replication_factor: i16::try_from(assignments.first().map_or(0, Vec::len)).unwrap_or(i16::MAX),
            };
            if validate_only {
                return Item::Decided(Ok(outcome));
            }
            assignments.iter().for_each(|replicas| placement::add_replicas(loads, replicas));
            outcome.id = fresh_id();
            let weight = assignments.len();
            let topic = NewTopic { name: intent.name, id: outcome.id, assignments, configs: intent.configs };
            proposed(packer.add(topic, weight), outcome)
        })
        .collect();
    Plan { commands: packer.into_commands(|topics| Command::CreateTopics { topics }), items }
}

/// Plans additional partitions for existing topics.
pub(crate) fn grow(
    image: &Image,
    loads: &mut BTreeMap<BrokerId, Load>,
    seed: u64,
    topics: Vec<PartitionsIntent>,
    validate_only: bool,
) -> Plan<TopicOutcome> {
    let mut packer = Packer::new(TOPICS_PER_COMMAND_MAX, PARTITIONS_PER_COMMAND_MAX);
    let mut names = BTreeSet::new();
    let mut asked = 0usize;
    let items = topics
        .into_iter()
        .enumerate()
        .map(|(number, intent)| {
            let grown = if names.insert(intent.topic.clone()) {
                assignments::of_added_partitions(image, loads, seed.wrapping_add(number as u64), &intent)
            } else {
                Err(IntentError::InvalidRequest(format!("topic '{}' appears twice in the request", intent.topic)))
            };
            let grown = grown.and_then(|(new, factor)| {
                asked += new.assignments.len();
                within_request(asked).map(|()| (new, factor))
            });
            let (new, factor) = match grown {
                Ok(grown) => grown,
                Err(error) => return Item::Decided(Err(error)),
            };
            let outcome = TopicOutcome { id: new.topic, partitions: intent.count, replication_factor: factor };
            if validate_only {
                return Item::Decided(Ok(outcome));
            }
            new.assignments.iter().for_each(|replicas| placement::add_replicas(loads, replicas));
            let weight = new.assignments.len();
            proposed(packer.add(new, weight), outcome)
        })
        .collect();
    Plan { commands: packer.into_commands(|topics| Command::CreatePartitions { topics }), items }
}

/// Plans deletions. A topic that this node does not know is refused without a commit.
pub(crate) fn delete(image: &Image, topics: Vec<TopicId>) -> Plan<()> {
    let mut packer = Packer::new(TOPICS_PER_COMMAND_MAX, 10 * PARTITIONS_PER_COMMAND_MAX);
    let mut seen = BTreeSet::new();
    let items = topics
        .into_iter()
        .map(|id| match image.topic(id) {
            Some(topic) if seen.insert(id) => proposed(packer.add(id, topic.partitions.len()), ()),
            _ => Item::Decided(Err(MetadataError::UnknownTopic.into())),
        })
        .collect();
    Plan { commands: packer.into_commands(|topics| Command::DeleteTopics { topics }), items }
}

fn proposed<T>(place: Result<(usize, usize), TooLarge>, outcome: T) -> Item<T> {
    match place {
        Ok((command, position)) => Item::Proposed { command, position, outcome },
        Err(too_large) => Item::Decided(Err(IntentError::InvalidRequest(format!(
            "the topic takes {} bytes of metadata, {PARTS_BYTES_MAX} are allowed in one step: create it with fewer \
             partitions or configs and add the rest after",
            too_large.bytes
        )))),
    }
}

/// Checks a new topic, and brings its configs into canonical form.
fn check_new(
    image: &Image,
    intent: &mut TopicIntent,
    names: &mut BTreeSet<String>,
    similar_names: &mut SimilarNames<'_>,
) -> Result<(), IntentError> {
    check_name(&intent.name)?;
    if !names.insert(intent.name.clone()) {
        return Err(IntentError::InvalidRequest(format!("topic '{}' appears twice in the request", intent.name)));
    }
    if image.topic_ids.contains_key(&intent.name) {
        return Err(MetadataError::TopicExists(intent.name.clone()).into());
    }
    for (name, value) in &mut intent.configs {
        *value = topic::normalise(name, value).map_err(|e| IntentError::InvalidConfig(e.to_string()))?;
    }
    topic::validate_lags(|name| intent.configs.get(name).map(String::as_str))
        .map_err(|error| IntentError::InvalidConfig(error.to_string()))?;
    // Topics of the coordinators are exempt, because the cluster needs them even if a topic with a similar name exists.
    if has_fixed_partitions(&intent.name) { Ok(()) } else { similar_names.check(&intent.name) }
}

/// Checks the number of partitions that one request has asked for so far.
fn within_request(asked: usize) -> Result<(), IntentError> {
    if asked <= PARTITIONS_PER_REQUEST_MAX {
        return Ok(());
    }
    Err(IntentError::InvalidPartitions(format!(
        "one request may create {PARTITIONS_PER_REQUEST_MAX} partitions at most; send the rest in another"
    )))
}

#[cfg(test)]
mod tests {
    use super::super::testing::{image_with, topic};
    use super::*;

    const DEFAULTS: TopicDefaults = TopicDefaults {
        partitions: 4,
        replication_factor: None,
        tier: highwater_tier::configs::TierDefaults::WITHOUT_BUCKET,
    };

    fn intent(name: &str, partitions: i32, replication_factor: i16) -> TopicIntent {
        TopicIntent { name: name.into(), partitions, replication_factor, assignments: None, configs: BTreeMap::new() }
    }

    fn create_on(image: &Image, topics: Vec<TopicIntent>, validate_only: bool) -> Plan<TopicOutcome> {
        let mut next = 0u128;
        create(image, DEFAULTS, &mut BTreeMap::new(), 1, topics, validate_only, || {
            next += 1;
            TopicId(uuid::Uuid::from_u128(next))
        })
    }

    fn decided<T: Clone>(plan: &Plan<T>, item: usize) -> Result<T, IntentError> {
        match &plan.items[item] {
            Item::Decided(result) => result.clone(),
            Item::Proposed { .. } => panic!("item {item} was proposed"),
        }
    }

    #[test]
    fn defaults_and_bounds() {
        let image = image_with(&[1, 2, 3, 4]);
        let plan = create_on(&image, vec![intent("a", -1, -1)], false);
        let Command::CreateTopics { topics } = &plan.commands[0] else { panic!() };
        assert_eq!(topics[0].assignments.len(), 4);
        assert!(topics[0].assignments.iter().all(|r| r.len() == 3), "min(3, brokers) when unset");

        let plan = create_on(
            &image,
            vec![
                intent("zero", 0, 1),
                intent("huge", i32::MAX, 3),
                intent("wide", 1, 5),
                intent("none", 1, 0),
                intent("twice", 1, 1),
                intent("twice", 1, 1),
            ],
            true,
        );
        assert!(plan.commands.is_empty(), "validate_only commits nothing");
        assert!(matches!(decided(&plan, 0), Err(IntentError::InvalidPartitions(_))));
        assert!(matches!(decided(&plan, 1), Err(IntentError::InvalidPartitions(_))));
        assert!(matches!(decided(&plan, 2), Err(IntentError::InvalidReplicationFactor(_))));
        assert!(matches!(decided(&plan, 3), Err(IntentError::InvalidReplicationFactor(_))));
        assert_eq!(decided(&plan, 4).unwrap().replication_factor, 1);
        assert!(matches!(decided(&plan, 5), Err(IntentError::InvalidRequest(_))));
    }

    #[test]
    fn a_name_that_differs_from_another_in_dots_and_underscores_only_is_refused() {
        let mut image = image_with(&[1]);
        topic(&mut image, "a.b", 7, &[&[1]]);
        let names = ["a_b", "a.b", "ab", "x_y.z", "x.y_z"].map(|name| intent(name, 1, 1));
        let plan = create_on(&image, names.into(), false);
        let Err(IntentError::InvalidTopicName(message)) = decided(&plan, 0) else { panic!() };
        assert!(message.contains("'a_b'") && message.contains("'a.b'"), "{message}");
        assert!(matches!(decided(&plan, 1), Err(IntentError::Metadata(MetadataError::TopicExists(_)))));
        assert!(matches!(&plan.items[2..4], [Item::Proposed { .. }, Item::Proposed { .. }]));
        assert!(matches!(decided(&plan, 4), Err(IntentError::InvalidTopicName(_))), "within one request, too");
        let plan = create_on(&image, vec![intent("p.q", 1, 9), intent("p_q", 1, 1)], false);
        assert!(matches!(plan.items[1], Item::Proposed { .. }), "the first one is not made");
    }

    #[test]
    fn configs_are_committed_in_their_one_form() {
        let configs = BTreeMap::from([("preallocate".to_string(), " True ".to_string())]);
        let plan = create_on(&image_with(&[1]), vec![TopicIntent { configs, ..intent("a", 1, 1) }], false);
        let Command::CreateTopics { topics } = &plan.commands[0] else { panic!() };
        assert_eq!(topics[0].configs["preallocate"], "true");
    }

    #[test]
    fn many_partitions_split_into_commands() {
        let image = image_with(&[1, 2, 3]);
        let plan = create_on(&image, (0..6).map(|n| intent(&format!("t{n}"), 400, 3)).collect(), false);
        assert_eq!(plan.commands.len(), 3, "two topics of 400 partitions a command");
        let plan = create_on(&image, vec![intent("big", 5_000, 3)], false);
        assert_eq!(plan.commands.len(), 1, "one topic is never split");
        let bytes = highwater_metadata::raft::types::encoded_size(&plan.commands[0]).unwrap();
        assert!(bytes < 256 * 1024, "{bytes}");
    }

    #[test]
    fn explicit_assignments_are_checked() {
        let image = image_with(&[1, 2, 3]);
        let with = |assignments: Vec<Vec<i32>>| {
            let assignments = assignments.into_iter().map(|r| r.into_iter().map(BrokerId).collect()).collect();
            TopicIntent { assignments: Some(assignments), ..intent("t", -1, -1) }
        };
        let plan = create_on(&image, vec![with(vec![vec![1, 2], vec![2, 3]])], true);
        assert_eq!(decided(&plan, 0).unwrap().partitions, 2);
        for wrong in [vec![vec![1, 1]], vec![vec![1, 2], vec![3]], vec![vec![9]], vec![vec![]]] {
            let plan = create_on(&image, vec![with(wrong.clone())], true);
            assert!(matches!(decided(&plan, 0), Err(IntentError::InvalidReplicaAssignment(_))), "{wrong:?}");
        }
    }

    #[test]
    fn growing_continues_from_what_is_there() {
        let mut image = image_with(&[1, 2, 3]);
        topic(&mut image, "t", 7, &[&[1, 2], &[2, 3]]);
        let ask = |count| PartitionsIntent { topic: "t".into(), count, assignments: None };
        let plan = grow(&image, &mut placement::count_loads(&image), 1, vec![ask(4)], false);
        let Command::CreatePartitions { topics } = &plan.commands[0] else { panic!() };
        assert_eq!((topics[0].expected_count, topics[0].assignments.len()), (2, 2));
        assert_eq!(topics[0].assignments[0][0], BrokerId(3), "broker 3 leads nothing yet");
        for count in [2, 1, -1] {
            let plan = grow(&image, &mut BTreeMap::new(), 1, vec![ask(count)], false);
            assert!(matches!(decided(&plan, 0), Err(IntentError::InvalidPartitions(_))));
        }
        // Groups are hashed to the partitions of this topic, so their number never changes. A request that only
        // validates is refused, too.
        topic(&mut image, "__consumer_offsets", 8, &[&[1, 2]]);
        let offsets = PartitionsIntent { topic: "__consumer_offsets".into(), ..ask(2) };
        for validate_only in [false, true] {
            let plan = grow(&image, &mut BTreeMap::new(), 1, vec![offsets.clone()], validate_only);
            assert!(matches!(decided(&plan, 0), Err(IntentError::InvalidPartitions(_))));
        }
    }

    #[test]
    fn deleting_an_unknown_topic_commits_nothing() {
        let mut image = image_with(&[1]);
        let id = topic(&mut image, "t", 7, &[&[1]]);
        let plan = delete(&image, vec![TopicId::default(), id, id]);
        assert_eq!(plan.commands, vec![Command::DeleteTopics { topics: vec![id] }]);
        assert!(decided(&plan, 0).is_err() && decided(&plan, 2).is_err());
    }
}
