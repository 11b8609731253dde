//! Runs the groups that this broker coordinates: hands events to a group under its lock, performs the effects, and
//! keeps the group's deadline.
//!
//! Other files add methods to [`GroupRuntime`]: `leadership.rs`, `removal.rs`, `topic.rs`, `topic_changes.rs`,
//! `admission.rs`, `offsets/expirer.rs`, `offsets/writes.rs`, `offsets/publisher.rs` and `offsets/tombstones.rs`.

use super::counts::GroupCounters;
use super::effect::Effect;
use super::error::GroupError;
use super::handle::{GroupHandle, GroupState};
use super::machine::Machine;
use super::memory::GroupMemory;
use super::names::Names;
use super::offsets_partition::{LedGroup, OffsetsPartition};
use super::settings::Settings;
use super::stored_names::StoredNames;
use super::timers::{DueGroup, Millis, Timers};
use super::unheard_statics::UnheardStatics;
use crate::checkpoints::CheckpointReader;
use futures::future::BoxFuture;
use highwater_ids::*;
use highwater_metadata::command::GroupChange;
use highwater_metadata::coordinator_memory::Claim;
use highwater_metadata::group_partition::{OFFSETS_TOPIC, partition_for};
use highwater_metadata::image::Image;
use highwater_metadata::image::hold::HoldPart;
use highwater_metadata::intent::{ControllerChannel, Intent, IntentAnswer, SubmitError};
use highwater_metadata::internal_topic::TopicCreator;
use highwater_platform::clock;
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};
use tokio::runtime::Handle;
use tokio::sync::{Notify, mpsc};

/// Returns the newest applied metadata image.
pub(crate) type ImageSource = Box<dyn Fn() -> Arc<Image> + Send + Sync>;

/// The answer to one submission by the committer.
pub(crate) type ChangesFuture = BoxFuture<'static, Result<IntentAnswer, SubmitError>>;

/// The groups that this broker coordinates, and everything that they need. Shared by all requests and tasks.
pub(crate) struct GroupRuntime {
    pub broker: BrokerId,
    pub settings: Settings,
    image: ImageSource,
    /// Groups hold this between events. Each would otherwise keep another old image alive.
    empty_image: Arc<Image>,
    pub(super) controller: Arc<dyn ControllerChannel>,
    pub(super) tokio: Handle,
    /// By partition number. Bound: the partitions of the offsets topic.
    pub(super) partitions: RwLock<BTreeMap<i32, Arc<OffsetsPartition>>>,
    pub timers: Arc<Timers>,
    /// Shared names of the topics that have offsets.
    pub names: Arc<Names>,
    pub memory: Arc<GroupMemory>,
    pub(super) stored_names: StoredNames,
    /// Unset on a node without a bucket.
    pub(super) checkpoints: OnceLock<CheckpointReader>,
    /// The partitions with an open fork, each with the times at which that was first and last seen.
    open_forks: RwLock<BTreeMap<TopicPartition, (Millis, Millis)>>,
    pub counts: GroupCounters,
    /// The committer's queue. Bound: a group is in it once.
    commits: mpsc::UnboundedSender<LedGroup>,
    pub(super) topic_creator: TopicCreator,
    pub(super) wake_publisher: Arc<Notify>,
    pub(super) wake_sweeper: Arc<Notify>,
    weak_self: Weak<GroupRuntime>,
}

impl GroupRuntime {
    /// Starts the timers on the current Tokio runtime. `commits` is the committer's queue.
    pub(crate) fn start(
        broker: BrokerId,
        settings: Settings,
        image: ImageSource,
        controller: Arc<dyn ControllerChannel>,
        commits: mpsc::UnboundedSender<LedGroup>,
    ) -> Arc<GroupRuntime> {
        let runtime = Arc::new_cyclic(|weak_self: &Weak<GroupRuntime>| GroupRuntime {
            broker,
            memory: GroupMemory::new(&settings.pools, broker),
            settings,
            image,
            empty_image: Arc::default(),
            topic_creator: TopicCreator::new(controller.clone()),
            controller,
            tokio: Handle::current(),
            partitions: RwLock::default(),
            timers: Timers::new(),
            names: Arc::default(),
            wake_sweeper: Arc::default(),
            stored_names: StoredNames::default(),
            checkpoints: OnceLock::new(),
            open_forks: RwLock::default(),
            counts: GroupCounters::default(),
            commits,
            wake_publisher: Arc::default(),
            weak_self: weak_self.clone(),
        });
        let weak = Arc::downgrade(&runtime);
        runtime.tokio.spawn(runtime.timers.clone().run(move |due| {
            if let Some(runtime) = weak.upgrade() {
                runtime.check_deadlines(due);
            }
        }));
        runtime
    }

    pub(crate) fn image(&self) -> Arc<Image> {
        (self.image)()
    }

    pub(super) fn downgrade(&self) -> Weak<GroupRuntime> {
        self.weak_self.clone()
    }

    pub(super) fn to_arc(&self) -> Arc<GroupRuntime> {
        self.weak_self.upgrade().expect("self is borrowed, so it is alive")
    }

    /// Returns the offsets partition of a group, if this broker leads it.
    pub(crate) fn partition_of(&self, group: &str) -> Result<Arc<OffsetsPartition>, GroupError> {
        let image = self.image();
        let topic = image.topic_by_name(OFFSETS_TOPIC).ok_or(GroupError::NotCoordinator)?;
        let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
        let index = partition_for(group, count.max(1));
        if let Some(partition) = self.partitions.read().get(&index) {
            return Ok(partition.clone());
        }
        // The image may be a moment ahead of the replica, which has not taken the leadership yet.
        let leads = image.partition(TopicPartition::new(topic.id, index)).and_then(|p| p.leader) == Some(self.broker);
        Err(if leads { GroupError::Loading } else { GroupError::NotCoordinator })
    }

    /// Whether the image gives this broker an offsets partition whose leadership its replica has not taken yet.
    pub(crate) fn awaits_partition(&self) -> bool {
        let (image, partitions) = (self.image(), self.partitions.read());
        let Some(topic) = image.topic_by_name(OFFSETS_TOPIC) else { return false };
        (0..)
            .zip(&topic.partitions)
            .any(|(index, it)| it.leader == Some(self.broker) && !partitions.contains_key(&index))
    }

    pub(crate) fn partitions(&self) -> Vec<Arc<OffsetsPartition>> {
        self.partitions.read().values().cloned().collect()
    }

    /// Handles one event of one group: runs `act` under the group's lock, performs the effects, and updates the group's
    /// deadline.
    pub(crate) fn with_group<T>(
        &self,
        partition: &Arc<OffsetsPartition>,
        handle: &Arc<GroupHandle>,
        act: impl FnOnce(&mut GroupState, Millis) -> (T, Vec<Effect>),
    ) -> T {
        let now = self.timers.now();
        let mut state = handle.lock();
        if let Some(mut machine) = self.woken(handle, &state, now) {
            if partition.is_gone() {
                machine.end(GroupError::NotCoordinator);
            }
            state.machine = machine;
        }
        let had_members = state.machine.member_count() > 0;
        state.machine.use_image(|| self.image());
        let claim = if state.offsets.is_empty() { Claim::Addition } else { Claim::Growth };
        self.admit_partitions(&mut state.machine, claim);
        let (value, mut effects) = act(&mut state, now);
        effects.extend(state.machine.downgrade(now));
        if !state.offsets.is_empty()
            && let Machine::Classic(group) = &mut state.machine
        {
            effects.extend(group.store_standalone(|| self.may_store_standalone(partition, &handle.group)));
        }
        let follow_up = state.perform(effects);
        let is_removed = follow_up.is_long_empty && self.has_nothing_to_keep(partition, &handle.group, &state);
        if is_removed {
            let effects = state.machine.end(GroupError::NotAvailable);
            state.perform(effects);
        }
        state.is_resumed |= state.machine.member_count() > 0;
        if had_members && state.machine.member_count() == 0 {
            state.used_ms = clock::wall_ms();
        }
        state.sleep_if_idle();
        state.machine.use_image(|| self.empty_image.clone());
        self.reschedule(partition, handle, &mut state);
        drop(state);
        if follow_up.starts_commit {
            self.tell_committer(partition, handle);
        }
        if is_removed {
            self.tokio.spawn(self.to_arc().remove_unused(partition.clone(), handle.clone()));
        }
        value
    }

    /// Tells whether a missing offset or share state of the group may have been lost; see `lost_progress.rs`. That ends
    /// once the group has gone on for so long that the offsets of its other topics would have expired.
    pub(crate) fn has_lost_progress(&self, partition: &OffsetsPartition, group: &str) -> bool {
        let is_unstored = partition.unstored_losses.lock().contains(group);
        is_unstored || self.image().history.lost_progress.get(group).is_some_and(|ms| *ms == 0 || self.is_retained(*ms))
    }

    /// Tells whether an empty group may be removed. One that has lost its progress stays as long as that would have.
    pub(crate) fn has_nothing_to_keep(&self, partition: &OffsetsPartition, group: &str, state: &GroupState) -> bool {
        let would_stay = || state.machine.is_share() || self.is_retained(state.used_ms);
        state.offsets.is_empty() && !(self.has_lost_progress(partition, group) && would_stay())
    }

    pub(crate) fn note_open_forks(&self, now: Millis) {
        let (image, mut open) = (self.image(), self.open_forks.write());
        let former = std::mem::take(&mut *open);
        open.extend(image.history.open_forks().map(|(id, _)| (id, (former.get(&id).map_or(now, |seen| seen.0), now))));
    }

    /// Returns for how long the partition has had an open fork.
    pub(crate) fn open_fork_age(&self, id: TopicPartition) -> Millis {
        self.open_forks.read().get(&id).map_or(0, |(first, last)| last - first)
    }

    pub(crate) fn is_retained(&self, since_ms: i64) -> bool {
        clock::wall_ms().saturating_sub(since_ms) < self.settings.offsets_retention_ms
            || self.image().holds(HoldPart::Cluster)
    }

    /// Reads a group's state machine, which is woken for the moment if need be.
    pub(crate) fn inspect<T>(&self, handle: &GroupHandle, read: impl FnOnce(&Machine) -> T) -> T {
        let mut state = handle.lock();
        match self.woken(handle, &state, self.timers.now()) {
            Some(machine) => read(&machine),
            None => self.with_image(&mut state.machine, read),
        }
    }

    /// Reads a state machine outside of an event, where it has no image.
    pub(crate) fn with_image<T>(&self, machine: &mut Machine, read: impl FnOnce(&Machine) -> T) -> T {
        machine.use_image(|| self.image());
        let value = read(machine);
        machine.use_image(|| self.empty_image.clone());
        value
    }

    fn woken(&self, handle: &GroupHandle, state: &GroupState, now: Millis) -> Option<Machine> {
        state.machine.woken(&handle.group, &self.settings.rules, || self.image(), now)
    }

    /// Tells the timers the group's next deadline, unless they hold an earlier one.
    fn reschedule(&self, partition: &OffsetsPartition, handle: &GroupHandle, state: &mut GroupState) {
        // The timers know groups by name. Once this leader epoch is over, an entry under this name belongs to the next
        // coordinator, which may be this broker again.
        if partition.is_gone() {
            state.scheduled = None;
            return;
        }
        let next = state.machine.next_deadline();
        if let (Some(held), Some(next)) = (state.scheduled, next)
            && held <= next
        {
            return;
        }
        if let Some(held) = state.scheduled {
            self.timers.cancel(held, partition.id.partition, &handle.group);
        }
        if let Some(next) = next {
            self.timers.schedule(next, partition.id.partition, &handle.group);
        }
        state.scheduled = next;
    }

    fn check_deadlines(&self, (partition, group): DueGroup) {
        let Some(partition) = self.partitions.read().get(&partition).cloned() else { return };
        let Ok(Some(handle)) = partition.group(&group) else { return };
        self.with_group(&partition, &handle, |state, now| {
            if let Some(held) = state.scheduled.take_if(|held| *held <= now)
                && state.should_restart_sessions(now - held, now)
            {
                state.machine.restart_sessions(now);
            }
            ((), state.machine.tick(now))
        });
    }

    /// Replaces the known state of a group by the one that another coordinator wrote. Clients of parked requests are
    /// told to ask again.
    pub(crate) fn reload(&self, partition: &Arc<OffsetsPartition>, handle: &Arc<GroupHandle>) {
        logging::warn!(group = handle.group, "another coordinator changed the group; loading its state again");
        let (image, rules) = (self.image(), self.settings.rules);
        let stored = image.groups.groups.get(&handle.group);
        let revision = stored.map_or(0, |stored| stored.revision);
        partition.note_revision(revision);
        self.with_group(partition, handle, |state, now| {
            let mut effects = state.machine.end(GroupError::NotCoordinator);
            let machine = match stored {
                Some(stored) => Machine::restore(&handle.group, rules, stored, &image, now),
                None => Machine::of_offsets(&handle.group, rules, &state.offsets, &image, now),
            };
            if machine.is_share() {
                partition.note_share_group(handle);
            }
            state.restart(machine, revision);
            state.unheard_statics = stored.map(|stored| UnheardStatics::of(stored)).unwrap_or_default();
            effects.extend(state.machine.topics_changed(now));
            ((), effects)
        });
    }

    pub(super) fn tell_committer(&self, partition: &Arc<OffsetsPartition>, handle: &Arc<GroupHandle>) {
        let _stopped = self.commits.send((partition.clone(), handle.clone()));
    }

    pub(crate) fn assignment_timeout_ms(&self) -> Millis {
        u64::try_from(self.settings.assignment_timeout.as_millis()).unwrap_or(u64::MAX)
    }

    /// Sends changes of groups to the controller, as one command.
    pub(crate) fn submit_changes(&self, changes: Vec<GroupChange>) -> ChangesFuture {
        self.counts.count_command();
        let (runtime, timeout) = (self.to_arc(), self.settings.assignment_timeout);
        Box::pin(async move { runtime.controller.submit(Intent::ChangeGroups(changes), timeout).await })
    }
}

impl Drop for GroupRuntime {
    fn drop(&mut self) {
        self.timers.close();
        self.wake_publisher.notify_one();
    }
}
