//! The files below a log's first segment, which the remover takes away without the log's lock.
//!
//! The oldest go first, so a crash leaves a log without a gap. The stored log start hides the rest, and the next
//! opening discards it again.

use crate::disk::folder::remover::{self, Remover};
use crate::segment::file_name;
use highwater_ids::Offset;
use highwater_platform::disk;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A segment's own file goes last, because an opening finds the others by it.
const EXTENSIONS: [&str; 5] = ["snapshot", "txnindex", "index", "timeindex", "log"];

/// Invariant: the log makes no file below its first segment while any is listed here.
pub(super) struct DiscardedFiles {
    folder: Arc<Path>,
    /// The offsets in the files' names. Locked while the files of one offset are renamed.
    offsets: Arc<Mutex<BTreeSet<Offset>>>,
}

impl DiscardedFiles {
    pub(super) fn new(folder: Arc<Path>) -> DiscardedFiles {
        DiscardedFiles { folder, offsets: Arc::default() }
    }

    pub(super) fn count(&self) -> usize {
        self.offsets.lock().len()
    }

    pub(super) fn add(&self, offsets: impl Iterator<Item = Offset>, remover: &Remover) {
        self.offsets.lock().extend(offsets);
        let (folder, offsets) = (self.folder.clone(), self.offsets.clone());
        remover.run(move || {
            if let Err(error) = take_away(&folder, &offsets, |aside| remover::remove(&aside)) {
                logging::warn!(
                    folder = %folder.display(), %error,
                    "cannot remove a deleted segment; it will be tried again with the next one; check the disk"
                );
            }
        });
    }

    /// Frees the names of all files now.
    pub(super) fn finish(&self, remover: &Remover) -> io::Result<()> {
        take_away(&self.folder, &self.offsets, |aside| remover.remove(aside))
    }
}

/// The remaining files stay, because their directory may soon belong to another log.
impl Drop for DiscardedFiles {
    fn drop(&mut self) {
        self.offsets.lock().clear();
    }
}

/// Renames the files, and passes their new names to `remove` without the lock.
fn take_away(folder: &Path, offsets: &Mutex<BTreeSet<Offset>>, remove: impl Fn(PathBuf)) -> io::Result<()> {
    loop {
        let mut offsets = offsets.lock();
        let Some(&oldest) = offsets.first() else { return Ok(()) };
        let rename = |extension: &&str| {
            let path = folder.join(file_name(oldest, extension));
            match remover::rename_aside(&path) {
                // A full disk may have no room for the longer name.
                Err(error) if disk::is_full(&error) => disk::remove_file(&path).map(|()| None),
                renamed => renamed,
            }
        };
        let renamed: Vec<_> = EXTENSIONS.iter().map(rename).collect::<io::Result<_>>()?;
        offsets.pop_first();
        MutexGuard::unlock_fair(offsets);
        renamed.into_iter().flatten().for_each(&remove);
    }
}
