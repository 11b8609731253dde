//! Waits out a shortage of descriptors or of kernel memory, in steps that cannot be given up half way.

use highwater_platform::{disk, threads};
use std::io;
use std::time::Duration;

const PAUSE: Duration = Duration::from_millis(10);

/// Whether the process lacks descriptors or memory.
pub(crate) fn is_shortage(error: &io::Error) -> bool {
    disk::is_transient(error) && !disk::is_full(error)
}

/// Repeats `step` while it fails by a shortage. The step must be safe to repeat: it may sync only directories, and
/// files that it has just written whole.
pub(crate) fn outlast<T>(mut step: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    let mut is_logged = false;
    loop {
        match step() {
            Err(error) if is_shortage(&error) => {
                if !std::mem::replace(&mut is_logged, true) {
                    logging::warn!(%error, "a log waits until it can open a file; raise the limit on open files");
                }
                threads::blocking(|| threads::sleep(PAUSE));
            }
            done => return done,
        }
    }
}
