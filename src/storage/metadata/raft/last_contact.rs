//! The last time at which this node's log certainly held all committed metadata.
//!
//! A recovery from a lost majority tells the operator this time. It comes from the leader's clock, because a node that
//! was paused reads old messages. It is kept in a small file, which may be some seconds behind.

use highwater_platform::disk::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicI64, Ordering};

const FILE: &str = "contact";
/// A leader's message may carry a committed index that is a moment old.
const MARGIN_MS: i64 = 1_000;

pub(crate) struct LastContact {
    path: PathBuf,
    /// 0 while it is not known.
    at_ms: AtomicI64,
}

impl LastContact {
    /// The file is never synced, so it holds the time twice, the second time inverted.
    pub(crate) fn open(folder: &Path) -> LastContact {
        let path = folder.join(FILE);
        let bytes = disk::read_file(&path).ok().flatten().unwrap_or_default();
        let at_ms = match bytes.as_chunks().0 {
            [time, check] if i64::from_le_bytes(*time) == !i64::from_le_bytes(*check) => i64::from_le_bytes(*time),
            _ => 0,
        };
        LastContact { path, at_ms: AtomicI64::new(at_ms) }
    }

    /// Notes that this node has all that a leader had committed, which a majority followed at `confirmed_at_ms`.
    pub(crate) fn note(&self, confirmed_at_ms: i64) {
        if confirmed_at_ms > MARGIN_MS {
            self.at_ms.store((confirmed_at_ms - MARGIN_MS) / 1_000 * 1_000, Ordering::Relaxed);
        }
    }

    pub(crate) fn get(&self) -> Option<i64> {
        Some(self.at_ms.load(Ordering::Relaxed)).filter(|at_ms| *at_ms > 0)
    }

    /// Blocks the thread.
    pub(crate) fn store(&self) -> io::Result<()> {
        let Some(at_ms) = self.get() else { return Ok(()) };
        File::open_or_create(&self.path)?.write_at([at_ms.to_le_bytes(), (!at_ms).to_le_bytes()].as_flattened(), 0)
    }
}
