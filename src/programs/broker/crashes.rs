//! Counts this node's crashes in its data directory. The files are only hints, so no failure of them stops the node.
//!
//! The marker of a clean stop would not do: it is also missing after an orderly stop that left a log unopened.

use highwater_platform::{clock, disk};
use highwater_replica::canary::judge::count_recent;
use std::path::Path;

const RUNNING: &str = "running";
/// Has one time on each line.
const FILE: &str = "crashes";
/// Exists while the node's memory is nearly used up.
const MEMORY_LOW: &str = "memory-low";
const KEPT_MAX: usize = 100;

/// Returns the recent crashes in milliseconds since 1970, with one for now if the last run did not end orderly.
pub(crate) fn note_start(data_dir: &Path) -> Vec<i64> {
    let has_crashed = disk::exists(&data_dir.join(RUNNING));
    let _ = disk::File::open_or_create(&data_dir.join(RUNNING));
    let (path, now_ms) = (data_dir.join(FILE), clock::wall_ms());
    let bytes = disk::read_file(&path).ok().flatten().unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let earlier = text.lines().filter_map(|line| line.parse().ok()).filter(|at| count_recent(&[*at], now_ms) > 0);
    let times: Vec<i64> = has_crashed.then_some(now_ms).into_iter().chain(earlier).take(KEPT_MAX).collect();
    let lines = Vec::from_iter(times.iter().map(i64::to_string)).join("\n");
    if has_crashed && let Err(error) = disk::write_atomic_unsynced(&path, lines.as_bytes()) {
        logging::warn!(path = %path.display(), %error, "cannot note that the last run ended in a crash");
    }
    times
}

pub(crate) fn note_stop(data_dir: &Path) {
    let _ = disk::remove_file(&data_dir.join(RUNNING));
}

pub(crate) fn note_memory(data_dir: &Path, is_near_limit: bool) {
    let path = data_dir.join(MEMORY_LOW);
    let _ = if is_near_limit { disk::File::open_or_create(&path).map(drop) } else { disk::remove_file(&path) };
}

/// Tells whether the last run crashed near its limit of memory. To be called once, before [`note_start`].
pub(crate) fn take_memory_hint(data_dir: &Path) -> bool {
    let was_near_limit = disk::exists(&data_dir.join(MEMORY_LOW));
    if was_near_limit {
        note_memory(data_dir, false);
    }
    was_near_limit && disk::exists(&data_dir.join(RUNNING))
}
