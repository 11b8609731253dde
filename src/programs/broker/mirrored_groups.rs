//! Connects the links of `mirror` to the group coordinator, which is in the same layer.

use futures::future::BoxFuture;
use highwater_admin::context::parts::LocalGroups;
use highwater_group::coordinator::Coordinator;
use highwater_group::error::GroupError;
use highwater_group::log_ends::Question;
use highwater_group::offsets::requests::{Committed, OffsetCommit, OffsetWrite};
use highwater_ids::{BrokerId, LeaderEpoch, Offset, TopicPartition};
use highwater_metadata::quorum::Quorum;
use highwater_metadata::share_state::NO_START;
use highwater_mirror::sync::groups::{CopiedLog, GroupOffset, MirroredGroups, OffsetCopy};
use highwater_platform::clock;
use std::collections::BTreeMap;

const STARTING: &str = "the broker is still starting";

pub(crate) struct CoordinatedGroups {
    pub node: BrokerId,
    pub quorum: Quorum,
    pub groups: LocalGroups,
}

impl MirroredGroups for CoordinatedGroups {
    fn prepare(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if let Some(coordinator) = self.groups.get() {
                let _any_coordinator = coordinator.locate("").await;
            }
        })
    }

    fn is_coordinated_here(&self, group: &str) -> bool {
        self.quorum.image().group_coordinator(group) == Some(self.node)
    }

    fn readable(&self, partitions: Vec<TopicPartition>) -> BoxFuture<'_, BTreeMap<TopicPartition, CopiedLog>> {
        Box::pin(async move {
            let Some(coordinator) = self.groups.get() else { return BTreeMap::new() };
            let questions = Vec::from_iter(partitions.into_iter().map(Question::of));
            coordinator
                .log_ends(questions)
                .await
                .into_iter()
                .map(|(id, ends)| {
                    (id, CopiedLog { start: ends.log_start, end: ends.log_end, source_epoch: ends.source_epoch })
                })
                .collect()
        })
    }

    fn offsets(&self, group: &str, is_share: bool) -> Result<Vec<GroupOffset>, String> {
        let coordinator = self.groups.get().ok_or(STARTING)?;
        let found = if is_share { self.starts(coordinator, group) } else { committed(coordinator, group) };
        let mut offsets = found.map_err(|error| error.to_string())?;
        offsets.sort();
        Ok(offsets)
    }

    fn store(&self, copy: OffsetCopy) -> BoxFuture<'_, Result<bool, String>> {
        Box::pin(async move {
            let coordinator = self.groups.get().ok_or(STARTING)?;
            let OffsetCopy { group, is_share, offsets, mirrored_since_ms, is_repeat } = copy;
            let stored = if is_share {
                let image = self.quorum.image();
                let start = |one: GroupOffset| {
                    Some((TopicPartition::new(*image.topic_ids.get(&one.topic)?, one.partition), one.offset))
                };
                let starts = Vec::from_iter(offsets.into_iter().filter_map(start));
                coordinator.store_mirrored_starts(&group, starts, mirrored_since_ms, is_repeat).await
            } else {
                coordinator.store_mirrored_offsets(commit(group, offsets), mirrored_since_ms, is_repeat).await
            };
            stored.map_err(|error| error.to_string())
        })
    }

    fn mark_lost<'a>(&'a self, group: &'a str, is_share: bool, resumed_ms: i64) -> BoxFuture<'a, Result<bool, String>> {
        Box::pin(async move {
            let marked = self.groups.get().ok_or(STARTING)?.inherit_lost_progress(group, is_share, resumed_ms).await;
            marked.map_err(|error| error.to_string())
        })
    }

    fn renew<'a>(&'a self, is_chosen: &'a (dyn Fn(&str, &str) -> bool + Sync)) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            self.groups
                .get()
                .ok_or(STARTING)?
                .renew_mirrored_offsets(is_chosen)
                .await
                .map_err(|error| error.to_string())
        })
    }
}

impl CoordinatedGroups {
    fn starts(&self, coordinator: &Coordinator, group: &str) -> Result<Vec<GroupOffset>, GroupError> {
        let states = match coordinator.share_states(group) {
            Err(GroupError::GroupNotFound | GroupError::OtherType(_)) => Vec::new(),
            states => states?,
        };
        let image = self.quorum.image();
        let starts = states.into_iter().filter(|(_, state)| state.start != NO_START).filter_map(|(id, state)| {
            let topic = image.topic(id.topic)?.name.clone();
            Some(GroupOffset { topic, partition: id.partition, offset: state.start, metadata: String::new() })
        });
        Ok(starts.collect())
    }
}

fn committed(coordinator: &Coordinator, group: &str) -> Result<Vec<GroupOffset>, GroupError> {
    let mut offsets = Vec::new();
    for (topic, partitions) in coordinator.fetch_offsets(group, None, false)? {
        for (partition, found) in partitions {
            offsets.extend(found?.map(|found| GroupOffset {
                topic: topic.clone(),
                partition,
                offset: Offset(found.offset),
                metadata: found.metadata.to_string(),
            }));
        }
    }
    Ok(offsets)
}

fn commit(group: String, offsets: Vec<GroupOffset>) -> OffsetCommit {
    let (commit_ms, leader_epoch) = (clock::wall_ms(), LeaderEpoch::NONE.0);
    let write = |GroupOffset { topic, partition, offset, metadata }| {
        let committed =
            Committed { offset: offset.0, leader_epoch, metadata: metadata.into(), commit_ms, ..Committed::default() };
        OffsetWrite { topic, partition, committed }
    };
    OffsetCommit { group, generation: -1, offsets: offsets.into_iter().map(write).collect(), ..OffsetCommit::default() }
}
