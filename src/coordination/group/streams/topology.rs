//! Checks a topology without regard to the topics that exist.

use super::plan;
use crate::error::GroupError;
use crate::limits::{Limits, refuses};
use crate::settings::{STREAMS_SUBTOPOLOGIES_MAX, STREAMS_TEXT_BYTES_MAX};
use crate::split::encoded_bytes;
use highwater_metadata::group_partition::is_internal;
use highwater_metadata::streams_group::{Subtopology, Topology};
use highwater_metadata::topic_names;
use highwater_telemetry::limits;
use std::collections::BTreeSet;

/// Checks that a group can store the topology, and can derive tasks from it.
pub(crate) fn check(group: &str, topology: &Topology, max: &Limits) -> Result<(), GroupError> {
    let bytes = encoded_bytes(topology);
    if refuses(&limits::GROUP_MEMBER_BYTES, group, "a topology", bytes, max.member_bytes) {
        return Err(GroupError::InvalidTopology(format!(
            "it takes {bytes} bytes, and the broker's highwater.group.member.max.bytes allows {}",
            max.member_bytes
        )));
    }
    check_shape(topology, max).map_err(GroupError::InvalidTopology)
}

fn check_shape(topology: &Topology, max: &Limits) -> Result<(), String> {
    let all = &topology.subtopologies;
    if all.len() > STREAMS_SUBTOPOLOGIES_MAX {
        return Err(format!("it has {} subtopologies, and {STREAMS_SUBTOPOLOGIES_MAX} are allowed", all.len()));
    }
    all.iter().try_for_each(|subtopology| check_subtopology(subtopology, max))?;
    if let Some(pair) = all.windows(2).find(|pair| pair[0].id >= pair[1].id) {
        return Err(format!("two subtopologies have the id '{}'", pair[1].id));
    }
    // Offsets are committed by topic, so a topic has one reader. That also bounds the tasks by the cluster's partitions.
    if let Some(topic) = first_repeated(all.iter().flat_map(Subtopology::inputs)) {
        return Err(format!("topic '{topic}' is read twice"));
    }
    if let Some(topic) = first_repeated(all.iter().flat_map(|subtopology| subtopology.changelogs.keys())) {
        return Err(format!("two subtopologies have the changelog topic '{topic}'"));
    }
    match plan::undecidable_topic(topology) {
        Some(topic) => Err(format!("no source topic leads to the repartition topic '{topic}'")),
        None => Ok(()),
    }
}

fn check_subtopology(subtopology: &Subtopology, max: &Limits) -> Result<(), String> {
    let Subtopology { id, repartition_sources, repartition_sinks, changelogs, .. } = subtopology;
    if id.is_empty() || id.len() > max.name_bytes.min(STREAMS_TEXT_BYTES_MAX) {
        return Err("the id of a subtopology is empty or too long".to_string());
    }
    if subtopology.inputs().next().is_none() {
        return Err(format!("subtopology '{id}' reads no topic"));
    }
    for name in subtopology.inputs().chain(repartition_sinks).chain(changelogs.keys()) {
        topic_names::check_name(name).map_err(|error| error.to_string())?;
        if is_internal(name) {
            return Err(format!("topic '{name}' belongs to the cluster"));
        }
    }
    if let Some((name, _)) = changelogs.iter().find(|(_, topic)| topic.partitions != 0) {
        return Err(format!("the changelog topic '{name}' must leave its number of partitions to the coordinator"));
    }
    for (name, topic) in repartition_sources.iter().chain(changelogs) {
        if topic.partitions < 0 || topic.replication_factor < -1 {
            return Err(format!("topic '{name}' has a negative number of partitions or replicas"));
        }
        if topic.configs.iter().any(|(key, value)| key.len().max(value.len()) > STREAMS_TEXT_BYTES_MAX) {
            return Err(format!("a config of topic '{name}' is too long"));
        }
    }
    Ok(())
}

fn first_repeated<'a>(mut names: impl Iterator<Item = &'a String>) -> Option<&'a String> {
    let mut seen = BTreeSet::new();
    names.find(|name| !seen.insert(*name))
}
