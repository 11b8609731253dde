//! Determines the replicas of new partitions: those that the client asks for, or those that the controller places.

use super::placement::{self, Load};
use highwater_config::general::{DEFAULT_REPLICATION_FACTOR, NUM_PARTITIONS};
use highwater_config::node::NodeConfig;
use highwater_ids::*;
use highwater_metadata::command::{MetadataError, NewPartitions};
use highwater_metadata::group_partition::has_fixed_partitions;
use highwater_metadata::image::Image;
use highwater_metadata::intent::{IntentError, PartitionsIntent, TopicIntent};
use highwater_tier::configs::TierDefaults;
use std::collections::{BTreeMap, BTreeSet};

/// Partitions that one request may create for one topic. Their assignments must fit into one command.
const PARTITIONS_PER_TOPIC_MAX: i32 = 10_000;

/// Values for a topic whose request says −1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TopicDefaults {
    pub partitions: i32,
    /// `None` means min(3, registered brokers).
    pub replication_factor: Option<i16>,
    pub tier: TierDefaults,
}

impl TopicDefaults {
    /// Reads them from the configuration of this node.
    pub(crate) fn of(config: &NodeConfig) -> TopicDefaults {
        TopicDefaults {
            partitions: config.kafka.get(NUM_PARTITIONS),
            replication_factor: Some(config.kafka.get(DEFAULT_REPLICATION_FACTOR)).filter(|f| *f > 0),
            tier: TierDefaults::of(&config.kafka),
        }
    }
}

/// Returns the replicas of a new topic, by partition.
pub(crate) fn of_new_topic(
    image: &Image,
    defaults: TopicDefaults,
    loads: &BTreeMap<BrokerId, Load>,
    seed: u64,
    intent: &TopicIntent,
) -> Result<Vec<Vec<BrokerId>>, IntentError> {
    if let Some(given) = &intent.assignments {
        if intent.partitions != -1 || intent.replication_factor != -1 {
            return Err(IntentError::InvalidRequest(
                "with explicit replica assignments, partitions and replication factor must both be -1".to_string(),
            ));
        }
        check_assignments(image, given, None)?;
        return Ok(given.clone());
    }
    let partitions = if intent.partitions == -1 { defaults.partitions } else { intent.partitions };
    let partitions = bounded_count(partitions)?;
    let factor = match intent.replication_factor {
        -1 => defaults
            .replication_factor
            .map_or(image.brokers.values().filter(|b| !b.draining).count().min(3), |f| usize::try_from(f).unwrap_or(0)),
        given => usize::try_from(given).unwrap_or(0),
    };
    if factor == 0 {
        return Err(IntentError::InvalidReplicationFactor(if image.brokers.is_empty() {
            "no broker is registered yet; retry when one is".to_string()
        } else {
            "the replication factor must be at least 1, or -1 for the default".to_string()
        }));
    }
    placed(image, loads, partitions, factor, seed)
}

/// Returns the partitions to add to an existing topic, and its replication factor.
pub(crate) fn of_added_partitions(
    image: &Image,
    loads: &BTreeMap<BrokerId, Load>,
    seed: u64,
    intent: &PartitionsIntent,
) -> Result<(NewPartitions, i16), IntentError> {
    let topic = image.topic_by_name(&intent.topic).ok_or(MetadataError::UnknownTopic)?;
    let current = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
    if has_fixed_partitions(&intent.topic) {
        return Err(IntentError::InvalidPartitions(format!(
            "topic '{}' must keep its {current} partitions: otherwise groups or transactions lose their coordinators",
            intent.topic
        )));
    }
    if intent.count <= current {
        return Err(IntentError::InvalidPartitions(format!(
            "topic '{}' has {current} partitions already; {} were asked for and partitions cannot be removed",
            intent.topic, intent.count
        )));
    }
    let added = bounded_count(intent.count - current)?;
    let factor = topic.partitions.iter().next().map_or(1, |p| p.replicas.len());
    let assignments = match &intent.assignments {
        None => placed(image, loads, added, factor, seed)?,
        Some(given) if given.len() == added => {
            check_assignments(image, given, Some(factor))?;
            given.clone()
        }
        Some(given) => {
            return Err(IntentError::InvalidReplicaAssignment(format!(
                "{added} partitions would be added but {} assignments are given",
                given.len()
            )));
        }
    };
    let new = NewPartitions { topic: topic.id, expected_count: current, assignments };
    Ok((new, i16::try_from(factor).unwrap_or(i16::MAX)))
}

/// Lets the controller choose the replicas.
fn placed(
    image: &Image,
    loads: &BTreeMap<BrokerId, Load>,
    partitions: usize,
    factor: usize,
    seed: u64,
) -> Result<Vec<Vec<BrokerId>>, IntentError> {
    placement::place(&placement::candidates(image, loads), partitions, factor, seed)
        .map_err(|e| IntentError::InvalidReplicationFactor(e.to_string()))
}

/// Checks assignments that the client chose. All partitions have the same number of replicas, and at least one. No
/// partition names a broker twice, or one that is not registered or being drained. Each has at least one active broker.
fn check_assignments(image: &Image, assignments: &[Vec<BrokerId>], factor: Option<usize>) -> Result<(), IntentError> {
    let wrong = |why: String| Err(IntentError::InvalidReplicaAssignment(why));
    bounded_count(count_of(assignments))?;
    let factor = factor.unwrap_or_else(|| assignments.first().map_or(0, Vec::len));
    for (partition, replicas) in assignments.iter().enumerate() {
        if replicas.is_empty() {
            return wrong(format!("partition {partition} has no replicas"));
        }
        if let Some(broker) = repeated_broker(replicas) {
            return wrong(format!("partition {partition} names broker {broker} twice"));
        }
        if replicas.len() != factor {
            return wrong(format!(
                "partition {partition} has {} replicas where the topic's other partitions have {factor}",
                replicas.len()
            ));
        }
        if let Some(unknown) = replicas.iter().find(|id| !image.brokers.contains_key(*id)) {
            return wrong(format!("partition {partition} names broker {unknown}, which is not registered"));
        }
        if let Some(drained) = replicas.iter().find(|id| image.is_draining(**id)) {
            return wrong(format!("partition {partition} names broker {drained}, which is being drained"));
        }
        if !replicas.iter().any(|id| image.brokers.get(id).is_some_and(|b| b.is_active())) {
            return wrong(format!("every broker of partition {partition} is fenced or shutting down"));
        }
    }
    Ok(())
}

/// Returns the first broker that the list names twice.
pub(crate) fn repeated_broker(replicas: &[BrokerId]) -> Option<BrokerId> {
    let mut seen = BTreeSet::new();
    replicas.iter().copied().find(|broker| !seen.insert(*broker))
}

/// Checks the number of partitions before this node allocates memory for them.
fn bounded_count(count: i32) -> Result<usize, IntentError> {
    if (1..=PARTITIONS_PER_TOPIC_MAX).contains(&count) {
        return Ok(usize::try_from(count).unwrap_or(0));
    }
    Err(IntentError::InvalidPartitions(format!(
        "{count} partitions were asked for; 1 to {PARTITIONS_PER_TOPIC_MAX} are allowed in one step"
    )))
}

/// Returns the number of partitions.
pub(crate) fn count_of(assignments: &[Vec<BrokerId>]) -> i32 {
    i32::try_from(assignments.len()).unwrap_or(i32::MAX)
}
