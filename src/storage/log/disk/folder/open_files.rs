//! A bounded set of open files, shared by all logs of a folder.
//!
//! A [`LazyFile`] names one file and keeps it while it is open. When more files than the bound are open, one that was
//! not used lately is closed (second chance, an approximation of least recently used).
//!
//! Code that still holds the `Arc` of a closed file goes on using it. A log holds the files of its active and its
//! rolled segments like this while their bytes are not durable. A failed write-back is reported only to files that were
//! open when it failed.

use crate::disk::shortage;
use arc_swap::ArcSwapOption;
use highwater_budget::descriptors::DescriptorShares;
use highwater_platform::disk::free_space::FreeSpace;
use highwater_platform::disk::{File, Reach};
use highwater_platform::threads;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};

pub(crate) struct OpenFiles {
    /// The files that may be open. Invariant: a file is in here at most once.
    open: Mutex<VecDeque<Weak<LazyFile>>>,
    open_max: usize,
    /// Number of sealed segments, and of active ones, whose files stay open beyond the bound until they are synced.
    held: Arc<AtomicUsize>,
    written: Arc<AtomicUsize>,
    written_max: usize,
    free_space: Arc<FreeSpace>,
}

impl OpenFiles {
    pub(crate) fn new(open_max: usize, free_space: Arc<FreeSpace>) -> Arc<OpenFiles> {
        // A process with a very high limit has descriptors to spare for all its active segments.
        let DescriptorShares { logs, clients, .. } = DescriptorShares::of_node();
        Arc::new(OpenFiles {
            open: Mutex::new(VecDeque::new()),
            open_max: open_max.max(1),
            held: Arc::default(),
            written: Arc::default(),
            written_max: (open_max / 4).max(HELD_MIN) + clients.saturating_sub(2 * logs) / 8,
            free_space,
        })
    }

    /// Keeps `file` open until the returned value is dropped.
    pub(crate) fn hold(&self, file: Arc<File>) -> HeldFile {
        HeldFile::new(file, &self.held)
    }

    /// As [`OpenFiles::hold`], for an active segment.
    pub(crate) fn hold_active(&self, file: Arc<File>) -> HeldFile {
        HeldFile::new(file, &self.written)
    }

    /// Whether so many active segments are held that even page-cache topics must sync theirs.
    pub(crate) fn holds_too_many_active(&self) -> bool {
        self.written.load(Ordering::Relaxed) > self.written_max
    }

    /// As [`shortage::outlast`], but idle files make room.
    pub(crate) fn outlast<T>(&self, mut step: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        shortage::outlast(|| step().inspect_err(|error| self.make_room_after(error)))
    }

    /// Closes the older half of the files after a shortage, so that the next try succeeds.
    fn make_room_after(&self, error: &io::Error) {
        if shortage::is_shortage(error) {
            let mut open = self.open.lock();
            let count = open.len().div_ceil(2);
            for idle in open.drain(..count).filter_map(|file| file.upgrade()) {
                idle.listed.store(false, Ordering::Relaxed);
                idle.file.store(None);
            }
        }
    }

    /// Whether one more file may be held. The limit is a quarter of the bound, but no fewer than 64.
    pub(crate) fn may_hold(&self) -> bool {
        self.held.load(Ordering::Relaxed) < (self.open_max / 4).max(HELD_MIN)
    }

    fn admit(&self, lazy_file: &Arc<LazyFile>) {
        let mut open = self.open.lock();
        if !lazy_file.listed.swap(true, Ordering::Relaxed) {
            open.push_back(Arc::downgrade(lazy_file));
        }
        // One round may only clear the `used` marks. The second round then finds a file to close.
        let mut chances = 2 * open.len();
        while open.len() > self.open_max && chances > 0 {
            chances -= 1;
            let Some(oldest) = open.pop_front() else { break };
            let Some(candidate) = oldest.upgrade() else { continue };
            if candidate.used.swap(false, Ordering::Relaxed) || Arc::ptr_eq(&candidate, lazy_file) {
                open.push_back(oldest);
            } else {
                candidate.listed.store(false, Ordering::Relaxed);
                candidate.file.store(None);
            }
        }
    }

    #[cfg(test)]
    fn open_count(&self) -> usize {
        self.open.lock().iter().filter(|w| w.upgrade().is_some_and(|s| s.file.load().is_some())).count()
    }
}

const HELD_MIN: usize = 64;

/// A file that stays open even beyond the bound, because it must be synced through this very descriptor.
pub(crate) struct HeldFile {
    file: Arc<File>,
    count: Arc<AtomicUsize>,
}

impl HeldFile {
    fn new(file: Arc<File>, count: &Arc<AtomicUsize>) -> HeldFile {
        count.fetch_add(1, Ordering::Relaxed);
        HeldFile { file, count: count.clone() }
    }

    pub(crate) fn get(&self) -> Arc<File> {
        self.file.clone()
    }
}

impl Drop for HeldFile {
    fn drop(&mut self) {
        self.count.fetch_sub(1, Ordering::Relaxed);
    }
}

/// One file by name, open or not.
pub(crate) struct LazyFile {
    files: Arc<OpenFiles>,
    folder: Arc<Path>,
    name: String,
    file: ArcSwapOption<File>,
    /// The file as it was before its name went to another one.
    kept: OnceLock<Arc<File>>,
    used: AtomicBool,
    listed: AtomicBool,
}

impl LazyFile {
    pub(crate) fn new(files: &Arc<OpenFiles>, folder: &Arc<Path>, name: String) -> Arc<LazyFile> {
        Arc::new(LazyFile {
            files: files.clone(),
            folder: folder.clone(),
            name,
            file: ArcSwapOption::empty(),
            kept: OnceLock::new(),
            used: AtomicBool::new(false),
            listed: AtomicBool::new(false),
        })
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.folder.join(&self.name)
    }

    pub(crate) fn folder(&self) -> &Path {
        &self.folder
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Asks whether the file may grow by `bytes`; see [`FreeSpace::ask`].
    pub(crate) fn ask(&self, bytes: u64) -> io::Result<()> {
        self.files.free_space.ask(bytes)
    }

    /// Returns the open file, or `NotFound` if there is none by this name.
    pub(crate) fn get(self: &Arc<Self>) -> io::Result<Arc<File>> {
        self.get_or(|path| threads::blocking(|| File::open(path)))
    }

    /// As [`get`](LazyFile::get). Within [`Reach::PageCache`] it opens the file only if that needs no disk.
    pub(crate) fn get_within(self: &Arc<Self>, reach: Reach) -> io::Result<Arc<File>> {
        match reach {
            Reach::Disk => self.get(),
            Reach::PageCache => self.get_or(File::open_cached),
        }
    }

    /// Returns the open file, created empty if it is not there.
    pub(crate) fn get_or_create(self: &Arc<Self>) -> io::Result<Arc<File>> {
        self.get_or(|path| threads::blocking(|| File::open_or_create(path)))
    }

    /// Keeps the file open until this value is dropped, beyond the bound. Then its name may go to another file, or to
    /// none, while readers go on with this one.
    pub(crate) fn keep_open(self: &Arc<Self>) -> io::Result<()> {
        let file = self.get()?;
        self.kept.get_or_init(|| file);
        Ok(())
    }

    /// Opens the file once more, for [`File::read_without_caching_at`].
    pub(crate) fn open_again(&self) -> io::Result<Arc<File>> {
        let opened = File::open_without_readahead(&self.path());
        // Look only now: a file that was not kept at this moment had its name still.
        match self.kept.get() {
            Some(kept) => Ok(kept.clone()),
            None => opened.map(Arc::new),
        }
    }

    fn get_or(self: &Arc<Self>, open: impl FnOnce(&Path) -> io::Result<File>) -> io::Result<Arc<File>> {
        if let Some(file) = self.kept.get() {
            return Ok(file.clone());
        }
        if let Some(file) = self.file.load_full() {
            self.used.store(true, Ordering::Relaxed);
            return Ok(file);
        }
        // Two threads may open the file at once. One of the two descriptors then lives only as long as its first use.
        let opened = open(&self.path());
        // The name may have gone to another file meanwhile.
        if let Some(file) = self.kept.get() {
            return Ok(file.clone());
        }
        let file = Arc::new(opened.inspect_err(|error| self.files.make_room_after(error))?);
        self.used.store(true, Ordering::Relaxed);
        self.file.store(Some(file.clone()));
        self.files.admit(self);
        Ok(file)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_platform::disk;

    #[test]
    fn the_bound_holds_and_used_files_stay() {
        let temporary = tempfile::tempdir().unwrap();
        let folder: Arc<Path> = temporary.path().into();
        let files = OpenFiles::new(4, FreeSpace::of(&folder));
        let lazy_files: Vec<_> = (0..20).map(|i| LazyFile::new(&files, &folder, format!("{i}"))).collect();
        for lazy_file in &lazy_files {
            lazy_file.get_or_create().unwrap().write_at(lazy_file.name().as_bytes(), 0).unwrap();
            lazy_files[0].get().unwrap();
            assert!(files.open_count() <= 4);
        }
        assert!(lazy_files[0].file.load().is_some(), "the one in use stays open");
        for lazy_file in &lazy_files {
            assert_eq!(lazy_file.get().unwrap().read_vec_at(10, 0).unwrap(), lazy_file.name().as_bytes());
            assert!(files.open_count() <= 4);
        }
        drop(lazy_files);
        assert_eq!(files.open_count(), 0);
        assert_eq!(disk::list(temporary.path()).unwrap().len(), 20);
    }

    #[test]
    fn a_kept_file_stays_the_same_when_its_name_goes_to_another() {
        let temporary = tempfile::tempdir().unwrap();
        let folder: Arc<Path> = temporary.path().into();
        let files = OpenFiles::new(1, FreeSpace::of(&folder));
        let lazy_file = |name: &str| LazyFile::new(&files, &folder, name.into());
        let [old, new] = ["old", "new"].map(|name| {
            let file = lazy_file(name);
            file.get_or_create().unwrap().write_at(name.as_bytes(), 0).unwrap();
            file
        });
        old.keep_open().unwrap();
        disk::rename(&new.path(), &old.path()).unwrap();
        lazy_file("other").get_or_create().unwrap();
        let read = |file: Arc<File>| file.read_vec_at(10, 0).unwrap();
        assert_eq!(read(old.get().unwrap()), b"old");
        assert_eq!(read(old.get_within(Reach::PageCache).unwrap()), b"old");
        assert_eq!(read(old.open_again().unwrap()), b"old");
        assert_eq!(read(lazy_file("old").get().unwrap()), b"new");
        disk::remove_file(&old.path()).unwrap();
        assert_eq!(read(old.open_again().unwrap()), b"old");
    }
}
