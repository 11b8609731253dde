//! Opening a log: after a clean close its files are trusted, otherwise only its batches.
//!
//! Recovery begins with the segment that holds the recovery point, at the latest with the active one. It checks every
//! batch, cuts the log at the first that cannot be saved (`segment/salvage`), rebuilds indexes, epochs and producers
//! from the headers, and syncs the remaining log before anyone reads it.
//!
//! The part of that segment below the file `recovery-point` is not read (`recovery_point/`).
//!
//! Many logs share one sync before the first is opened (`folder/shared_sync`). If only the active segment of such a log
//! is checked, and it is whole, the recovery writes nothing.

mod after_close;
mod after_crash;
mod files;
mod notes;
mod one_segment;
mod steps;

use self::files::list_log_files;
use self::steps::Recovery;
use super::checkpoint::Checkpoint;
use super::compaction::state::{self, CompactionState};
use super::compaction::swap;
use super::epochs::Epochs;
use super::log::Opened;
use super::recovery_point::file::RecoveryPoint;
use crate::config::LogConfig;
use crate::damage::Damage;
use crate::disk::folder::context::Context;
use crate::error::ReadError;
use highwater_ids::{Offset, TopicPartition};
use std::path::Path;
use std::sync::Arc;

/// Opens the log in `folder`, which exists. `clean` says that the node's last stop was clean.
pub(crate) fn open(
    id: TopicPartition,
    folder: &Arc<Path>,
    context: &Context,
    config: &LogConfig,
    clean: bool,
    now_ms: i64,
) -> Result<Opened, ReadError> {
    let is_durable = context.shared_sync.covers(id, clean);
    swap::finish_interrupted(folder, &context.remover)?;
    let files = list_log_files(folder, context)?;
    let noted = Damage::load(folder)?;
    let compaction = CompactionState::load(folder)?;
    let checkpoint = Checkpoint::load(folder)?;
    let epochs = match Checkpoint::load_epochs(folder)? {
        Some(Ok(epochs)) => Some(epochs),
        Some(Err(error)) => {
            logging::warn!(
                folder = %folder.display(), %error,
                "the leader epochs are read from the log's batches instead"
            );
            None
        }
        None => None,
    };
    let recovery = Recovery { folder, context, config, compaction, is_durable, is_synced: is_durable && clean, now_ms };
    // After a disk error or known damage, every byte of the segment is in doubt.
    let is_trusted = files.has_recovery_point && !context.may_have_lost_writes && noted.is_none();
    let point = if is_trusted { RecoveryPoint::load(folder)? } else { None };
    if files.bases.is_empty() {
        recovery.remove_point(&files)?;
        if compaction != CompactionState::default() {
            // A crash came between the removal of all records and that of the file.
            state::remove(folder)?;
        }
        let lost = noted.map(|damage| Damage { from: Offset::ZERO, to: Offset::ZERO, ..damage });
        return Ok(Opened { damage: lost, ..recovery.empty() });
    }
    // A full disk may have refused a new log start, and taken the epochs that begin there later on.
    let start = checkpoint.unwrap_or_default().log_start.max(files.bases[0]).max(compaction.gaps_end);
    let is_whole = |epochs: &Epochs, end| epochs.entries().first().map_or(end, |(_, first)| *first) <= start;
    let epochs = epochs.filter(|epochs| is_whole(epochs, checkpoint.unwrap_or_default().recovery_point));
    let point = point.filter(|point| is_whole(&point.epochs, point.prefix.end));
    if clean
        && let (Some(checkpoint), Some(epochs)) = (checkpoint, epochs.clone())
        && let Some(opened) = recovery.trust_files(&files, checkpoint, epochs)?
    {
        let active = &opened.segments[opened.segments.len() - 1];
        // An index that was made again has other rows.
        let recovery_point = point.map(|point| point.prefix).filter(|prefix| {
            prefix.base == active.base
                && prefix.bytes <= active.size()
                && !files.lacks_index(active.base, active.size())
        });
        if recovery_point.is_none() {
            recovery.remove_point(&files)?;
        }
        return recovery.with_notes(Opened { recovery_point, ..opened }, noted);
    }
    let opened = match recovery.recover(&files, checkpoint, epochs, point) {
        Err(ReadError::Damaged(reason)) => {
            logging::warn!(
                folder = %folder.display(), reason,
                "the log is damaged below its recovery point: all of it is checked"
            );
            // The first attempt may have made files, and the checkpoint must be replaced.
            Recovery { is_durable: false, ..recovery }.recover(&list_log_files(folder, context)?, None, None, None)?
        }
        other => other?,
    };
    // The recovery may have noted a cut or a failed write-back.
    let noted = noted.into_iter().chain(Damage::load(folder)?).min_by_key(Damage::rank);
    recovery.with_notes(opened, noted)
}
