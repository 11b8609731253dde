//! Removes files and folders in a worker, because unlinking a large file can take long and must happen under
//! no lock.
//!
//! A path is first renamed to `….deleted`, before the caller goes on. If the node stops before the path is removed, the
//! next opening of the folder removes it.
//!
//! Files of deleted segments are not reused. Deleted records would stay in live files, and open readers and hard links
//! would see them change. Zeroing them with `fallocate` makes them no faster than new files.

use highwater_platform::threads::Condition;
use highwater_platform::threads::inbox::{self, Inbox, Sender, Taken};
use highwater_platform::threads::worker::{self, Next};
use highwater_platform::{disk, random};
use parking_lot::Mutex;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub(crate) const DELETED_SUFFIX: &str = ".deleted";

enum Order {
    Run(Box<dyn FnOnce() + Send>),
    /// Sets the flag, and tells the waiter.
    Tell(Arc<(Mutex<bool>, Condition)>),
}

/// The removing worker. It ends when this is dropped, after it has finished its orders.
pub(crate) struct Remover {
    orders: Sender<Order>,
}

impl Remover {
    pub(crate) fn start() -> io::Result<Remover> {
        // No caller may wait here. Each order stands for a file on the disk, which bounds their number.
        let (orders, received) = inbox::bounded(usize::MAX);
        worker::start("remover", orders.signal(), move || carry_out_next(&received))?;
        Ok(Remover { orders })
    }

    /// Renames `path` out of the way and removes it later. A path that is not there is no error.
    pub(crate) fn remove_later(&self, path: &Path) -> io::Result<()> {
        if let Some(aside) = rename_aside(path)? {
            self.remove(aside);
        }
        Ok(())
    }

    /// Closes removed files, by dropping the last handles to them on the remover's thread.
    pub(crate) fn close_later(&self, files: Box<dyn Send>) {
        self.run(move || drop(files));
    }

    pub(crate) fn run(&self, job: impl FnOnce() + Send + 'static) {
        self.orders.send(Order::Run(Box::new(job)));
    }

    /// Removes a path that was renamed to `….deleted`, in this run or an earlier one.
    pub(crate) fn remove(&self, path: PathBuf) {
        // The worker lives as long as the sender. A path that is not removed now is found at the next start.
        self.run(move || remove(&path));
    }

    /// Waits until all earlier orders are carried out.
    pub(crate) fn wait(&self) {
        let told = Arc::new((Mutex::new(false), Condition::default()));
        if self.orders.send(Order::Tell(told.clone())) {
            told.1.wait_while(&mut told.0.lock(), |is_done| !*is_done);
        }
    }
}

fn carry_out_next(orders: &Inbox<Order>) -> Next {
    match orders.take() {
        Taken::Item(Order::Run(job)) => job(),
        Taken::Item(Order::Tell(told)) => {
            *told.0.lock() = true;
            told.1.notify_all();
        }
        Taken::Empty => return Next::WhenWoken,
        Taken::Closed => return Next::Done,
    }
    Next::Now
}

/// Renames `path` to `….deleted`, and returns that path. Returns `None` if nothing is left to remove.
pub(crate) fn rename_aside(path: &Path) -> io::Result<Option<PathBuf>> {
    let aside = deleted_name(path);
    match disk::rename(path, &aside) {
        Ok(()) => Ok(Some(aside)),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        // An overlay file system cannot rename a directory of its lower layer.
        Err(e) if e.kind() == io::ErrorKind::CrossesDevices => remove_in_place(path).map(|()| None),
        Err(e) => Err(e),
    }
}

/// Returns a name beside `path` that the next start removes.
pub(crate) fn deleted_name(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_os_string();
    // The random part is needed because a path of the same name can be removed again before this one is gone.
    name.push(format!(".{:08x}{DELETED_SUFFIX}", random::between(0..1 << 32)));
    PathBuf::from(name)
}

/// Removes a log's directory under its own name. The checkpoint goes first and the oldest segment last, so that a crash
/// leaves a log without a gap, which the next start checks.
fn remove_in_place(directory: &Path) -> io::Result<()> {
    for entry in disk::list(directory)?.iter().rev().filter(|entry| !entry.is_folder) {
        disk::remove_file(&directory.join(&entry.name))?;
    }
    disk::remove_dir_all(directory)
}

pub(crate) fn remove(path: &Path) {
    let removed = match disk::path_kind(path) {
        Ok(disk::PathKind::Folder) => disk::remove_dir_all(path),
        _ => disk::remove_file(path),
    };
    if let Err(error) = removed {
        logging::warn!(
            path = %path.display(), %error,
            "cannot remove a deleted file or folder; the next start tries again"
        );
    }
}
