//! Groups as operators see them: the coordinator's state combined with the metadata.

use highwater_group::assigned::{Partitions, by_member};
use highwater_group::coordinator::Coordinator;
use highwater_group::error::GroupError;
use highwater_group::lag::{Lag, LagTotal};
use highwater_group::stored_members;
use highwater_ids::BrokerId;
use highwater_metadata::group_change::{GroupHeader, GroupMember, Rebalance};
use highwater_metadata::image::Image;
use highwater_metadata::image::groups::Group;
use highwater_metadata::streams_group::STREAMS_ASSIGNOR;
use highwater_platform::clock;
use highwater_proto::admin::{self as proto, GroupPartition, GroupRebalance, GroupSummary, TopicSelection};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

fn count(number: usize) -> i32 {
    i32::try_from(number).unwrap_or(i32::MAX)
}

fn whole(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

/// Returns the fields `lag` and `lag_unknown_partitions` of a group's message.
pub(crate) fn lag_fields(total: LagTotal) -> (Option<proto::GroupLag>, i32) {
    let lag = total.records.map(|records| proto::GroupLag {
        partitions: count(total.partitions),
        records: whole(records),
        age_ms: total.age_ms.map_or(0, whole),
        age_unknown: total.age_ms.is_none(),
    });
    (lag, count(total.unknown_partitions))
}

fn summary_from_metadata(name: &str, group: &Group, coordinator: Option<BrokerId>) -> GroupSummary {
    GroupSummary {
        name: name.to_string(),
        protocol_type: group.header.protocol_type().to_string(),
        generation: group.header.epoch(),
        members: count(group.members.len()),
        state: String::new(),
        r#type: group.header.type_name().to_string(),
        coordinator: coordinator.map(|broker| broker.0),
        lag: None,
        lag_unknown_partitions: 0,
        queue: None,
    }
}

/// Returns the groups that this broker coordinates.
pub(crate) fn local(groups: &Coordinator, image: &Image, me: BrokerId, now_ms: i64) -> Vec<GroupSummary> {
    let lags = groups.lags();
    let listed = groups.list().groups.into_iter().map(|listed| {
        let summary =
            image.groups.groups.get(&listed.group).map(|group| summary_from_metadata(&listed.group, group, Some(me)));
        let (lag, lag_unknown_partitions) = lag_fields(lags.total(&listed.group, now_ms));
        GroupSummary {
            name: listed.group.clone(),
            protocol_type: listed.protocol_type,
            state: listed.state.to_string(),
            r#type: listed.kind.to_string(),
            coordinator: Some(me.0),
            lag,
            lag_unknown_partitions,
            ..summary.unwrap_or_default()
        }
    });
    listed.collect()
}

/// Adds the groups whose coordinator did not answer, as far as the metadata knows them.
pub(crate) fn add_unanswered(told: &mut Vec<GroupSummary>, image: &Image) {
    let known: BTreeSet<String> = told.iter().map(|group| group.name.clone()).collect();
    let untold = image.groups.groups.iter().filter(|(name, _)| !known.contains(*name));
    told.extend(untold.map(|(name, group)| summary_from_metadata(name, group, image.group_coordinator(name))));
}

/// Returns the selected groups, sorted by name. A group that moved meanwhile may have been reported twice, and is
/// listed once.
pub(crate) fn filtered(mut groups: Vec<GroupSummary>, states: &[String], types: &[String]) -> Vec<GroupSummary> {
    let matches =
        |filter: &[String], name: &str| filter.is_empty() || filter.iter().any(|f| f.eq_ignore_ascii_case(name));
    groups.retain(|group| matches(states, &group.state) && matches(types, &group.r#type));
    groups.sort_by(|a, b| a.name.cmp(&b.name));
    groups.dedup_by(|a, b| a.name == b.name);
    groups
}

pub(crate) async fn describe(
    groups: &Coordinator,
    image: &Image,
    me: BrokerId,
    name: &str,
) -> Result<proto::DescribeGroupResponse, GroupError> {
    let overview = groups.overview(name)?;
    let lags = groups.measure(name).await?;
    let now_ms = clock::wall_ms();
    let stored = image.groups.groups.get(name);
    let (lag, lag_unknown_partitions) = lag_fields(lags.total(name, now_ms));
    let mut answer = proto::DescribeGroupResponse {
        name: name.to_string(),
        protocol_type: overview.protocol_type.clone(),
        state: overview.state.to_string(),
        r#type: overview.kind.to_string(),
        coordinator: me.0,
        lag,
        lag_unknown_partitions,
        ..proto::DescribeGroupResponse::default()
    };
    let mut rows = Rows::default();
    if let Some(stored) = stored {
        answer.generation = stored.header.epoch();
        (answer.protocol, answer.leader) = match &stored.header {
            GroupHeader::Streams { .. } => (Some(STREAMS_ASSIGNOR.to_string()), None),
            GroupHeader::Classic { protocol, leader, .. } => (protocol.clone(), leader.clone()),
            GroupHeader::Consumer { assignor, .. } => (Some(assignor.clone()), None),
            GroupHeader::Share { .. } => (Some("simple".to_string()), None),
        };
        let mut assignments = by_member(stored, image);
        for (id, member) in &stored_members::read(stored).members {
            let assigned = assignments.remove(id).unwrap_or_default();
            rows.assign(id, &assigned);
            answer.members.push(member_message(id, member, assigned));
        }
        answer.rebalances = stored.history.iter().map(rebalance_message).collect();
    }
    if let Ok(streams) = groups.describe_streams(name) {
        super::streams::add(&mut answer, &streams);
    }
    for (topic, partition, committed) in overview.offsets {
        let row = rows.row(&topic, partition);
        row.committed = Some(committed.offset);
        row.leader_epoch = committed.leader_epoch;
        row.metadata = committed.metadata.to_string();
        row.committed_at_ms = committed.commit_ms;
    }
    lags.of(name).iter().for_each(|lag| rows.measured(lag, now_ms));
    answer.partitions = rows.0.into_values().collect();
    Ok(answer)
}

#[derive(Default)]
struct Rows(BTreeMap<(Arc<str>, i32), GroupPartition>);

impl Rows {
    fn row(&mut self, topic: &str, partition: i32) -> &mut GroupPartition {
        self.0.entry((topic.into(), partition)).or_insert_with(|| GroupPartition {
            topic: topic.to_string(),
            partition,
            ..GroupPartition::default()
        })
    }

    fn assign(&mut self, member: &str, assigned: &Partitions) {
        for (topic, partitions) in assigned {
            for partition in partitions {
                self.row(topic, *partition).member = Some(member.to_string());
            }
        }
    }

    fn measured(&mut self, lag: &Lag, now_ms: i64) {
        let row = self.row(&lag.topic, lag.partition.partition);
        row.log_start = lag.log.as_ref().map(|log| log.start.0);
        row.log_end = lag.log.as_ref().map(|log| log.end.0);
        row.lag = lag.records.map(whole);
        row.lag_ms = lag.age_ms(now_ms).map(whole);
    }
}

fn member_message(id: &str, member: &GroupMember, assigned: Partitions) -> proto::GroupMember {
    let (session_timeout_ms, rebalance_timeout_ms, epoch) = match member {
        GroupMember::Classic(member) => (member.session_timeout_ms, member.rebalance_timeout_ms, None),
        GroupMember::Consumer(member) => {
            let session = member.classic.as_ref().map_or(0, |classic| classic.session_timeout_ms);
            (session, member.rebalance_timeout_ms, Some(member.member_epoch))
        }
        GroupMember::InPieces(_) => (0, 0, None),
        GroupMember::Share(member) => (0, 0, Some(member.member_epoch)),
        GroupMember::Streams(member) => (0, member.rebalance_timeout_ms, Some(member.member_epoch)),
    };
    let (client_id, client_host) = member.client();
    proto::GroupMember {
        id: id.to_string(),
        instance_id: member.instance_id().map(Into::into),
        client_id: client_id.to_string(),
        client_host: client_host.to_string(),
        session_timeout_ms,
        rebalance_timeout_ms,
        assignment: assigned
            .into_iter()
            .map(|(topic, partitions)| TopicSelection { topic, partitions: partitions.into_iter().collect() })
            .collect(),
        epoch,
        ..proto::GroupMember::default()
    }
}

fn rebalance_message(rebalance: &Rebalance) -> GroupRebalance {
    GroupRebalance {
        at_ms: rebalance.at_ms,
        generation: rebalance.epoch,
        members: rebalance.members,
        reason: rebalance.reason.name().to_string(),
        whom: rebalance.reason.subject().map(ToString::to_string),
        others: rebalance.others,
        said: rebalance.said.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn summary(name: &str, state: &str, kind: &str) -> GroupSummary {
        GroupSummary { name: name.into(), state: state.into(), r#type: kind.into(), ..GroupSummary::default() }
    }

    #[test]
    fn lists_are_sorted_and_filtered_whatever_the_case() {
        let all = || {
            vec![
                summary("b", "Stable", "classic"),
                summary("a", "Empty", "consumer"),
                summary("b", "Stable", "classic"),
            ]
        };
        let names = |states: &[&str], types: &[&str]| {
            let words = |words: &[&str]| words.iter().map(ToString::to_string).collect::<Vec<_>>();
            let found = filtered(all(), &words(states), &words(types));
            found.into_iter().map(|group| group.name).collect::<Vec<_>>()
        };
        assert_eq!(names(&[], &[]), ["a", "b"]);
        assert_eq!(names(&["stable", "dead"], &[]), ["b"]);
        assert_eq!(names(&["EMPTY"], &["Consumer"]), ["a"]);
        assert!(names(&["Empty"], &["classic"]).is_empty());
    }

    #[test]
    fn a_partition_has_one_row_for_its_owner_and_its_offset() {
        let mut rows = Rows::default();
        rows.assign("m", &Partitions::from([("t".to_string(), BTreeSet::from([0, 1]))]));
        rows.row("t", 1).committed = Some(5);
        rows.row("s", 9).committed = Some(6);
        let told: Vec<_> =
            rows.0.into_values().map(|row| (row.topic, row.partition, row.member, row.committed)).collect();
        assert_eq!(
            told,
            [
                ("s".to_string(), 9, None, Some(6)),
                ("t".to_string(), 0, Some("m".to_string()), None),
                ("t".to_string(), 1, Some("m".to_string()), Some(5)),
            ]
        );
    }
}
