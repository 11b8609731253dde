//! The end of a move: the copy takes the place of the log.
//!
//! ```text
//! close the log ─→ copy the rest ─→ give the copy its real name ─→ open it ─→ delete the original
//! a crash leaves:   the original    │        two equal copies                │  the new log
//! ```
//!
//! No record is appended while a start could trust both copies.

use super::FolderSet;
use super::copy::LogCopy;
use crate::ids::*;
use crate::log::error::{FolderError, MoveError};
use crate::log::folder::LogFolder;
use crate::log::partition_log::PartitionLog;
use std::mem::swap;

impl FolderSet {
    /// Replaces `log` by its copy. The caller holds the log's lock, and no flush is under way.
    ///
    /// After an error, `log` is open in its old folder again, or that folder is offline.
    pub fn switch(&self, log: &mut PartitionLog, copy: &mut LogCopy) -> Result<(), MoveError> {
        if log.is_offline() || !self.is_moving_to(copy.id, copy.target) {
            return Err(MoveError::Cancelled);
        }
        // A disk without any free space cannot close the log cleanly. The copy is recovered then.
        let clean = log.close().is_ok();
        log._open_guard = None;
        let moved = copy.finish(&log.layout()).and_then(|()| {
            copy.to.adopt_copy(copy.id, &copy.topic)?;
            Ok(reopen(log, &copy.to, copy, clean)?)
        });
        if moved.is_ok() {
            self.places.lock().insert(copy.id, copy.target);
            self.end_move(copy.id, copy.target);
            self.delete_other_copy(copy.id, &copy.from, &copy.to);
        } else {
            self.delete_other_copy(copy.id, &copy.to, &copy.from);
            if let Err(error) = reopen(log, &copy.from, copy, clean) {
                copy.from.go_offline(&error);
            }
        }
        moved
    }

    /// Makes sure that no start trusts a copy of the replica in `other`. If that fails, `kept` takes no more records.
    fn delete_other_copy(&self, id: TopicPartition, other: &LogFolder, kept: &LogFolder) {
        if !other.holds(id) {
            return;
        }
        if !other.is_offline() {
            let Err(error) = other.delete(id) else { return };
            other.go_offline(&error);
        }
        if let Err(error) = self.note_failures() {
            kept.go_offline(&error);
        }
    }
}

/// Replaces the closed `log` by the one in `folder`, and hands over the state that no file holds.
fn reopen(log: &mut PartitionLog, folder: &LogFolder, copy: &LogCopy, clean: bool) -> Result<(), FolderError> {
    if folder.is_offline() {
        return Err(FolderError::Offline { path: folder.path().to_path_buf() });
    }
    let mut new = folder.open_log(copy.id, &copy.topic, log.config.clone(), clean)?;
    if new.log_end != log.log_end {
        let reason = format!("the log ends at offset {} instead of {}", new.log_end, log.log_end);
        return Err(FolderError::Damaged { path: new.folder.to_path_buf(), reason });
    }
    new.log_start = new.log_start.max(log.log_start);
    new.folder_name_unsynced |= log.folder_name_unsynced;
    new.may_use_reserve = log.may_use_reserve;
    new.writer.first_ms = log.writer.first_ms;
    swap(&mut new.epochs, &mut log.epochs);
    swap(&mut new.producers, &mut log.producers);
    swap(&mut new.damage, &mut log.damage);
    // Readers keep their handles, and go on in the new files.
    new.published = log.published.clone();
    new.publish_view();
    new.published.restart_reads();
    *log = new;
    Ok(())
}
