//! Requests to move replicas between the folders of this node (KIP-113).

use super::copy::LogCopy;
use super::{FolderSet, Move};
use crate::disk::folder::PARTITIONS;
use crate::error::MoveError;
use highwater_ids::*;
use std::collections::BTreeMap;
use std::path::Path;

impl FolderSet {
    /// Asks that a replica of `bytes` lie in the folder `path`. Naming its present folder cancels a move. Waits for the
    /// disk.
    pub fn request_move(&self, id: TopicPartition, path: &Path, bytes: u64) -> Result<(), MoveError> {
        let target = self.members.iter().position(|member| member.path == path || member.path.join(PARTITIONS) == path);
        let target = target.ok_or_else(|| MoveError::UnknownFolder(path.to_path_buf()))?;
        self.members[target].online()?;
        let room = self.members[target].room().unwrap_or(0);
        let mut places = self.places.lock();
        let source = places.folders.get(&id).copied();
        source.map(|number| self.members[number].online()).transpose()?;
        if source == Some(target) {
            places.moves.remove(&id);
        } else if places.moves.get(&id).is_none_or(|wish| wish.target != target) {
            if bytes > room {
                return Err(MoveError::NoRoom { path: path.to_path_buf(), bytes, room });
            }
            places.moves.insert(id, Move { target, ..Move::default() });
        }
        Ok(())
    }

    /// The requested moves, also those of replicas that are not on this node yet.
    pub fn moves(&self) -> BTreeMap<TopicPartition, Move> {
        self.places.lock().moves.clone()
    }

    pub fn is_moving_to(&self, id: TopicPartition, target: usize) -> bool {
        self.places.lock().moves.get(&id).is_some_and(|wish| wish.target == target)
    }

    /// Forgets a move, unless a request has given it another target meanwhile.
    pub fn end_move(&self, id: TopicPartition, target: usize) {
        let mut places = self.places.lock();
        if places.moves.get(&id).is_some_and(|wish| wish.target == target) {
            places.moves.remove(&id);
        }
    }

    /// Makes an empty copy of a replica in the target folder.
    pub fn begin_copy(&self, id: TopicPartition, topic: &str, target: usize) -> Result<LogCopy, MoveError> {
        let source = self.number_of(id).filter(|source| *source != target).ok_or(MoveError::Cancelled)?;
        let (from, to) = (self.members[source].online()?, self.members[target].online()?);
        LogCopy::begin(id, topic, from.clone(), to.clone(), target)
    }

    pub fn note_progress(&self, copy: &LogCopy) {
        if let Some(wish) = self.places.lock().moves.get_mut(&copy.id).filter(|wish| wish.target == copy.target) {
            (wish.copied_bytes, wish.copied_end) = copy.progress();
        }
    }
}
