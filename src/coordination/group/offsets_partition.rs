//! One offsets partition that this broker leads, in one leader epoch, with the groups that it therefore coordinates.

use super::error::GroupError;
use super::handle::GroupHandle;
use super::limits::refuses;
use super::machine::Machine;
use super::memory::{GroupMemory, PartitionTotals};
use super::offsets::committed::Offsets;
use super::offsets::loaded::{OpenTransactions, Published};
use super::offsets::log::OffsetsLog;
use super::revisions::Revisions;
use super::settings::Rules;
use super::timers::Millis;
use super::unheard_statics::UnheardStatics;
use highwater_ids::{LeaderEpoch, Offset, TopicPartition};
use highwater_metadata::coordinator_memory::{Claim, has_few_alike};
use highwater_metadata::image::Image;
use highwater_metadata::image::groups::Group;
use highwater_telemetry::limits;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tokio::sync::watch;

type GroupHandles = BTreeMap<String, Arc<GroupHandle>>;

/// A group that this broker coordinates, and the offsets partition to which it belongs.
pub(crate) type LedGroup = (Arc<OffsetsPartition>, Arc<GroupHandle>);

/// An offsets partition in one leader epoch, with its groups. Invariant: once `gone` is set, it stays set, and every
/// request fails from then on.
pub(crate) struct OffsetsPartition {
    pub id: TopicPartition,
    pub epoch: LeaderEpoch,
    pub log: Arc<dyn OffsetsLog>,
    gone: AtomicBool,
    pub totals: Arc<PartitionTotals>,
    /// The highest revision that any write of these groups has carried.
    revision: AtomicU64,
    /// The groups by name; `None` while they are being loaded.
    handles: Mutex<Option<GroupHandles>>,
    /// The share groups among them, which are visited every second. No group may be locked under this lock.
    share_groups: Mutex<GroupHandles>,
    /// A task is waiting to try again to delete offsets of deleted topics; see `offsets/tombstones.rs`.
    pub tombstones_are_due: AtomicBool,
    /// Groups with only offsets wait for their turn to be stored in the image; see `admission.rs`.
    pub has_deferred_groups: AtomicBool,
    /// No group may be locked under this lock. Bound: the transactions that their coordinators have verified.
    pub transactions: Mutex<OpenTransactions>,
    /// All markers below this offset were applied. `None` while no transaction is open, and no task reads markers.
    pub markers_end: watch::Sender<Option<Offset>>,
    /// The groups that a reader of the log knows; see `offsets/publisher.rs`. Bound: the groups in the log.
    pub published: Mutex<BTreeMap<String, Published>>,
    /// The groups whose record in the log may be out of date.
    pub unpublished: Mutex<BTreeSet<String>>,
    /// The groups that may have lost progress, until the image marks them. No group may be locked under this lock.
    pub unstored_losses: Mutex<BTreeSet<String>>,
    /// The digest of the damaged records that the load has skipped.
    pub skipped_damage: Mutex<Option<u64>>,
}

impl OffsetsPartition {
    pub(crate) fn loading(
        id: TopicPartition,
        epoch: LeaderEpoch,
        log: Arc<dyn OffsetsLog>,
        memory: Arc<GroupMemory>,
    ) -> OffsetsPartition {
        OffsetsPartition {
            id,
            epoch,
            log,
            gone: AtomicBool::new(false),
            totals: PartitionTotals::new(memory),
            share_groups: Mutex::default(),
            revision: AtomicU64::new(0),
            handles: Mutex::new(None),
            tombstones_are_due: AtomicBool::new(false),
            has_deferred_groups: AtomicBool::new(false),
            transactions: Mutex::default(),
            markers_end: watch::Sender::new(None),
            published: Mutex::default(),
            unpublished: Mutex::default(),
            unstored_losses: Mutex::default(),
            skipped_damage: Mutex::default(),
        }
    }

    pub(crate) fn is_gone(&self) -> bool {
        self.gone.load(Ordering::SeqCst)
    }

    /// Stops acknowledging requests. [`OffsetsPartition::end_groups`] then answers the parked ones.
    pub(crate) fn retire(&self) {
        self.gone.store(true, Ordering::SeqCst);
    }

    /// Restores the groups as the last coordinator left them: offsets from the partition, membership from the image.
    pub(crate) fn restore_groups<'a>(
        &self,
        rules: Rules,
        mut offsets: HashMap<String, Offsets>,
        groups: impl Iterator<Item = (&'a String, &'a Arc<Group>)>,
        image: &Arc<Image>,
        now: Millis,
    ) -> Vec<Arc<GroupHandle>> {
        let mut handles = Vec::new();
        let mut add = |name: String, mut machine: Machine, offsets: Offsets| {
            machine.sleep_if_idle();
            let is_share = machine.is_share();
            let handle = Arc::new(GroupHandle::new(name.clone(), machine, offsets, self.totals.clone()));
            if is_share {
                self.note_share_group(&handle);
            }
            handles.push((name, handle.clone()));
            handle
        };
        for (name, stored) in groups {
            self.note_revision(stored.revision);
            let machine = Machine::restore(name, rules, stored, image, now);
            let handle = add(name.clone(), machine, offsets.remove(name).unwrap_or_default());
            let mut state = handle.lock();
            state.revisions = Revisions::at(stored.revision);
            state.unheard_statics = UnheardStatics::of(stored);
        }
        for (name, offsets) in offsets {
            let machine = Machine::of_offsets(&name, rules, &offsets, image, now);
            add(name, machine, offsets);
        }
        let handles = GroupHandles::from_iter(handles);
        let all = handles.values().cloned().collect();
        *self.handles.lock() = Some(handles);
        all
    }

    /// Notes that the image holds this revision of one of the groups.
    pub(crate) fn note_revision(&self, revision: u64) {
        self.revision.fetch_max(revision, Ordering::SeqCst);
    }

    /// Returns a revision that no write in this leader epoch has carried before.
    pub(crate) fn next_revision(&self) -> u64 {
        self.revision.fetch_add(1, Ordering::SeqCst) + 1
    }

    pub(crate) fn group(&self, group: &str) -> Result<Option<Arc<GroupHandle>>, GroupError> {
        self.check()?;
        let handles = self.handles.lock();
        Ok(handles.as_ref().ok_or(GroupError::Loading)?.get(group).cloned())
    }

    /// Returns the claim of a group that has stored no progress yet.
    pub(crate) fn claim_of_new(&self, group: &str) -> Claim {
        let handles = self.handles.lock();
        let others = handles.iter().flat_map(BTreeMap::keys).map(String::as_str).filter(|name| *name != group);
        if has_few_alike(group, others) { Claim::NewName } else { Claim::New }
    }

    pub(crate) fn group_or_new(&self, group: &str, rules: Rules, now: Millis) -> Result<Arc<GroupHandle>, GroupError> {
        self.check()?;
        let mut handles = self.handles.lock();
        let handles = handles.as_mut().ok_or(GroupError::Loading)?;
        if let Some(handle) = handles.get(group) {
            return Ok(handle.clone());
        }
        // Unused groups give way. Until they are removed, they may double the number.
        let used = handles.len().saturating_sub(self.totals.unused_groups().min(rules.limits.groups));
        if refuses(&limits::GROUPS, group, "a place in its offsets partition", used + 1, rules.limits.groups) {
            return Err(GroupError::NotAvailable);
        }
        let handle = Arc::new(GroupHandle::new(
            group.to_string(),
            Machine::new(rules, now),
            Offsets::default(),
            self.totals.clone(),
        ));
        handles.insert(group.to_string(), handle.clone());
        Ok(handle)
    }

    /// Removes an ended group from the map, unless a new group has its name by now.
    pub(crate) fn remove_group(&self, handle: &Arc<GroupHandle>) {
        if let Some(handles) = self.handles.lock().as_mut()
            && handles.get(&handle.group).is_some_and(|current| Arc::ptr_eq(current, handle))
        {
            handles.remove(&handle.group);
            self.share_groups.lock().remove(&handle.group);
            self.unstored_losses.lock().remove(&handle.group);
        }
    }

    /// Returns all groups; `None` while they are being loaded.
    pub(crate) fn groups(&self) -> Option<Vec<Arc<GroupHandle>>> {
        Some(self.handles.lock().as_ref()?.values().cloned().collect())
    }

    pub(crate) fn group_count(&self) -> usize {
        self.handles.lock().as_ref().map_or(0, BTreeMap::len)
    }

    pub(crate) fn note_share_group(&self, handle: &Arc<GroupHandle>) {
        self.share_groups.lock().insert(handle.group.clone(), handle.clone());
    }

    pub(crate) fn share_groups(&self) -> Vec<Arc<GroupHandle>> {
        self.share_groups.lock().values().cloned().collect()
    }

    /// Ends all groups and sends the clients of parked requests to the new coordinator.
    pub(crate) fn end_groups(&self) {
        let handles = self.handles.lock().take().unwrap_or_default();
        self.share_groups.lock().clear();
        for handle in handles.into_values() {
            let mut state = handle.lock();
            // A dormant group is ended when it is woken.
            if state.machine.is_dormant() {
                continue;
            }
            let effects = state.machine.end(GroupError::NotCoordinator);
            state.perform(effects);
        }
    }

    fn check(&self) -> Result<(), GroupError> {
        if self.is_gone() { Err(GroupError::NotCoordinator) } else { Ok(()) }
    }
}
