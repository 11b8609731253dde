//! One configured log folder: whether it works, and how much space it has.

use super::known::Identity;
use crate::disk::folder::LogFolder;
use crate::error::FolderError;
use highwater_platform::disk;
use parking_lot::Mutex;
use std::path::PathBuf;

/// A folder counts as full with less room for records than this, the size of a producer's largest usual batch.
const ROOM_BYTES_MIN: u64 = 1 << 20;
/// The default reserve is a hundredth of the disk, up to this size.
const DEFAULT_RESERVE_BYTES_MAX: u64 = 1 << 30;

pub struct Member {
    /// The configured path, made absolute.
    pub path: PathBuf,
    /// `None` if the folder could not be opened at the start.
    pub(super) opened: Option<(LogFolder, Identity)>,
    space: Mutex<Space>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FolderState {
    Online,
    /// The folder takes no records until space is freed.
    Full,
    /// The folder has failed. Its replicas are not served.
    Offline,
}

/// The space on a folder's disk. All zero for an offline folder.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Space {
    pub total_bytes: u64,
    pub free_bytes: u64,
    /// The part of the free bytes that records may not take.
    pub reserve_bytes: u64,
}

impl Space {
    fn room(self) -> u64 {
        self.free_bytes.saturating_sub(self.reserve_bytes)
    }

    fn is_full(self) -> bool {
        self.total_bytes > 0 && self.room() < ROOM_BYTES_MIN
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FolderStatus {
    pub path: PathBuf,
    pub state: FolderState,
    pub space: Space,
    pub replicas: u64,
    /// Replicas that are moving into this folder.
    pub incoming: u64,
}

impl Member {
    pub(super) fn new(path: PathBuf, opened: Option<(LogFolder, Identity)>) -> Member {
        Member { path, opened, space: Mutex::default() }
    }

    /// Returns the folder, unless it has failed.
    pub fn online(&self) -> Result<&LogFolder, FolderError> {
        let folder = self.opened.as_ref().map(|(folder, _)| folder).filter(|folder| !folder.is_offline());
        folder.ok_or_else(|| FolderError::Offline { path: self.path.clone() })
    }

    /// Measures the bytes that records may still take. `None` if the folder is offline.
    pub(super) fn room(&self) -> Option<u64> {
        let space = self.online().ok()?.free_space();
        Some(space.free().unwrap_or(0).saturating_sub(space.withheld()))
    }

    pub(super) fn status(&self) -> FolderStatus {
        let (state, space) = match *self.space.lock() {
            _ if self.online().is_err() => (FolderState::Offline, Space::default()),
            space if space.is_full() => (FolderState::Full, space),
            space => (FolderState::Online, space),
        };
        FolderStatus { path: self.path.clone(), state, space, replicas: 0, incoming: 0 }
    }

    /// Checks that the folder is still there, sets its reserve, and measures its space. `None` asks for the default
    /// reserve. Waits for the disk.
    ///
    /// Writes to open files go on after their folder was removed or unmounted, so only this check notices that.
    pub fn check(&self, reserve_bytes: Option<u64>) {
        let (Ok(folder), Some((_, identity))) = (self.online(), &self.opened) else { return };
        match Identity::load(&self.path) {
            Ok(found) if found == Some(*identity) => {}
            Ok(_) => return folder.go_offline(&"the folder was removed, emptied or replaced"),
            Err(error) if error.is_transient() => {}
            Err(error) => return folder.go_offline(&error),
        }
        let free_space = folder.free_space();
        let (Ok(total_bytes), Ok(free_bytes)) = (disk::total_space(folder.path()), free_space.free()) else { return };
        free_space.set_reserve(reserve_bytes.unwrap_or((total_bytes / 100).min(DEFAULT_RESERVE_BYTES_MAX)));
        let space = Space { total_bytes, free_bytes, reserve_bytes: free_space.withheld() };
        let before = std::mem::replace(&mut *self.space.lock(), space);
        match (before.is_full(), space.is_full()) {
            (false, true) => logging::warn!(
                folder = %self.path.display(), free_bytes, reserve_bytes = space.reserve_bytes,
                "the log folder is full and refuses records; delete topics, shorten their retention, or move replicas"
            ),
            (true, false) => logging::info!(folder = %self.path.display(), "the log folder takes records again"),
            _ => {}
        }
    }
}
