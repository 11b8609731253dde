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
use crate::disk::folder::LogFolder;
use crate::error::{FolderError, MoveError};
use crate::partition::log::PartitionLog;
use highwater_ids::*;
use highwater_platform::disk::{self, File};

impl FolderSet {
    /// Replaces `log` by its copy. The caller holds the log's lock, and no flush is under way.
    ///
    /// After an error `log` goes on in its old folder, unless that disk has failed.
    pub fn switch(&self, log: &mut PartitionLog, copy: &mut LogCopy, high_watermark: Offset) -> Result<(), MoveError> {
        if log.is_offline() || !self.is_moving_to(copy.id, copy.target) {
            return Err(MoveError::Cancelled);
        }
        copy.to.admit_high_watermark(copy.id, high_watermark)?;
        let (from, to) = (HeldFolder::open(&copy.from)?, HeldFolder::open(&copy.to)?);
        // A disk without any free space cannot close the log cleanly. The copy is recovered then.
        let clean = log.leave_folder();
        let moved = open_copy(log, copy, clean).and_then(|new| {
            new.show_to_readers();
            match from.delete(copy.id) {
                Err(error) if error.is_transient() && copy.from.holds(copy.id) => return Err(error.into()),
                Err(error) => self.distrust(&copy.from, &error, &copy.to),
                Ok(()) => {}
            }
            Ok(new)
        });
        match moved {
            Ok(new) => {
                log.hand_over_to(new);
                self.places.lock().insert(copy.id, copy.target);
                self.end_move(copy.id, copy.target);
                Ok(())
            }
            Err(error) => {
                // The way back opens no file and needs no space, because either may be the reason for the error.
                log.return_to_folder(copy.from.mark_open(copy.id));
                log.show_to_readers();
                if let Err(error) = to.delete(copy.id) {
                    self.distrust(&copy.to, &error, &copy.from);
                }
                Err(error)
            }
        }
    }

    /// Makes sure that no start trusts the folder `failed`, which holds a second copy of a replica. If that is
    /// impossible, `kept` takes no more records.
    fn distrust(&self, failed: &LogFolder, error: &FolderError, kept: &LogFolder) {
        failed.go_offline(error);
        if let Err(error) = self.note_failures() {
            kept.go_offline(&error);
        }
    }
}

/// A folder whose names can be synced even if the process cannot open another file.
struct HeldFolder {
    folder: LogFolder,
    names: File,
}

impl HeldFolder {
    fn open(folder: &LogFolder) -> Result<HeldFolder, FolderError> {
        let failed = |source| FolderError::Io { path: folder.path().to_path_buf(), source };
        Ok(HeldFolder { folder: folder.clone(), names: File::open_to_read(folder.path()).map_err(failed)? })
    }

    fn delete(&self, id: TopicPartition) -> Result<(), FolderError> {
        let path = self.folder.path().to_path_buf();
        if self.folder.is_offline() && self.folder.holds(id) {
            return Err(FolderError::Offline { path });
        }
        match self.folder.delete(id) {
            Err(FolderError::Io { source, .. }) if disk::is_open_failure(&source) && !self.folder.holds(id) => {
                self.names.sync_all().map_err(|source| FolderError::Io { path, source })
            }
            other => other,
        }
    }
}

/// Completes the copy of the closed `log`, and opens it under its real name.
fn open_copy(log: &PartitionLog, copy: &mut LogCopy, clean: bool) -> Result<PartitionLog, MoveError> {
    copy.finish(&log.layout())?;
    log.copy_tail_into(&copy.path).map_err(|source| FolderError::Io { path: copy.path.clone(), source })?;
    copy.to.adopt_copy(copy.id, &copy.topic)?;
    let mut new = copy.to.open_log(copy.id, &copy.topic, log.config().clone(), clean)?;
    if new.log_end() != log.log_end() {
        let reason = format!("the copy ends at offset {} instead of {}", new.log_end(), log.log_end());
        return Err(FolderError::Damaged { path: new.folder().to_path_buf(), reason }.into());
    }
    new.continue_from(log);
    Ok(new)
}
