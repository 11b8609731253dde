//! Refuses new groups, members and offsets that the node has no memory for. Clients retry after each refusal.
//!
//! A request that adds nothing always passes, so a full coordinator goes on with rebalances and commits.

use super::classic::requests::SyncGroup;
use super::error::GroupError;
use super::handle::GroupHandle;
use super::machine::Machine;
use super::offsets::committed::{Offsets, pending_bytes};
use super::offsets::records::OffsetRecord;
use super::offsets_partition::OffsetsPartition;
use super::runtime::GroupRuntime;
use super::settings::{AWAKE_GROUP_BYTES, MEMBER_BYTES, STANDALONE_WRITES_MAX};
use highwater_metadata::coordinator_memory::{Claim, CoordinatorMemory};
use highwater_metadata::levels::Feature;
use highwater_wire::dead_letters::REDRIVE_GROUP_PREFIX;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// A member's subscription and its assignment may always grow to this size.
const SMALL_BYTES: usize = 512;
const TAKEOVER_MS: u64 = 2_000;

impl GroupRuntime {
    /// Finds a group, or creates it. A new group also needs room in `positions`, where it will store its progress.
    pub(crate) fn group_or_new(
        &self,
        partition: &OffsetsPartition,
        group: &str,
        positions: &CoordinatorMemory,
    ) -> Result<Arc<GroupHandle>, GroupError> {
        if let Some(handle) = partition.group(group)? {
            return Ok(handle);
        }
        if self.is_crowded(partition) {
            self.wake_sweeper.notify_one();
        }
        let has_room = self.has_room(AWAKE_GROUP_BYTES, Claim::New)
            && positions.has_room(SMALL_BYTES, 0, Claim::New, &self.image());
        if !has_room {
            let claim = partition.claim_of_new(group);
            self.admit(AWAKE_GROUP_BYTES, claim)?;
            positions.admit(SMALL_BYTES, claim, &self.image())?;
        }
        partition.group_or_new(group, self.settings.rules, self.timers.now())
    }

    /// Tells whether the image takes a group that has only offsets now. It must know the group to mark it after a loss.
    pub(crate) fn may_store_standalone(&self, partition: &OffsetsPartition, group: &str) -> bool {
        if !self.image().allows(Feature::Forks) || group.is_empty() || group.starts_with(REDRIVE_GROUP_PREFIX) {
            return false;
        }
        if self.memory.standalone_writes() >= STANDALONE_WRITES_MAX {
            partition.has_deferred_groups.store(true, Relaxed);
            return false;
        }
        self.has_room(AWAKE_GROUP_BYTES, Claim::Unused)
    }

    /// Stores groups that have only offsets, and found too many such writes under way.
    pub(crate) fn store_deferred_groups(&self) {
        let image = self.image();
        for partition in self.partitions() {
            if self.memory.standalone_writes() >= STANDALONE_WRITES_MAX
                || !partition.has_deferred_groups.swap(false, Relaxed)
            {
                continue;
            }
            for handle in partition.groups().unwrap_or_default() {
                if !image.groups.groups.contains_key(&handle.group)
                    && self.may_store_standalone(&partition, &handle.group)
                    && handle.lock().machine.is_dormant()
                {
                    self.with_group(&partition, &handle, |_, _| ((), Vec::new()));
                }
            }
        }
    }

    /// Admits a request whose ids and subscription have `bytes`. Only a request that `joins` can add a member.
    pub(crate) fn admit_member(
        &self,
        group: &str,
        (member, instance): (&str, Option<&str>),
        bytes: usize,
        joins: bool,
    ) -> Result<(), GroupError> {
        if !joins && bytes <= SMALL_BYTES {
            return Ok(());
        }
        let handle = self.partition_of(group)?.group(group)?;
        let known = handle.as_ref().and_then(|handle| handle.lock().machine.member_bytes(member, instance));
        // The image gets a copy of these bytes.
        match known {
            Some(known) if bytes > known.max(SMALL_BYTES) => self.admit(2 * (bytes - known), Claim::Growth),
            None if joins => {
                let claim = match handle.as_ref().map(|handle| handle.lock()) {
                    // `group_or_new` looks at the name.
                    None => Claim::NewName,
                    // A flood of members elsewhere must not keep a restarted application out.
                    Some(state) if state.machine.member_count() == 0 && !state.offsets.is_empty() => Claim::Growth,
                    Some(_) => Claim::Addition,
                };
                self.admit(MEMBER_BYTES + 2 * bytes, claim)
            }
            _ => Ok(()),
        }
    }

    /// Admits the assignment that the leader of a classic group sends.
    pub(crate) fn admit_assignment(&self, machine: &Machine, sync: &SyncGroup) -> Result<(), GroupError> {
        let Machine::Classic(group) = machine else { return Ok(()) };
        let bytes: usize = sync.assignments.values().map(|assignment| assignment.len()).sum();
        if bytes <= group.assigned_bytes().max(group.member_count() * SMALL_BYTES) {
            return Ok(());
        }
        // Java's client gives up if a SyncGroup fails with the code of a shortage.
        self.admit(2 * (bytes - group.assigned_bytes()), Claim::Growth).map_err(|_| GroupError::NotAvailable)
    }

    pub(crate) fn admit_offsets(
        &self,
        offsets: &Offsets,
        commits: &[OffsetRecord],
        is_transactional: bool,
    ) -> Result<(), GroupError> {
        let (memory, pending) = (&self.memory.offsets, self.memory.pending_bytes());
        // Transactions may stay open for minutes, and must not hold up other commits.
        let pending_max = memory.pool().capacity() / if is_transactional { 4 } else { 2 };
        // One commit may exceed the bound, or a very large one would never find its turn.
        if pending > pending_max || commits.iter().map(pending_bytes).sum::<usize>() > memory.pool().capacity() {
            return Err(memory.pool().refuse().into());
        }
        match offsets.growth(commits) {
            (0, _) => Ok(()),
            (bytes, claim) => Ok(memory.admit(bytes, claim, &self.image())?),
        }
    }

    /// Admits `bytes` more of groups and members.
    pub(crate) fn admit(&self, bytes: usize, claim: Claim) -> Result<(), GroupError> {
        if bytes == 0 || self.has_room(bytes, claim) { Ok(()) } else { Err(self.memory.groups.pool().refuse().into()) }
    }

    /// Tells a group whether its next event may assign more partitions or tasks than it has.
    pub(crate) fn admit_partitions(&self, machine: &mut Machine, claim: Claim) {
        let Some(may_grow) = machine.may_grow() else { return };
        // During a takeover the share looks emptier than it will be.
        let pool = self.memory.groups.pool();
        let must_wait =
            pool.used() > pool.capacity() / 16 && self.timers.now() < self.memory.takeover_end.load(Relaxed);
        *may_grow = !must_wait && self.has_room(1, claim);
        if !*may_grow {
            self.memory.withholds_partitions.store(true, Relaxed);
        }
    }

    /// Notes that an offsets partition was loaded, so that further ones are likely to follow.
    pub(crate) fn note_takeover(&self) {
        self.memory.takeover_end.store(self.timers.now() + TAKEOVER_MS, Relaxed);
    }

    /// Assigns the partitions that groups had no memory for, if there is some now.
    pub(crate) fn assign_withheld_partitions(&self) {
        let withholds = &self.memory.withholds_partitions;
        if withholds.load(Relaxed) && self.admit(AWAKE_GROUP_BYTES, Claim::Addition).is_ok() {
            withholds.store(false, Relaxed);
            self.notify_topics_changed(&self.partitions());
        }
    }

    /// Tells whether the partition's unused groups must make room.
    pub(crate) fn is_crowded(&self, partition: &OffsetsPartition) -> bool {
        partition.group_count() > self.settings.rules.limits.groups || !self.has_room(AWAKE_GROUP_BYTES, Claim::Unused)
    }

    fn has_room(&self, bytes: usize, claim: Claim) -> bool {
        let (memory, image) = (&self.memory.groups, self.image());
        let in_image = memory.pool().used().saturating_sub(memory.held());
        // Members reach the image only with their assignment, so many may be on their way.
        let expected = memory.after_failover(self.memory.member_bytes(), &image);
        memory.has_room(bytes, in_image.max(expected), claim, &image)
    }
}
