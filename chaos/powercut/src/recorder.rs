//! Records a live process. Before an operation changes a file or a name below the root, the old state goes to the
//! journal.
//!
//! ```text
//! write, truncate ─→ pre-image ─→ data-<file>    ─→ the call      fsync, fdatasync of the file  drop its entries
//! create, rename  ─→ old names ─→ names-<folder> ─→ the call      fsync of the folder           drops its entries
//! unlink          ─→ a link in the graveyard, kept while an entry names the file
//! ```
//!
//! A sync makes durable only the changes that were in the journal when it began. Each method takes the real call as a
//! closure and returns its result; errno is that of the call.

mod data;
mod faults;
mod file_system;
mod names;
mod place;

use crate::entry;
use crate::layout::Layout;
use crate::sys::{self, Fd, Key};
use data::FileJournal;
use faults::Faults;
use names::Folders;
use std::collections::BTreeMap;
use std::io;
use std::os::fd::RawFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

pub use data::Span;
pub(crate) use data::head;

/// Beyond this many known files, those that are not below the root are forgotten.
const OUTSIDE_FILES_MAX: usize = 4096;
/// How often the journal's lock is tried. A process that was killed a moment ago may still hold it.
const LOCK_TRIES: u32 = 200;
const LOCK_PAUSE: Duration = Duration::from_millis(20);

/// One process's recorder for one root. Invariant: an entry is in the journal before the call that it undoes is made,
/// and the call is made under the lock under which the entry was written.
pub struct Recorder {
    layout: Layout,
    root: Vec<u8>,
    device: u64,
    graveyard_path: Vec<u8>,
    graveyard: Fd,
    /// Journals of the known files; `None` for a file that is not below the root.
    files: Mutex<BTreeMap<Key, Option<Arc<Mutex<FileJournal>>>>>,
    folders: Mutex<Folders>,
    faults: Faults,
    forget_syncs: bool,
    /// Operations that are left until the process is killed.
    left: AtomicU64,
    _lock: Fd,
}

impl Recorder {
    /// Opens a journal. An existing one is continued: changes that an earlier process did not sync are still not
    /// synced. Creates the root if it is missing; the folder above it must exist. With `forget_syncs` a sync makes
    /// nothing durable, so a rewind leads back to the very beginning, which proves that the journal is complete.
    pub fn open(journal: &Path, root: &Path, forget_syncs: bool) -> io::Result<Recorder> {
        sys::mkdir(root)?;
        sys::mkdir(journal)?;
        let lock = locked(&journal.join("lock"))?;
        let folder = sys::open(root, sys::O_RDONLY | sys::O_DIRECTORY)?;
        let root = sys::path_of(folder.0)?;
        let device = sys::stat(folder.0)?.key.0;
        let layout = Layout::make(journal, Path::new(std::ffi::OsStr::from_bytes(&root)), device)?;
        let graveyard = sys::open(&layout.graveyard, sys::O_RDONLY | sys::O_DIRECTORY)?;
        let recorder = Recorder {
            graveyard_path: sys::path_of(graveyard.0)?,
            faults: Faults::open(&layout.control())?,
            root,
            device,
            graveyard,
            layout,
            files: Mutex::default(),
            folders: Mutex::default(),
            forget_syncs,
            left: AtomicU64::new(u64::MAX),
            _lock: lock,
        };
        recorder.resume()?;
        Ok(recorder)
    }

    /// Returns the file that stands for the machine's boot id, which a power cut changes.
    pub fn boot_id(&self) -> PathBuf {
        self.layout.boot_id()
    }

    /// Kills the process with SIGKILL during its `operations`th write, sync or change of a name. The old state is
    /// then in the journal, and the call is not made.
    pub fn end_at(&self, operations: u64) {
        self.left.store(operations, Ordering::Relaxed);
    }

    fn count(&self) {
        if self.left.fetch_sub(1, Ordering::Relaxed) == 1 {
            let own = crate::call!(SYS_getpid);
            crate::call!(SYS_kill, own, libc::SIGKILL);
            loop {
                std::thread::park();
            }
        }
    }

    fn resume(&self) -> io::Result<()> {
        for key in self.layout.files("data")? {
            let journal = FileJournal::resume(self.layout.file("data", key))?;
            lock_mutex(&self.files).insert(key, Some(Arc::new(Mutex::new(journal))));
        }
        let mut folders = lock_mutex(&self.folders);
        for key in self.layout.files("names")? {
            let path = self.layout.file("names", key);
            let bytes = sys::read_file(&path)?;
            let (entries, whole) = entry::all(&bytes, entry::Names::decode);
            sys::replace_file(&path, &bytes[..whole])?;
            folders.resume(key, entries);
        }
        // Remove links whose operation did not happen, or whose entry is gone.
        for name in sys::names_in(self.graveyard.0)? {
            let key = name.to_str().ok().and_then(|name| entry::parse_name("node", name));
            if key.is_none_or(|key| !folders.refers_to(key)) {
                let _ = sys::unlink_at(self.graveyard.0, &name).or_else(|_| sys::rmdir_at(self.graveyard.0, &name));
            }
        }
        Ok(())
    }

    fn is_inside(&self, path: &[u8]) -> bool {
        below(path, &self.root) && !below(path, &self.graveyard_path)
    }

    /// Returns the journal of an open file, if the file is below the root.
    fn file(&self, fd: RawFd, key: Key) -> Option<Arc<Mutex<FileJournal>>> {
        let mut files = lock_mutex(&self.files);
        if let Some(known) = files.get(&key) {
            return known.clone();
        }
        if files.len() > OUTSIDE_FILES_MAX {
            files.retain(|_, file| file.is_some());
        }
        let inside = sys::path_of(fd).is_ok_and(|path| self.is_inside(&path));
        let file = inside.then(|| Arc::new(Mutex::new(FileJournal::new(self.layout.file("data", key)))));
        files.insert(key, file.clone());
        file
    }

    /// Begins the journal of a file that was just made, or that came in from outside. An older journal with the same
    /// inode number belongs to another file.
    fn begin_file(&self, key: Key) {
        let path = self.layout.file("data", key);
        or_exit(sys::remove_file(&path), "an old journal file cannot be removed");
        lock_mutex(&self.files).insert(key, Some(Arc::new(Mutex::new(FileJournal::new(path)))));
    }

    /// Ends the journal of a file whose last name is durably gone.
    fn end_file(&self, key: Key) {
        lock_mutex(&self.files).remove(&key);
        or_exit(sys::remove_file(&self.layout.file("data", key)), "a journal file cannot be removed");
    }

    /// Handles fsync or fdatasync of a file or folder.
    pub fn sync(&self, fd: RawFd, call: impl FnOnce() -> isize) -> isize {
        self.faults.delay_sync(fd);
        let stat = sys::stat(fd);
        if stat.as_ref().is_ok_and(|stat| stat.key.0 == self.device) {
            self.count();
        }
        match stat {
            Ok(stat) if stat.key.0 != self.device => call(),
            Ok(stat) if stat.is_file() => self.sync_file(fd, stat.key, call),
            Ok(stat) if stat.is_dir() => self.sync_folder(fd, stat.key, call),
            _ => call(),
        }
    }

    /// Handles a read of `bytes` bytes, which may be allowed to wait for the disk. Nothing goes to the journal.
    pub fn read(&self, fd: RawFd, bytes: u64, may_wait: bool, call: impl FnOnce() -> isize) -> isize {
        if self.faults.on_read(fd, bytes, may_wait) { call() } else { sys::refuse(libc::EAGAIN) }
    }

    /// As [`Recorder::read`], at an offset. `call` gets the number of bytes to read. That is fewer than `bytes` before a
    /// bad page, but never fewer than `bytes_min`.
    pub fn read_at(
        &self,
        fd: RawFd,
        offset: u64,
        (bytes_min, bytes): (u64, u64),
        may_wait: bool,
        call: impl FnOnce(u64) -> isize,
    ) -> isize {
        match self.faults.readable(fd, offset, bytes) {
            _ if self.faults.finds_nothing(fd) => 0,
            readable if readable >= bytes_min.min(bytes) => self.read(fd, readable, may_wait, || call(readable)),
            _ => sys::refuse(if may_wait { libc::EIO } else { libc::EAGAIN }),
        }
    }
}

fn below(path: &[u8], folder: &[u8]) -> bool {
    path.strip_prefix(folder).is_some_and(|rest| rest.is_empty() || rest.starts_with(b"/"))
}

/// Locks a mutex and ignores poisoning, because a panic of the recorder ends the process anyway.
fn lock_mutex<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn locked(path: &Path) -> io::Result<Fd> {
    let file = sys::open(path, sys::O_RDWR | sys::O_CREAT)?;
    for _ in 0..LOCK_TRIES {
        if crate::call!(SYS_flock, file.0, libc::LOCK_EX | libc::LOCK_NB) == 0 {
            return Ok(file);
        }
        std::thread::sleep(LOCK_PAUSE);
    }
    Err(io::Error::other("another process uses this journal"))
}

/// Ends the process with a message if its journal cannot be kept, because a later rewind would then be wrong.
fn or_exit<T>(result: io::Result<T>, what: &str) -> T {
    result.unwrap_or_else(|error| {
        let message = format!("powercut: {what}: {error}; the process ends, because its journal is incomplete\n");
        crate::call!(SYS_write, 2, message.as_ptr(), message.len());
        crate::call!(SYS_exit_group, crate::EXIT_JOURNAL_FAILED);
        unreachable!("exit_group does not return")
    })
}
