//! Checks that a group's coordinator tells only of committed assignments and offsets (docs/internals/consumer-groups.md).

use super::batch::{Batch, Record};
use super::exchange::{Exchange, demand};
use super::model::{Partition, Partitions};
use crate::report;
use bytes::Buf;
use highwater_group::stored_members;
use highwater_metadata::group_change::{GroupMember, TopicPartitions};
use highwater_metadata::group_partition::OFFSETS_TOPIC;
use highwater_metadata::image::Image;
use highwater_wire::streams::heartbeat::StreamsGroupHeartbeatRequest;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::Request;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use uuid::Uuid;

#[derive(Default)]
pub(super) struct Groups {
    /// The revision of each group in the newest image.
    revisions: BTreeMap<String, u64>,
    /// All committed states of the members, by group, member id, and epoch or generation.
    members: BTreeMap<(String, String, i32), Vec<Arc<GroupMember>>>,
    /// The key and the offset of all committed records of `__consumer_offsets`.
    offsets: BTreeSet<(Vec<u8>, i64)>,
}

impl Groups {
    pub(super) fn take_in_image(&mut self, image: &Image) {
        self.revisions.retain(|name, _| image.groups.groups.contains_key(name));
        for (name, group) in image.groups.groups.iter().filter(|(_, group)| group.header.is_whole()) {
            if self.revisions.insert(name.clone(), group.revision) == Some(group.revision) {
                continue;
            }
            for (id, member) in &stored_members::read(group).members {
                let epoch = match &**member {
                    GroupMember::Classic(_) | GroupMember::InPieces(_) => group.header.epoch(),
                    GroupMember::Consumer(member) => member.member_epoch,
                    GroupMember::Share(member) => member.member_epoch,
                    GroupMember::Streams(member) => member.member_epoch,
                };
                self.members.entry((name.clone(), id.clone(), epoch)).or_default().push(member.clone());
            }
        }
    }

    pub(super) fn take_in_offsets(&mut self, batch: &Batch) {
        let offset_of = |record: &Record| Some((record.key.clone()?, record.value.as_ref()?.get(2..10)?.get_i64()));
        self.offsets.extend(batch.records().iter().filter_map(offset_of));
    }

    /// Checks that a member learns an epoch or an assignment only after Raft has committed it.
    pub(super) fn check_members(&self, exchange: &Exchange<impl Request>) {
        exchange.if_of(|request: ConsumerGroupHeartbeatRequest, response| {
            let topics = response.assignment.as_ref().map(|told| &told.topic_partitions);
            let told = topics.map(|topics| pairs(topics.iter().map(|it| (it.topic_id, &it.partitions))));
            let is_told =
                |member: &GroupMember| matches!(member, GroupMember::Consumer(it) if has(&it.assigned, &told));
            let id = response.member_id.as_deref().unwrap_or(&request.member_id);
            let member = (&**request.group_id, id, response.member_epoch);
            demand(response.error_code != 0 || self.has_had(member, is_told), &request, &response);
        });
        exchange.if_of(|request: ShareGroupHeartbeatRequest, response| {
            let topics = response.assignment.as_ref().map(|told| &told.topic_partitions);
            let told = topics.map(|topics| pairs(topics.iter().map(|it| (it.topic_id, &it.partitions))));
            let is_told = |member: &GroupMember| matches!(member, GroupMember::Share(it) if has(&it.assigned, &told));
            let member = (&**request.group_id, &*request.member_id, response.member_epoch);
            demand(response.error_code != 0 || self.has_had(member, is_told), &request, &response);
        });
        exchange.if_of(|request: StreamsGroupHeartbeatRequest, response| {
            let told: Option<usize> = response.active_tasks.as_ref().map(|tasks| tasks.iter().map(|it| it.partitions.len()).sum());
            let is_told = |member: &GroupMember| {
                matches!(member, GroupMember::Streams(it) if told.is_none_or(|told| it.assigned.active.len() == told))
            };
            let member = (&*request.group_id, &*request.member_id, response.member_epoch);
            demand(response.error_code != 0 || self.has_had(member, is_told), &request, &response);
        });
        exchange.if_of(|request: SyncGroupRequest, response| {
            let is_told = |member: &GroupMember| match member {
                GroupMember::Classic(member) => member.assignment == response.assignment,
                _ => true,
            };
            let member = (&**request.group_id, &*request.member_id, request.generation_id);
            demand(response.error_code != 0 || self.has_had(member, is_told), &request, &response);
        });
    }

    /// Checks that an offset is confirmed or served only after its record is committed.
    pub(super) fn check_offsets(&self, partitions: &Partitions, exchange: &Exchange<impl Request>) {
        exchange.if_of(|request: OffsetCommitRequest, response| {
            for topic in response.topics.iter().filter(|topic| !topic.name.is_empty()) {
                for number in topic.partitions.iter().filter(|it| it.error_code == 0).map(|it| it.partition_index) {
                    // A request may name a partition twice.
                    let sent = request.topics.iter().filter(|it| it.name == topic.name).flat_map(|it| &it.partitions);
                    let mut offsets = sent.filter(|it| it.partition_index == number).map(|it| it.committed_offset);
                    let is_stored = offsets.any(|it| self.has_offset(&request.group_id, &topic.name, number, it));
                    demand(is_stored, &request, &response);
                }
            }
        });
        exchange.if_of(|request: TxnOffsetCommitRequest, response| {
            for topic in &response.topics {
                for number in topic.partitions.iter().filter(|it| it.error_code == 0).map(|it| it.partition_index) {
                    let sent = request.topics.iter().filter(|it| it.name == topic.name).flat_map(|it| &it.partitions);
                    let mut offsets = sent.filter(|it| it.partition_index == number).map(|it| it.committed_offset);
                    let is_stored = offsets.any(|it| self.has_offset(&request.group_id, &topic.name, number, it));
                    demand(is_stored, &request, &response);
                }
            }
        });
        exchange.if_of(|request: OffsetFetchRequest, response| {
            let mut served = Vec::new();
            for topic in &response.topics {
                let rows = topic.partitions.iter().map(|it| (it.partition_index, it.committed_offset));
                served.extend(rows.map(|row| (&request.group_id, &topic.name, row)));
            }
            for (group, topic) in response.groups.iter().flat_map(|it| it.topics.iter().map(move |topic| (it, topic))) {
                let rows = topic.partitions.iter().map(|it| (it.partition_index, it.committed_offset));
                served.extend(rows.map(|row| (&group.group_id, &topic.name, row)));
            }
            for (group, topic, (number, offset)) in served.into_iter().filter(|(_, topic, _)| !topic.is_empty()) {
                if offset >= 0 && !self.has_offset(group, topic, number, offset) {
                    // A coordinator moves an offset back to a fork, or to the log start, without a record.
                    let is_concerned = |it: &&Partition| {
                        it.topic == OFFSETS_TOPIC || (it.topic == topic.as_str() && it.number == number)
                    };
                    demand(partitions.values().filter(is_concerned).any(Partition::has_forked), &request, &response);
                    report::excuse("a fork has moved a group's offset");
                }
            }
        });
    }

    /// A member that has left has an epoch below 1.
    fn has_had(&self, (group, id, epoch): (&str, &str, i32), is_told: impl Fn(&GroupMember) -> bool) -> bool {
        let states = self.members.get(&(group.into(), id.into(), epoch));
        epoch < 1 || states.into_iter().flatten().any(|member| is_told(member))
    }

    fn has_offset(&self, group: &str, topic: &str, partition: i32, offset: i64) -> bool {
        let text = |text: &str| [&(text.len() as i16).to_be_bytes(), text.as_bytes()].concat();
        let key = [vec![0, 1], text(group), text(topic), partition.to_be_bytes().into()].concat();
        self.offsets.contains(&(key, offset))
    }
}

fn pairs<'a>(topics: impl Iterator<Item = (Uuid, &'a Vec<i32>)>) -> BTreeSet<(Uuid, i32)> {
    topics.flat_map(|(topic, numbers)| numbers.iter().map(move |number| (topic, *number))).collect()
}

/// Whether a response tells of no assignment, or of the stored one.
fn has(stored: &TopicPartitions, told: &Option<BTreeSet<(Uuid, i32)>>) -> bool {
    told.as_ref().is_none_or(|told| *told == pairs(stored.iter().map(|(topic, numbers)| (topic.0, numbers))))
}
