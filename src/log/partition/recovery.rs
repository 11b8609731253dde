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

use super::checkpoint::{CHECKPOINT_FILE, Checkpoint, Content, EPOCH_FILE};
use super::compaction::state::{self, COMPACTION_FILE, CompactionState};
use super::compaction::swap;
use super::epochs::Epochs;
use super::log::Opened;
use super::producer_snapshot::{self, load_producers, load_snapshot, rebuild_producers};
use super::producers::Producers;
use super::recovery_point::file::{RECOVERY_POINT_FILE, RecoveryPoint};
use super::scrub::first_damage;
use super::view::View;
use crate::config::LogConfig;
use crate::damage::{DAMAGE_FILE, Damage};
use crate::disk::folder::context::Context;
use crate::disk::folder::remover::DELETED_SUFFIX;
use crate::disk::folder::shared_sync::SMALL_SEGMENT_BYTES;
use crate::error::ReadError;
use crate::segment::batch_check::Place;
use crate::segment::reindex::make_indexes;
use crate::segment::salvage::{self, Salvage};
use crate::segment::scan::{first_epoch, scan};
use crate::segment::{Segment, file_name, parse_file_name};
use highwater_ids::*;
use highwater_platform::disk::{self, File};
use highwater_records::batch::BatchHeader;
use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Largest segment, in bytes, that is walked if it has no offset index. For a larger one the index is made again.
const BYTES_WITHOUT_INDEX_MAX: u64 = 1024 * 1024;
/// The most files that stay open for their sync.
const UNSYNCED_FILES_MAX: usize = 8;
/// After a power cut, the time of a file may be this much older than its last write.
const FILE_TIME_LAG_MS: i64 = 60_000;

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
    // The recovery may have noted a failed write-back.
    let noted = if noted.is_some() { noted } else { Damage::load(folder)? };
    recovery.with_notes(opened, noted)
}

/// The log's files by name.
#[derive(Default)]
struct LogFiles {
    /// Base offsets of `.log` files, rising.
    bases: Vec<Offset>,
    indexes: BTreeSet<Offset>,
    time_indexes: BTreeSet<Offset>,
    snapshots: BTreeSet<Offset>,
    has_recovery_point: bool,
}

impl LogFiles {
    fn remove_indexes(&self, folder: &Path, base: Offset) -> io::Result<()> {
        for (extension, found) in [("index", &self.indexes), ("timeindex", &self.time_indexes)] {
            if found.contains(&base) {
                disk::remove_file(&folder.join(file_name(base, extension)))?;
            }
        }
        Ok(())
    }

    /// Whether somebody has removed an index of a segment of this size. Small segments need no offset index.
    fn lacks_index(&self, base: Offset, size: u64) -> bool {
        size > 0 && !self.time_indexes.contains(&base)
            || size > BYTES_WITHOUT_INDEX_MAX && !self.indexes.contains(&base)
    }
}

/// Lists the folder's files, and removes those that a crash left half made or half removed.
fn list_log_files(folder: &Path, context: &Context) -> io::Result<LogFiles> {
    let mut files = LogFiles::default();
    for disk::Entry { name, .. } in disk::list(folder)? {
        match parse_file_name(&name) {
            Some((base, "log")) => files.bases.push(base),
            Some((base, "index")) => drop(files.indexes.insert(base)),
            Some((base, "snapshot")) => drop(files.snapshots.insert(base)),
            Some((base, "timeindex")) => drop(files.time_indexes.insert(base)),
            Some((_, "txnindex" | "aborted")) => {}
            _ if name.ends_with(disk::TEMPORARY_SUFFIX) => disk::remove_file(&folder.join(&name))?,
            _ if name.ends_with(DELETED_SUFFIX) => context.remover.remove(folder.join(&name)),
            _ if name == RECOVERY_POINT_FILE => files.has_recovery_point = true,
            _ if [CHECKPOINT_FILE, EPOCH_FILE, DAMAGE_FILE, COMPACTION_FILE].contains(&name.as_str()) => {}
            _ => logging::warn!(folder = %folder.display(), name, "an unknown file is left alone"),
        }
    }
    files.bases.sort_unstable();
    Ok(files)
}

/// A segment whose batches were checked.
struct CheckedSegment {
    segment: Arc<Segment>,
    end: Offset,
    /// The length of its file now, in bytes.
    length: u64,
    was_cut: bool,
    /// The damage, if the cut removed more than a write that a crash interrupted. Then good batches followed the
    /// damage, and some of them may be acked.
    lost: Option<Damage>,
    /// The first damaged batch that stays in the segment.
    kept: Option<Damage>,
}

struct Recovery<'a> {
    folder: &'a Arc<Path>,
    context: &'a Context,
    config: &'a LogConfig,
    compaction: CompactionState,
    /// The files are on the disk as they were found.
    is_durable: bool,
    /// A clean stop has synced the segments. Otherwise one may hold a write error, which a shared sync does not report
    /// once another program has seen it.
    is_synced: bool,
    now_ms: i64,
}

impl Recovery<'_> {
    fn empty(&self) -> Opened {
        Opened { segments: vec![Segment::empty(&self.context.files, self.folder, Offset::ZERO)], ..Opened::default() }
    }

    /// Opens a segment whose batches are not checked. If somebody has removed its indexes, it gets new ones.
    fn existing(&self, files: &LogFiles, base: Offset) -> io::Result<Arc<Segment>> {
        let (folder, open_files) = (self.folder, &self.context.files);
        let size = disk::len(&folder.join(file_name(base, "log")))?;
        if files.lacks_index(base, size) {
            match make_indexes(open_files, folder, (base, size), self.config.index_interval_bytes) {
                Err(ReadError::Disk(error)) => return self.offline_if_failed(Err(error)),
                made => logging::warn!(
                    folder = %folder.display(), segment = %base, ?made,
                    "an index of the segment was missing and is made again, as far as its batches can be read"
                ),
            }
        }
        Ok(Segment::existing(open_files, folder, base, size))
    }

    /// Opens a log that was closed cleanly, and trusts its files. Returns `None` if they do not look so.
    fn trust_files(
        &self,
        files: &LogFiles,
        checkpoint: Content,
        mut epochs: Epochs,
    ) -> Result<Option<Opened>, ReadError> {
        let (log_end, Some(&last)) = (checkpoint.recovery_point, files.bases.last()) else { return Ok(None) };
        let size = disk::len(&self.folder.join(file_name(last, "log")))?;
        // Look at the end first, so that no index is made for a segment that is checked anyway.
        let active = Segment::existing(&self.context.files, self.folder, last, size);
        if !active.ends_at(log_end) || checkpoint.log_start > log_end {
            return Ok(None);
        }
        let mut segments = Vec::with_capacity(files.bases.len());
        for base in &files.bases {
            let is_open = *base == last && !files.lacks_index(last, size);
            segments.push(if is_open { active.clone() } else { self.existing(files, *base)? });
        }
        let producers = match checkpoint.has_producers {
            true => match load_snapshot(self.folder, log_end) {
                Some(producers) => producers,
                None => return Ok(None),
            },
            false => Producers::default(),
        };
        let log_start = checkpoint.log_start.max(segments[0].base);
        epochs.truncate_end(log_end);
        epochs.truncate_start(log_start);
        let snapshots = files.snapshots.clone();
        let opened =
            Opened { segments, log_start, log_end, epochs, producers, snapshots, checkpoint, ..Opened::default() };
        Ok(Some(opened))
    }

    fn recover(
        &self,
        files: &LogFiles,
        checkpoint: Option<Content>,
        stored_epochs: Option<Epochs>,
        point: Option<RecoveryPoint>,
    ) -> Result<Opened, ReadError> {
        let bases = &files.bases;
        // Without a checkpoint, or without the epochs before it, recovery can only begin with the first batch.
        let (start, mut epochs) = match (checkpoint, stored_epochs) {
            (Some(checkpoint), Some(epochs)) => {
                (bases.partition_point(|base| *base <= checkpoint.recovery_point).saturating_sub(1), epochs)
            }
            _ => (0, Epochs::default()),
        };
        let start = start.min(bases.len() - 1);
        epochs.truncate_end(bases[start]);
        // A snapshot from before the crash may hold batches that a truncation took away.
        let mut snapshots = files.snapshots.clone();
        for stale in snapshots.split_off(&(bases[start] + 1)) {
            disk::remove_file(&self.folder.join(file_name(stale, "snapshot")))?;
        }

        let mut segments = Vec::with_capacity(bases.len());
        for base in &bases[..start] {
            segments.push(self.existing(files, *base)?);
        }
        let (mut producers, mut resumed, kept_point);
        if let Some((segment, point)) = self.resume(point.filter(|point| point.prefix.base == bases[start]))? {
            (epochs, producers) = (point.epochs, point.producers);
            (resumed, kept_point) = (Some((segment, point.prefix.end)), Some(point.prefix));
        } else {
            self.remove_point(files)?;
            producers = self.producers_behind(&segments, &snapshots, bases[start])?;
            (resumed, kept_point) = (None, None);
        }

        let (mut next, mut damage) = (bases[start], None::<Damage>);
        let (mut is_unchanged, mut length) = (self.is_durable && start + 1 == bases.len(), 0);
        let mut dirty: Vec<Arc<File>> = Vec::new();
        for (index, base) in bases.iter().enumerate().skip(start) {
            if *base != next {
                logging::warn!(
                    folder = %self.folder.display(), end = %next,
                    "the segments from {base} on do not follow the log's end and are removed"
                );
                self.remove_segments(&bases[index..])?;
                break;
            }
            if index > start {
                let path = self.folder.join(file_name(*base, "snapshot"));
                let bytes = producer_snapshot::encode(&producers);
                self.context.free_space.ask(bytes.len() as u64)?;
                self.offline_if_failed(disk::write_atomic_unsynced(&path, &bytes))?;
                dirty.push(Arc::new(File::open(&path)?));
                snapshots.insert(*base);
            }
            let next_base = bases.get(index + 1).copied();
            let known = resumed.take().map_or_else(|| self.unchecked(files, *base), Ok)?;
            let checked = self.recover_segment(known, next_base, &mut epochs, &mut producers)?;
            let CheckedSegment { segment, end, .. } = checked;
            // Only a cut keeps this replica from leading. A read or the scrub finds the kept damage again.
            (damage, length) = (checked.lost.or(damage).or(checked.kept), checked.length);
            is_unchanged &= !checked.was_cut;
            if !is_unchanged {
                if checked.was_cut {
                    dirty.push(segment.log.get()?);
                }
                dirty.extend(self.offline_if_failed(segment.write_indexes())?);
            }
            segments.push(segment);
            next = end;
            if dirty.len() >= UNSYNCED_FILES_MAX {
                self.sync_each(std::mem::take(&mut dirty))?;
            }
        }
        self.sync_each(dirty)?;

        let log_start = checkpoint.map_or(Offset::ZERO, |c| c.log_start).max(segments[0].base).min(next);
        epochs.truncate_start(log_start);
        let recovery_point = segments[segments.len() - 1].base;
        let mut content = checkpoint.unwrap_or_default();
        // Removed indexes and snapshots may come back after a power cut. The next recovery removes them again.
        if !is_unchanged || !(recovery_point..=next).contains(&content.recovery_point) || content.log_start > next {
            content = Content { recovery_point, log_start, has_producers: false };
            if checkpoint != Some(content) {
                self.offline_if_failed(Checkpoint::new(self.folder.clone(), content).replace(0, content, &epochs))?;
            }
            self.offline_if_failed(disk::sync_dir(self.folder).map_err(final_unless_open_failure))?;
        }
        let (log_end, checkpoint) = (next, content);
        let opened =
            Opened { segments, log_start, log_end, epochs, producers, snapshots, checkpoint, ..Opened::default() };
        Ok(Opened { damage, recovered_length: Some(length), recovery_point: kept_point, ..opened })
    }

    /// Opens the part of a segment that a recovery point covers. Returns `None` if the point cannot be trusted.
    fn resume(&self, point: Option<RecoveryPoint>) -> io::Result<Option<(Arc<Segment>, RecoveryPoint)>> {
        let Some(point) = point else { return Ok(None) };
        if !self.is_synced {
            self.agree_with_disk(&File::open(&self.folder.join(file_name(point.prefix.base, "log")))?)?;
            // A failed write-back may have hit the block in which the point lies.
            if Damage::load(self.folder)?.is_some() {
                return Ok(None);
            }
        }
        Ok(point.prefix.open(&self.context.files, self.folder)?.map(|segment| (segment, point)))
    }

    /// Opens a segment that is checked from its beginning, and returns it with that offset.
    fn unchecked(&self, files: &LogFiles, base: Offset) -> io::Result<(Arc<Segment>, Offset)> {
        files.remove_indexes(self.folder, base)?;
        let segment = Segment::empty(&self.context.files, self.folder, base);
        let file = segment.log.get()?;
        if !self.is_synced && !file.is_empty()? {
            self.agree_with_disk(&file)?;
        }
        Ok((segment, base))
    }

    /// Removes a recovery point that is not used, because the log may change below it.
    fn remove_point(&self, files: &LogFiles) -> io::Result<()> {
        match files.has_recovery_point {
            true => self.offline_if_failed(RecoveryPoint::remove(self.folder, &self.context.files)),
            false => Ok(()),
        }
    }

    /// Returns the producers to which these segments lead, which end at `end`.
    fn producers_behind(
        &self,
        segments: &[Arc<Segment>],
        snapshots: &BTreeSet<Offset>,
        end: Offset,
    ) -> Result<Producers, ReadError> {
        let (from, mut producers) = load_producers(self.folder, snapshots, end, self.compaction.removed_tombstones_end);
        let first = segments.partition_point(|segment| segment.base <= from).saturating_sub(1);
        for one in segments[first..].chunks(1) {
            rebuild_producers(&mut producers, one, None, from, end, self.written_ms(&one[0]), |it, _| {
                it.bound_history()
            })?;
        }
        Ok(producers)
    }

    /// Returns the latest time at which this node may have appended to the segment. Its producers expire from then on.
    fn written_ms(&self, segment: &Segment) -> i64 {
        let modified_ms = disk::modified_ms(&segment.log.path()).ok().filter(|modified_ms| *modified_ms > 0);
        modified_ms.map_or(self.now_ms, |modified_ms| modified_ms.saturating_add(FILE_TIME_LAG_MS).min(self.now_ms))
    }

    /// A failed sync is final, even for want of space (rule 19): it must not be tried again.
    fn sync_each(&self, files: Vec<Arc<File>>) -> io::Result<()> {
        files.iter().try_for_each(|file| self.offline_if_failed(file.sync_data().map_err(final_unless_open_failure)))
    }

    /// Brings the notes beside the log in line with the log that was found: its compaction, and the damage that an
    /// earlier run noted, as far as it is still there. If this recovery had to cut damage off, too, the one at the
    /// lower offset counts.
    fn with_notes(&self, mut opened: Opened, noted: Option<Damage>) -> Result<Opened, ReadError> {
        let end = opened.log_end;
        opened.compaction = self.compaction.within(end);
        if opened.compaction != self.compaction {
            self.offline_if_failed(opened.compaction.store(self.folder))?;
        }
        let noted = noted.map(|damage| Damage { from: damage.from.min(end), to: damage.to.min(end), ..damage });
        let noted = match noted {
            Some(damage) if !damage.is_cut() => self.remaining_damage(&opened, damage)?,
            other => other,
        };
        opened.damage = match (opened.damage, noted) {
            (Some(cut), Some(noted)) if noted.from < cut.from => Some(noted),
            (cut, noted) => cut.or(noted),
        };
        Ok(opened)
    }

    /// Returns the part of the noted damage that is still there. The note may be older than a repair, or have come back
    /// after a power loss. Believing it then would give up good records.
    fn remaining_damage(&self, opened: &Opened, noted: Damage) -> Result<Option<Damage>, ReadError> {
        let Opened { segments, log_start, log_end, epochs, .. } = opened;
        let first = segments.partition_point(|s| s.base <= noted.from).saturating_sub(1);
        for segment in segments[first..].iter().take_while(|s| s.base < noted.to && s.size() > 0) {
            // The bytes may have been filled in and not been synced.
            self.agree_with_disk(&*segment.log.get()?)?;
        }
        let gaps_end = opened.compaction.gaps_end;
        let view = View { segments: segments.clone(), log_start: *log_start, gaps_end, epochs: epochs.clone() };
        match first_damage(&view, noted.from, noted.to, *log_end) {
            Ok(Some(left)) => return Ok(Some(Damage { from: left.from, to: left.to.max(noted.to), ..noted })),
            Ok(None) => {}
            Err(ReadError::Disk(error)) if disk::is_transient(&error) => return Err(error.into()),
            Err(_) => return Ok(Some(noted)),
        }
        logging::info!(
            folder = %self.folder.display(), from = %noted.from, to = %noted.to,
            "the records that were noted as damaged are good again"
        );
        self.offline_if_failed(Damage::remove_note(self.folder))?;
        Ok(None)
    }

    /// Syncs a segment before it is read, so that the page cache shows only bytes that the disk has.
    fn agree_with_disk(&self, file: &File) -> io::Result<()> {
        if self.context.offline.load(Ordering::Relaxed) {
            // Nothing is synced again (rule 19), and an error would not be an old one.
            return Err(io::Error::other("the log folder is offline after a disk error"));
        }
        let old_error = self.offline_if_failed(file.sync_inherited())?;
        match old_error {
            // The loss of the whole folder is reported, and the earlier run may have taken the file's error.
            _ if self.context.may_have_lost_writes => file.drop_cached_pages(),
            Some(error) => self.offline_if_failed(Damage::note_failed_write_back(self.folder, &error)),
            None => Ok(()),
        }
    }

    /// Scans a segment behind its known batches, which end at `from`. Indexes it, and cuts it at the first bad
    /// batch that cannot be saved.
    fn recover_segment(
        &self,
        (segment, from): (Arc<Segment>, Offset),
        next_base: Option<Offset>,
        epochs: &mut Epochs,
        producers: &mut Producers,
    ) -> io::Result<CheckedSegment> {
        let (base, file, written_ms) = (segment.base, segment.log.get()?, self.written_ms(&segment));
        let length = file.len()?;
        let mut since_index = 0;
        let first_of = |base| Place { gaps_end: self.compaction.gaps_end, ..Place::at(base) };
        let successor = match next_base {
            Some(next) => {
                first_epoch(&*Segment::empty(&self.context.files, self.folder, next).log.get()?, first_of(next))?
            }
            None => None,
        };
        let mut take = |epochs: &mut Epochs, header: &BatchHeader, position| -> io::Result<()> {
            segment.note(header, position, &mut since_index, self.config.index_interval_bytes)?;
            self.offline_if_failed(segment.spill_if_many())?;
            epochs.assign(header.leader_epoch, header.base_offset);
            producers.remember(header, producer_snapshot::read_marker(&file, header, position)?, written_ms);
            producers.bound_history();
            Ok(())
        };
        let newest = |epochs: &Epochs| epochs.latest().map_or(LeaderEpoch::NONE, |(epoch, _)| epoch);
        let (mut position, mut next, mut kept, mut corrected_at) = (segment.size(), from, None, None);
        let end = loop {
            let epoch = newest(epochs);
            let end = scan(&file, position, first_of(next), epoch, successor, |header, at| take(epochs, header, at))?;
            (position, next) = (end.position, end.next_offset);
            let may_be_saved = end.was_whole && next_base != Some(next) && corrected_at != Some(position);
            let Some(reason) = end.damage.clone().filter(|_| may_be_saved) else { break end };
            let place = Place { segment_end: next_base, ..first_of(next) };
            match salvage::decide(&file, position, place, newest(epochs), self.is_synced)? {
                Salvage::Correct(correction) => {
                    self.offline_if_failed(file.write_at(&[correction.byte], correction.position))?;
                    self.sync_each(vec![file.clone()])?;
                    logging::warn!(
                        folder = %self.folder.display(), offset = %next, reason,
                        "recovery has corrected a flipped bit; test the disk"
                    );
                    corrected_at = Some(position);
                }
                Salvage::StepOver(header) => {
                    take(epochs, &header, position)?;
                    kept.get_or_insert(Damage { from: next, to: header.end_offset(), reason });
                    (position, next) = (position + header.size() as u64, header.end_offset());
                }
                Salvage::Cut => break end,
            }
        };
        // The next recovery may begin behind this segment.
        if let Some(kept) = &kept
            && Damage::load(self.folder)?.is_none()
        {
            self.offline_if_failed(kept.store(self.folder))?;
        }
        if let Some(reason) = &end.damage {
            logging::warn!(
                folder = %self.folder.display(), segment = %base, cut = length - end.position,
                "recovery cuts the log at offset {}: {reason}", end.next_offset
            );
        }
        let keeps_preallocation = self.is_durable && next_base.is_none() && end.damage.is_none();
        let was_cut = end.position < length && !keeps_preallocation;
        let at = end.next_offset;
        // Nothing is lost if the next segment begins exactly where the good batches end.
        let is_lost = next_base != Some(at) && (end.was_whole || next_base.is_some());
        let lost = end.damage.filter(|_| is_lost).map(|reason| Damage { from: at, to: at, reason });
        if let Some(lost) = &lost {
            // Store the note before the cut, or a crash in between would forget the damage.
            self.offline_if_failed(lost.store(self.folder))?;
            if self.is_durable && length <= SMALL_SEGMENT_BYTES {
                self.keep_copy(base, &file.read_vec_at(length as usize, 0)?)?;
            }
        }
        if was_cut {
            self.offline_if_failed(file.set_len(end.position))?;
        }
        segment.publish_size(end.position);
        Ok(CheckedSegment {
            segment,
            end: at,
            length: if was_cut { end.position } else { length },
            was_cut,
            lost,
            kept,
        })
    }

    /// Keeps a small damaged segment as it was. Such a segment is cut even after a clean stop (see `close_many`), and
    /// no other replica may have the good batches behind the damage.
    fn keep_copy(&self, base: Offset, bytes: &[u8]) -> io::Result<()> {
        let path = self.folder.join(file_name(base, &format!("{}.uncut", self.now_ms)));
        self.offline_if_failed(disk::write_atomic(&path, bytes))?;
        logging::warn!(
            path = %path.display(),
            "kept a copy of the damaged segment; remove it once the replica has its records again"
        );
        Ok(())
    }

    /// Takes the folder offline if a write or sync of this recovery failed. There is no second try, because it would
    /// believe the page cache (rule 19). If a file could not even be opened, nothing was lost, and the folder stays
    /// online.
    fn offline_if_failed<T>(&self, result: io::Result<T>) -> io::Result<T> {
        if let Err(error) = &result
            && !disk::is_transient(error)
            && !disk::is_open_failure(error)
            && !self.context.offline.load(Ordering::Relaxed)
        {
            logging::error!(
                folder = %self.folder.display(), %error,
                "a disk error during recovery is final: the data folder goes offline; \
                 replace the disk and restart the node"
            );
            self.context.go_offline();
        }
        result
    }

    /// Removes segments, the last first, so that a crash on the way leaves a log without a gap.
    fn remove_segments(&self, bases: &[Offset]) -> io::Result<()> {
        for base in bases.iter().rev() {
            Segment::empty(&self.context.files, self.folder, *base).remove(self.folder, &self.context.remover)?;
        }
        Ok(())
    }
}

/// Makes the error of a failed sync final, even one for want of space. Only the error of a failed opening stays as it
/// is.
fn final_unless_open_failure(error: io::Error) -> io::Error {
    if disk::is_open_failure(&error) { error } else { io::Error::other(error) }
}
