//! Tells which replicas were lost with a folder (replication.md, rules 11 and 19).
//!
//! An empty log is made for a lost replica only after the controller has stopped relying on that replica.

use super::FolderSet;
use crate::error::FolderError;
use highwater_ids::*;

impl FolderSet {
    /// Whether every folder has failed. The node ends then.
    pub fn is_offline(&self) -> bool {
        self.online().next().is_none()
    }

    /// Whether the replica lies in a folder that has failed.
    pub fn is_replica_offline(&self, id: TopicPartition) -> bool {
        self.number_of(id).is_some_and(|number| self.members[number].online().is_err())
    }

    /// Notes the failed folders in the data folder, because their own disks may take no marker any more.
    pub fn note_failures(&self) -> Result<(), FolderError> {
        self.known.lock().change(|list| {
            for (known, member) in list.folders.iter_mut().zip(self.members.iter()) {
                known.folder_id = known.folder_id.filter(|_| member.online().is_ok());
            }
        })
    }

    /// Whether this start found a loss that spared no replica. The registration says so.
    pub fn has_lost_all(&self) -> bool {
        let has_unreported_loss = self.has_unreported_loss();
        let places = self.places.lock();
        self.numbered()
            .all(|(number, folder)| folder.may_have_lost_writes() || (has_unreported_loss && places.count(number) == 0))
    }

    /// Returns those of the node's replicas that may lack acknowledged records. Called once, before any log is opened.
    ///
    /// While a folder is offline, a replica that was not found counts as lying there. It is not copied again, because
    /// the replicas of a whole disk could fill the other disks.
    pub fn find_lost(&self, assigned: impl Iterator<Item = TopicPartition>) -> Vec<TopicPartition> {
        let has_unreported_loss = self.has_unreported_loss();
        let offline = self.members.iter().position(|member| member.opened.is_none());
        let mut places = self.places.lock();
        let is_lost = |id: &TopicPartition| match places.folders.get(id) {
            Some(number) => self.members[*number].online().map_or(true, |folder| folder.may_have_lost_writes()),
            None => {
                if let Some(number) = offline.filter(|_| has_unreported_loss) {
                    places.insert(*id, number);
                }
                has_unreported_loss
            }
        };
        assigned.filter(is_lost).collect()
    }

    /// Notes that the controller relies on none of the replicas that [`find_lost`](Self::find_lost) returned.
    pub fn note_loss_reported(&self) -> Result<(), FolderError> {
        self.known.lock().change(|list| list.has_unreported_loss = false)
    }

    /// Trusts the folders again whose logs are all recovered. Returns false if one has other logs; see
    /// [`LogFolder::forget_loss`](crate::disk::folder::LogFolder::forget_loss).
    pub fn forget_loss(&self) -> bool {
        let mut is_forgotten = !self.is_offline();
        for folder in self.online().filter(|folder| folder.may_have_lost_writes()) {
            match folder.forget_loss() {
                Err(error) if !error.is_transient() => folder.go_offline(&error),
                outcome => is_forgotten &= outcome.unwrap_or(false),
            }
        }
        is_forgotten
    }

    fn has_unreported_loss(&self) -> bool {
        self.known.lock().list.as_ref().is_none_or(|list| list.has_unreported_loss)
    }
}
