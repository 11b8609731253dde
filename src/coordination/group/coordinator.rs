//! The coordinator of all groups whose offsets partition this broker leads. The Kafka handlers call it.
//!
//! This file starts it, and handles the requests of members. Other files add methods to [`Coordinator`]: `overview.rs`
//! describes groups, `removal.rs` deletes them, and `offsets/` handles requests for offsets.

use super::classic::requests::{Join, Joined, Leaver, SyncGroup, Synced};
use super::committer::Committer;
use super::consumer::requests::{Heartbeat, HeartbeatAnswer, JOIN};
use super::error::GroupError;
use super::handle::AnswerSender;
use super::lag_watch::LagWatch;
use super::limits::refuses;
use super::log_ends::LogEndsSource;
use super::offsets_partition::LedGroup;
use super::runtime::{GroupRuntime, ImageSource};
use super::settings::{MEMBER_ID_PREFIX_BYTES_MAX, Settings};
use crate::checkpoints::CheckpointReader;
use highwater_config::coordinator::{LAG_INTERVAL, MEMORY_MAX_BYTES};
use highwater_config::node::NodeConfig;
use highwater_ids::BrokerId;
use highwater_metadata::group_partition::OFFSETS_TOPIC;
use highwater_metadata::intent::ControllerChannel;
use highwater_metadata::quorum::Quorum;
use highwater_platform::random;
use highwater_replica::local_partitions::LocalPartitions;
use highwater_telemetry::limits;
use highwater_tier::bucket::handle::Bucket;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// The share that one byte of a member needs, with its copy in the image and the room for a failover.
const SHARE_PER_MEMBER_BYTE: usize = 8;

/// The other parts of the broker that the coordinator needs.
pub struct CoordinatorParts {
    pub bucket: Option<Bucket>,
    pub config: Arc<NodeConfig>,
    pub quorum: Quorum,
    pub local_partitions: LocalPartitions,
    pub controller: Arc<dyn ControllerChannel>,
    pub log_ends: Arc<dyn LogEndsSource>,
}

/// The entry point for group requests; cheap to clone. A request for a group that another broker coordinates fails with
/// [`GroupError::NotCoordinator`].
#[derive(Clone)]
pub struct Coordinator {
    pub(super) runtime: Arc<GroupRuntime>,
    pub(super) lag: LagWatch,
}

impl Coordinator {
    /// Starts the coordinator on the current Tokio runtime. Call it before `LocalPartitions::run`, so that no
    /// leadership is missed.
    pub fn start(parts: CoordinatorParts) -> Coordinator {
        let updates = parts.quorum.subscribe();
        let quorum = parts.quorum;
        let settings = Settings::of(&parts.config.kafka, parts.config.node_id);
        let wanted = parts.config.kafka.explicit(MEMORY_MAX_BYTES).unwrap_or(0).saturating_mul(SHARE_PER_MEMBER_BYTE);
        if wanted > settings.pools.groups.capacity() {
            settings.pools.groups.fix_limit(wanted);
        }
        let runtime = start_runtime(parts.config.node_id, settings, Box::new(move || quorum.image()), parts.controller);
        if let Some(bucket) = parts.bucket {
            runtime.checkpoints.get_or_init(|| CheckpointReader::new(bucket));
        }
        parts.local_partitions.add_listener(runtime.clone());
        tokio::spawn(GroupRuntime::follow_topics(Arc::downgrade(&runtime), updates));
        tokio::spawn(GroupRuntime::run_publisher(Arc::downgrade(&runtime), runtime.wake_publisher.clone()));
        let interval = Duration::from_millis(runtime.settings.expiry_interval_ms.unsigned_abs());
        tokio::spawn(GroupRuntime::run_expirer(Arc::downgrade(&runtime), interval));
        tokio::spawn(GroupRuntime::report_losses(Arc::downgrade(&runtime)));
        let lag = LagWatch::new(parts.log_ends);
        let interval = parts.config.kafka.get(LAG_INTERVAL);
        tokio::spawn(lag.clone().run(Arc::downgrade(&runtime), interval, runtime.memory.offsets.pool().charge(0)));
        Coordinator { runtime, lag }
    }

    /// Returns the broker that coordinates the group. Creates the offsets topic if it does not exist.
    pub async fn locate(&self, group: &str) -> Result<BrokerId, GroupError> {
        if self.runtime.image().topic_by_name(OFFSETS_TOPIC).is_none() {
            self.runtime.create_offsets_topic().await;
        }
        self.runtime.image().group_coordinator(group).ok_or(GroupError::NotAvailable)
    }

    /// Handles a JoinGroup request; resolves when the join phase ends.
    pub async fn join(&self, join: Join) -> Result<Joined, GroupError> {
        self.check_group_id(&join.group)?;
        let partition = self.runtime.partition_of(&join.group)?;
        // Check before a group is created: a group that was created for a refused join would stay behind unused.
        join.check(&self.runtime.settings.rules)?;
        self.check_memory(&join.group, join.bytes(), join.member.is_empty())?;
        self.runtime.admit_member(&join.group, (&join.member, join.instance.as_deref()), join.bytes(), true)?;
        let handle = if join.member.is_empty() {
            self.runtime.group_or_new(&partition, &join.group, &self.runtime.memory.offsets)?
        } else {
            partition.group(&join.group)?.ok_or(GroupError::UnknownMember)?
        };
        handle.lock().unheard_statics.check(&join.member, join.instance.as_deref())?;
        let fresh_id = fresh_member_id(join.instance.as_ref().unwrap_or(&join.client_id));
        let (sender, receiver) = oneshot::channel();
        self.runtime.with_group(&partition, &handle, |state, now| {
            let ticket = state.park(AnswerSender::Join(sender));
            ((), state.machine.join(ticket, &join, fresh_id, now))
        });
        receiver.await.unwrap_or(Err(GroupError::NotCoordinator))
    }

    /// Handles a SyncGroup request; resolves once the generation's assignment is committed.
    pub async fn sync(&self, sync: SyncGroup) -> Result<Synced, GroupError> {
        self.check_group_id(&sync.group)?;
        let (partition, handle) = self.find(&sync.group)?.ok_or(GroupError::UnknownMember)?;
        handle.lock().unheard_statics.check(&sync.member, sync.instance.as_deref())?;
        self.runtime.admit_assignment(&handle.lock().machine, &sync)?;
        let (sender, receiver) = oneshot::channel();
        self.runtime.with_group(&partition, &handle, |state, now| {
            let ticket = state.park(AnswerSender::Sync(sender));
            ((), state.machine.sync(ticket, sync, now))
        });
        receiver.await.unwrap_or(Err(GroupError::NotCoordinator))
    }

    /// Handles a heartbeat of the classic protocol.
    pub fn heartbeat(
        &self,
        group: &str,
        member: &str,
        instance: Option<&str>,
        generation: i32,
    ) -> Result<(), GroupError> {
        self.check_group_id(group)?;
        let (partition, handle) = match self.find(group) {
            // Answer without an error, as Kafka does: the members are loaded soon, and their sessions start anew then.
            Err(GroupError::Loading) => return Ok(()),
            found => found?.ok_or(GroupError::UnknownMember)?,
        };
        self.runtime.with_group(&partition, &handle, |state, now| {
            let checked = state.unheard_statics.check(member, instance);
            (checked.and_then(|()| state.machine.heartbeat(member, instance, generation, now)), Vec::new())
        })
    }

    /// Handles a heartbeat of the consumer protocol (KIP-848). Resolves once everything that the answer reveals is
    /// committed.
    pub async fn consumer_heartbeat(&self, beat: Heartbeat) -> Result<HeartbeatAnswer, GroupError> {
        self.check_group_id(&beat.group)?;
        let partition = self.runtime.partition_of(&beat.group)?;
        beat.check(&self.runtime.settings.rules.limits)?;
        let is_new = beat.epoch == JOIN;
        self.check_memory(&beat.group, if is_new || beat.topics.is_some() { beat.bytes() } else { 0 }, is_new)?;
        self.runtime.admit_member(&beat.group, (&beat.member, beat.instance.as_deref()), beat.bytes(), is_new)?;
        let handle = if is_new {
            self.runtime.group_or_new(&partition, &beat.group, &self.runtime.memory.offsets)?
        } else {
            partition.group(&beat.group)?.ok_or(GroupError::UnknownMember)?
        };
        let (sender, receiver) = oneshot::channel();
        self.runtime.with_group(&partition, &handle, |state, now| {
            // Read the image under the lock, so that it is no older than the one from which the group last learned of
            // topics.
            let image = self.runtime.image();
            state.unheard_statics.note_heard(beat.instance.as_deref());
            let ticket = state.park(AnswerSender::Heartbeat(sender));
            ((), state.machine.consumer_heartbeat(ticket, &handle.group, beat, &image, now))
        });
        receiver.await.unwrap_or(Err(GroupError::NotCoordinator))
    }

    /// Removes members from the group. Returns one result for each member, in the order given.
    pub fn leave(&self, group: &str, members: &[Leaver]) -> Result<Vec<Result<(), GroupError>>, GroupError> {
        self.check_group_id(group)?;
        let Some((partition, handle)) = self.find(group)? else {
            return Ok(members.iter().map(|_| Err(GroupError::UnknownMember)).collect());
        };
        Ok(self.runtime.with_group(&partition, &handle, |state, now| state.machine.leave(members, now)))
    }

    /// Checks `new_bytes` against `highwater.group.memory.max.bytes`. Members get a quarter more than newcomers, so
    /// that they can still change their subscriptions.
    pub(super) fn check_memory(&self, group: &str, new_bytes: usize, is_new: bool) -> Result<(), GroupError> {
        let max = self.runtime.settings.rules.limits.memory_bytes;
        let max = if is_new { max } else { max.saturating_add(max / 4) };
        let held = self.runtime.memory.member_bytes();
        let is_full =
            new_bytes > 0 && refuses(&limits::GROUP_MEMORY_BYTES, group, "more memory", held + new_bytes, max);
        if is_full { Err(GroupError::GroupFull) } else { Ok(()) }
    }

    pub(super) fn check_group_id(&self, group: &str) -> Result<(), GroupError> {
        if group.is_empty() { Err(GroupError::InvalidGroupId) } else { self.check_group_id_length(group) }
    }

    /// The empty id passes, because offsets may be committed under it, as in Kafka.
    pub(super) fn check_group_id_length(&self, group: &str) -> Result<(), GroupError> {
        let max = self.runtime.settings.rules.limits.group_id_bytes;
        let is_long = refuses(&limits::GROUP_ID_BYTES, group, "its long id", group.len(), max);
        if is_long { Err(GroupError::InvalidGroupId) } else { Ok(()) }
    }

    /// Finds a group that this broker coordinates; `None` if there is no such group.
    pub(super) fn find(&self, group: &str) -> Result<Option<LedGroup>, GroupError> {
        self.check_group_id_length(group)?;
        let partition = self.runtime.partition_of(group)?;
        Ok(partition.group(group)?.map(|handle| (partition, handle)))
    }
}

/// Starts the runtime, the committer that takes its groups' writes, and the removal of unused groups.
fn start_runtime(
    broker: BrokerId,
    settings: Settings,
    image: ImageSource,
    controller: Arc<dyn ControllerChannel>,
) -> Arc<GroupRuntime> {
    let (commits, queue) = mpsc::unbounded_channel();
    let runtime = GroupRuntime::start(broker, settings, image, controller, commits);
    tokio::spawn(Committer::run(Arc::downgrade(&runtime), queue));
    tokio::spawn(GroupRuntime::run_sweeper(Arc::downgrade(&runtime), runtime.wake_sweeper.clone()));
    runtime
}

fn fresh_member_id(name: &str) -> String {
    let prefix = &name[..name.floor_char_boundary(MEMBER_ID_PREFIX_BYTES_MAX)];
    format!("{prefix}-{}", random::uuid())
}

#[cfg(test)]
mod tests;
