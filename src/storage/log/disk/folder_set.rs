//! All log folders of a node, usually one on each disk. The set knows which folder holds which replica.
//!
//! ```text
//! start       opening: compare the folders with `known`, the list in the data folder ─→ which replicas are lost?
//! new log     place: the folder with the most free space for each of its replicas
//! disk error  the folder goes offline ─→ `known` notes that ─→ its replicas are not served until the next start
//! move        moves: the request ─→ copy: rounds without the log's lock ─→ switch: the rest, under the lock
//! ```

use self::known::KnownFolders;
use self::member::{FolderStatus, Member};
use super::folder::strays::StrayTotals;
use super::folder::{LogFolder, PartitionFolder, StrayFolder};
use crate::config::LogConfig;
use crate::error::FolderError;
use crate::partition::log::PartitionLog;
use highwater_ids::*;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub mod copy;
mod failures;
pub mod known;
pub mod member;
pub(crate) mod moves;
pub mod opening;
mod switch;
#[cfg(test)]
mod tests;

/// The log folders of a node. Cheap to clone. A folder's number is its place in the node's configuration.
#[derive(Clone)]
pub struct FolderSet {
    members: Arc<[Member]>,
    places: Arc<Mutex<Places>>,
    known: Arc<Mutex<KnownFolders>>,
}

/// The folder of each replica. Bound: the partitions of the cluster.
#[derive(Default)]
struct Places {
    folders: BTreeMap<TopicPartition, usize>,
    /// The number of replicas in each folder.
    counts: BTreeMap<usize, u64>,
    /// Requested moves. If the replica is not on this node yet, its log will be made in the target.
    moves: BTreeMap<TopicPartition, Move>,
    /// Replicas of deleted topics whose folders could not be removed yet.
    undeleted: BTreeSet<TopicPartition>,
}

/// A requested move of a replica to another folder, and its progress.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Move {
    /// The number of the folder.
    pub target: usize,
    pub copied_bytes: u64,
    /// The records below this offset are copied.
    pub copied_end: Offset,
}

impl Places {
    fn insert(&mut self, id: TopicPartition, number: usize) {
        self.remove(id);
        self.folders.insert(id, number);
        *self.counts.entry(number).or_default() += 1;
    }

    fn remove(&mut self, id: TopicPartition) {
        if let Some(number) = self.folders.remove(&id) {
            self.counts.entry(number).and_modify(|count| *count -= 1);
        }
    }

    fn count(&self, number: usize) -> u64 {
        self.counts.get(&number).copied().unwrap_or(0)
    }
}

impl FolderSet {
    /// Opens one partition's log, or creates it. See [`LogFolder::log`].
    pub fn log(&self, id: TopicPartition, topic: &str, config: LogConfig) -> Result<PartitionLog, FolderError> {
        self.open_in_place(id, |folder| folder.log(id, topic, config.clone()))
    }

    /// Calls `open` with the folder of a replica. If a new log cannot be made there, the folder goes offline and the
    /// next one is tried.
    fn open_in_place<T>(
        &self,
        id: TopicPartition,
        open: impl Fn(&LogFolder) -> Result<T, FolderError>,
    ) -> Result<T, FolderError> {
        loop {
            let folder = self.place(id)?;
            match open(folder) {
                Err(error) if !folder.holds(id) => {
                    self.places.lock().remove(id);
                    if error.is_transient() || self.online().count() < 2 {
                        return Err(error);
                    }
                    folder.go_offline(&error);
                }
                outcome => return outcome,
            }
        }
    }

    /// Returns the folder of a replica, and chooses one for a new replica.
    fn place(&self, id: TopicPartition) -> Result<&LogFolder, FolderError> {
        let number = self.number_of(id).unwrap_or_else(|| self.choose(id));
        self.members[number].online()
    }

    /// Chooses the requested folder, or else the one with the most free space for each replica. Free space alone would
    /// put all partitions of a new topic on one disk, because they are still empty.
    fn choose(&self, id: TopicPartition) -> usize {
        let room: Vec<Option<u64>> = match &*self.members {
            [_] => vec![Some(0)],
            members => members.iter().map(Member::room).collect(),
        };
        let mut places = self.places.lock();
        let requested = places.moves.remove(&id).map(|wish| wish.target).filter(|target| room[*target].is_some());
        let share = |number: &usize| room[*number].map(|bytes| bytes / (places.count(*number) + 1));
        let number = requested.or_else(|| (0..room.len()).rev().max_by_key(share)).unwrap_or(0);
        places.insert(id, number);
        number
    }

    /// Returns the number of the folder that holds a replica.
    pub fn number_of(&self, id: TopicPartition) -> Option<usize> {
        self.places.lock().folders.get(&id).copied()
    }

    /// All configured folders, by their numbers.
    pub fn members(&self) -> &[Member] {
        &self.members
    }

    /// The folders that have not failed.
    pub fn online(&self) -> impl Iterator<Item = &LogFolder> {
        self.numbered().map(|(_, folder)| folder)
    }

    fn numbered(&self) -> impl Iterator<Item = (usize, &LogFolder)> {
        self.members.iter().enumerate().filter_map(|(number, member)| Some((number, member.online().ok()?)))
    }

    /// Returns the state of each folder, with its space as last measured. Never waits for a disk.
    pub fn statuses(&self) -> Vec<FolderStatus> {
        let places = self.places.lock();
        let mut statuses: Vec<FolderStatus> = self.members.iter().map(Member::status).collect();
        for (number, status) in statuses.iter_mut().enumerate() {
            status.replicas = places.count(number);
        }
        for (id, wish) in &places.moves {
            statuses[wish.target].incoming += u64::from(places.folders.contains_key(id));
        }
        statuses
    }

    /// The partition folders on the disks that work.
    pub fn found(&self) -> Result<Vec<PartitionFolder>, FolderError> {
        Ok(self.online().map(LogFolder::found).collect::<Result<Vec<_>, _>>()?.concat())
    }

    /// Deletes replicas; see [`LogFolder::delete_all`]. A replica in an offline folder becomes a stray if that folder
    /// comes back.
    pub fn delete_all(&self, ids: &[TopicPartition]) -> Result<(), FolderError> {
        let outcomes: Vec<_> = self.online().map(|folder| folder.delete_all(ids)).collect();
        ids.iter().for_each(|id| self.forget_if_gone(*id));
        outcomes.into_iter().collect()
    }

    /// Zeroes the stored high watermarks of replicas that are about to be deleted or set aside. Call it while their
    /// logs are closed.
    pub fn reset_high_watermarks(&self, ids: &[TopicPartition]) {
        // An error takes the directory offline, and is logged there.
        self.online().for_each(|folder| drop(folder.reset_high_watermarks(ids)));
    }

    /// Leaves replicas to [`FolderSet::retry_deletions`]. Their topics must be deleted, so that they never come back.
    pub fn delete_later(&self, ids: impl IntoIterator<Item = TopicPartition>) {
        self.places.lock().undeleted.extend(ids);
    }

    /// Deletes the replicas whose deletion has failed before.
    pub fn retry_deletions(&self) -> Result<(), FolderError> {
        let ids = Vec::from_iter(std::mem::take(&mut self.places.lock().undeleted));
        self.delete_all(&ids).inspect_err(|_| self.delete_later(ids.iter().copied()))
    }

    /// See [`LogFolder::keep_as_stray`].
    pub fn keep_as_stray(&self, id: TopicPartition, now_ms: i64) -> Result<Option<StrayFolder>, FolderError> {
        let Some(number) = self.number_of(id) else { return Ok(None) };
        let outcome = self.members[number].online()?.keep_as_stray(id, now_ms);
        self.forget_if_gone(id);
        outcome
    }

    fn forget_if_gone(&self, id: TopicPartition) {
        if !self.online().any(|folder| folder.holds(id)) {
            let mut places = self.places.lock();
            places.remove(id);
            places.moves.remove(&id);
        }
    }

    /// See [`LogFolder::remove_old_strays`].
    pub fn remove_old_strays(&self, now_ms: i64, grace_ms: i64) -> Vec<StrayFolder> {
        self.online().flat_map(|folder| folder.remove_old_strays(now_ms, grace_ms)).collect()
    }

    pub fn stray_totals(&self) -> StrayTotals {
        self.online().map(LogFolder::stray_totals).fold(StrayTotals::default(), |sum, one| StrayTotals {
            folders: sum.folders + one.folders,
            bytes: sum.bytes + one.bytes,
        })
    }

    /// Loads the high watermarks of the last run. The mark in a replica's own folder comes first. Right after a move,
    /// only its former folders have one, and the lowest counts.
    pub fn load_high_watermarks(&self) -> Result<BTreeMap<TopicPartition, Offset>, FolderError> {
        let (mut own, mut marks) = (BTreeMap::new(), BTreeMap::new());
        for (number, folder) in self.numbered() {
            let loaded = match folder.load_high_watermarks() {
                Err(error) if self.members.len() > 1 => {
                    logging::warn!(%error, "the high watermarks of one log folder could not be read; check its disk");
                    continue;
                }
                loaded => loaded?,
            };
            for (id, mark) in loaded {
                if self.number_of(id) == Some(number) {
                    own.insert(id, mark);
                } else if !folder.may_have_lost_writes() {
                    marks.entry(id).and_modify(|known| *known = mark.min(*known)).or_insert(mark);
                }
            }
        }
        marks.append(&mut own);
        Ok(marks)
    }

    /// Stores each high watermark in the folder of its replica, or in the first one if the replica has no folder. A log
    /// that is cut while `collect` runs gets no mark above the cut. Two calls must not overlap.
    pub fn store_high_watermarks(
        &self,
        collect: impl FnOnce() -> BTreeMap<TopicPartition, Offset>,
    ) -> Result<(), FolderError> {
        self.numbered().for_each(|(_, folder)| folder.begin_collecting_high_watermarks());
        let marks = &collect();
        if let [only] = &*self.members {
            return only.online()?.store_high_watermarks(marks);
        }
        let mut shares = vec![BTreeMap::new(); self.members.len()];
        for (id, mark) in marks {
            shares[self.number_of(*id).unwrap_or(0)].insert(*id, *mark);
        }
        let mut outcome = Ok(());
        for (number, folder) in self.numbered() {
            match folder.store_high_watermarks(&shares[number]) {
                Err(error) if !error.is_transient() => folder.go_offline(&error),
                stored => outcome = outcome.and(stored),
            }
        }
        outcome
    }
}
