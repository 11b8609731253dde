//! Counts the memory of all groups that this broker coordinates. `admission.rs` decides by these counts.

use highwater_budget::{Lease, Pool, Portion, Share};
use highwater_ids::BrokerId;
use highwater_metadata::coordinator_memory::CoordinatorMemory;
use highwater_metadata::group_partition::OFFSETS_TOPIC;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};

#[derive(Clone, Debug)]
pub(crate) struct GroupPools {
    pub groups: Arc<Pool>,
    pub offsets: Arc<Pool>,
    pub queues: Arc<Pool>,
}

pub(crate) struct GroupMemory {
    pub groups: CoordinatorMemory,
    pub offsets: CoordinatorMemory,
    pub share_states: CoordinatorMemory,
    pub responses: Portion,
    /// A group may lack partitions of its topics, because the memory for groups was used up.
    pub withholds_partitions: AtomicBool,
    /// Until this time, the groups of further offsets partitions are expected.
    pub takeover_end: AtomicU64,
    /// Offsets that wait for their replication or their transaction.
    pending: Mutex<Lease>,
    /// The size of all members. Bound: `highwater.group.memory.max.bytes`.
    member_bytes: AtomicUsize,
    /// The groups with only offsets that are awake, because they wait to be stored in the image.
    standalone_writes: AtomicUsize,
}

impl GroupMemory {
    pub(crate) fn new(pools: &GroupPools, broker: BrokerId) -> Arc<GroupMemory> {
        let of = |pool| CoordinatorMemory::new(pool, OFFSETS_TOPIC, broker);
        Arc::new(GroupMemory {
            groups: of(&pools.groups),
            offsets: of(&pools.offsets),
            share_states: of(&pools.queues),
            responses: Portion::of(Share::Responses, 2),
            withholds_partitions: AtomicBool::new(false),
            takeover_end: AtomicU64::new(0),
            pending: Mutex::new(pools.offsets.charge(0)),
            member_bytes: AtomicUsize::new(0),
            standalone_writes: AtomicUsize::new(0),
        })
    }

    pub(crate) fn pending_bytes(&self) -> usize {
        self.pending.lock().bytes()
    }

    pub(crate) fn member_bytes(&self) -> usize {
        self.member_bytes.load(Relaxed)
    }

    pub(crate) fn standalone_writes(&self) -> usize {
        self.standalone_writes.load(Relaxed)
    }
}

/// The counts to which the groups of one offsets partition add.
pub(crate) struct PartitionTotals {
    memory: Arc<GroupMemory>,
    unused_groups: AtomicUsize,
}

impl PartitionTotals {
    pub(crate) fn new(memory: Arc<GroupMemory>) -> Arc<PartitionTotals> {
        Arc::new(PartitionTotals { memory, unused_groups: AtomicUsize::new(0) })
    }

    /// Returns the number of groups that have neither members nor offsets.
    pub(crate) fn unused_groups(&self) -> usize {
        self.unused_groups.load(Relaxed)
    }
}

/// One group's part of each count.
#[derive(Clone, Copy, Default)]
pub(crate) struct GroupUsage {
    pub group_bytes: usize,
    pub member_bytes: usize,
    pub offset_bytes: usize,
    pub pending_bytes: usize,
    pub share_state_bytes: usize,
    pub is_unused: bool,
    pub has_standalone_write: bool,
}

/// Keeps a group in the counts until it is dropped.
pub(crate) struct GroupAccount {
    totals: Arc<PartitionTotals>,
    usage: GroupUsage,
}

impl GroupAccount {
    pub(crate) fn new(totals: Arc<PartitionTotals>) -> GroupAccount {
        GroupAccount { totals, usage: GroupUsage::default() }
    }

    pub(crate) fn set(&mut self, new: GroupUsage) {
        let (old, memory) = (std::mem::replace(&mut self.usage, new), &self.totals.memory);
        memory.groups.resize(old.group_bytes, new.group_bytes);
        memory.offsets.resize(old.offset_bytes, new.offset_bytes);
        memory.share_states.resize(old.share_state_bytes, new.share_state_bytes);
        if old.pending_bytes != new.pending_bytes {
            let mut pending = memory.pending.lock();
            let bytes = pending.bytes() + new.pending_bytes - old.pending_bytes;
            pending.resize(bytes);
        }
        shift(&memory.member_bytes, old.member_bytes, new.member_bytes);
        shift(&memory.standalone_writes, old.has_standalone_write.into(), new.has_standalone_write.into());
        shift(&self.totals.unused_groups, old.is_unused.into(), new.is_unused.into());
    }
}

impl Drop for GroupAccount {
    fn drop(&mut self) {
        self.set(GroupUsage::default());
    }
}

fn shift(count: &AtomicUsize, old: usize, new: usize) {
    if old != new {
        count.fetch_add(new.wrapping_sub(old), Relaxed);
    }
}
