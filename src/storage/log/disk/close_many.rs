//! Closes all logs of a node. Many logs of one folder share two syncs of its file system.
//!
//! ```text
//! each log: indexes, snapshot, checkpoint under a temporary name ─→ sync ─→ each log: rename ─→ sync
//! ```
//!
//! A log with a small active segment writes no file. The next start checks that segment as it does after a crash,
//! which is cheaper than making four files and reading them again.

use super::folder::context::Context;
use super::parallel;
use crate::partition::log::PartitionLog;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Closes the logs, and returns whether all of them closed cleanly. No flush of them may be under way.
pub fn close_all(logs: &mut [PartitionLog]) -> bool {
    let mut logs: Vec<&mut PartitionLog> = logs.iter_mut().collect();
    // The marker has the path of the log directory, which orders the logs in the same way in every run.
    logs.sort_by(|a, b| a.context().loss_marker.cmp(&b.context().loss_marker));
    let mut is_clean = true;
    for logs in logs.chunk_by_mut(|a, b| Arc::ptr_eq(a.context(), b.context())) {
        is_clean &= match logs[0].context().shared_sync.is_for(logs.len()) {
            true => close_together(&logs[0].context().clone(), logs),
            false => for_each(logs, |log| log.close().is_ok()),
        };
    }
    is_clean
}

fn close_together(context: &Context, logs: &mut [&mut PartitionLog]) -> bool {
    let prepared = for_each(logs, |log| match log.can_share_syncs() {
        true => log.prepare_shared_close(),
        false => log.close().is_ok(),
    });
    // The logs that are still open have a checkpoint to rename.
    let finish = |log: &mut PartitionLog| log.is_closed() || log.finish_shared_close();
    let finished = sync(context) && (logs.iter().all(|log| log.is_closed()) || for_each(logs, finish) && sync(context));
    prepared && finished
}

/// Syncs the folder's file system, and returns whether that worked.
fn sync(context: &Context) -> bool {
    !context.offline.load(Ordering::Relaxed) && context.offline_if_sync_failed(context.shared_sync.sync()).is_ok()
}

/// Runs `step` for every log, on several threads. Returns whether it returned true for all.
fn for_each(logs: &mut [&mut PartitionLog], step: impl Fn(&mut PartitionLog) -> bool + Sync) -> bool {
    let (threads, all_well) = (logs.len().min(parallel::THREADS_MAX), AtomicBool::new(true));
    parallel::for_each(logs.iter_mut(), threads, |log| _ = all_well.fetch_and(step(log), Ordering::Relaxed));
    all_well.into_inner()
}
