//! One partition's log: the single owner of its segments, epochs and producer state.
//!
//! This file has the state, the questions about it, and the way offline. Each part of the state guards its own
//! invariants. An operation that changes several parts has a file of its own with an `impl PartitionLog`.

use super::change::LogChange;
use super::checkpoint::{Checkpoint, Content};
use super::compaction::state::{CompactionFile, CompactionState};
use super::discarded::DiscardedFiles;
use super::durability::Durability;
use super::epochs::Epochs;
use super::integrity::Integrity;
use super::producer_snapshot::Snapshots;
use super::producers::Producers;
use super::reader::LogReader;
use super::recovery_point::file::SegmentPrefix;
use super::recovery_point::state::RecoveryPointState;
use super::segment_age::SegmentAge;
use super::segment_list::SegmentList;
use super::tier::UploadSource;
use super::transactions::reader::AbortedReader;
use super::transactions::types::{ProducerState, TransactionMarker};
use super::view::{LogVersion, Published};
use super::writer::SegmentWriter;
use crate::config::{LogConfig, WritePath};
use crate::damage::Damage;
use crate::disk::folder::context::Context;
use crate::disk::folder::open_logs::OpenLogGuard;
use crate::error::AppendError;
use crate::segment::{Segment, tail};
use highwater_budget::{Lease, Share, pool};
use highwater_ids::*;
use highwater_platform::{disk, simulated, threads};
use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The log of one partition.
///
/// Invariants between its parts:
/// - The durable end is at most the log end, and bytes past the log end are never read back.
/// - `writer` belongs to the last of `segments`.
/// - `epochs` and `producers` describe the batches below the log end.
pub struct PartitionLog {
    pub(super) id: TopicPartition,
    pub(super) folder: Arc<Path>,
    pub(super) context: Arc<Context>,
    pub(super) config: LogConfig,

    pub(super) segments: SegmentList,
    pub(super) writer: SegmentWriter,
    pub(super) durability: Durability,
    pub(super) integrity: Integrity,
    pub(super) epochs: Epochs,
    pub(super) producers: Producers,
    pub(super) snapshots: Snapshots,
    pub(super) recovery_point: RecoveryPointState,
    pub(super) discarded: DiscardedFiles,
    /// The state of no producer rests on a batch below this offset.
    pub(super) producers_start: Offset,
    /// The log's end when `producers_start` was found.
    pub(super) producers_start_as_of: Offset,
    /// The memory of the replica, but for its producers and records.
    pub(super) memory: Lease,

    /// The parts that readers, compaction and flushes use without the log's lock.
    pub(super) published: Arc<Published>,
    pub(super) compaction: Arc<CompactionFile>,
    pub(super) checkpoint: Arc<Checkpoint>,
    /// Counts the truncations. Work that began without the lock in an earlier generation is void.
    generation: u64,

    /// The active segment was checked at the opening, so the files of an earlier clean close are gone.
    pub(super) was_recovered: bool,
    pub(super) write_path: WritePath,
    /// The journal may take the first records, before the name of their segment is durable.
    pub(super) may_journal_first_flush: bool,
    /// Appends may take the reserve of the disk.
    pub(super) may_use_reserve: bool,
    /// The log was closed, or had a disk error.
    offline: bool,
    /// Marks the log as open. The folder can open it again once this is dropped, so it is the last field.
    open_guard: Option<OpenLogGuard>,
}

/// The state of a log that was just opened or recovered.
#[derive(Default)]
pub(crate) struct Opened {
    pub segments: Vec<Arc<Segment>>,
    pub log_start: Offset,
    pub log_end: Offset,
    pub epochs: Epochs,
    pub producers: Producers,
    pub snapshots: BTreeSet<Offset>,
    pub checkpoint: Content,
    pub recovery_point: Option<SegmentPrefix>,
    pub compaction: CompactionState,
    /// The length of the active segment's file, if a recovery has checked it. Zeros may follow its batches.
    pub recovered_length: Option<u64>,
    /// Damage that an earlier run noted, or that this recovery found and cut off.
    pub damage: Option<Damage>,
}

impl PartitionLog {
    /// `is_folder_new` says that the name of the log's folder may not be durable.
    pub(crate) fn new(
        id: TopicPartition,
        folder: Arc<Path>,
        context: Arc<Context>,
        config: LogConfig,
        opened: Opened,
        is_folder_new: bool,
        open_guard: OpenLogGuard,
    ) -> PartitionLog {
        let segments = SegmentList::new(opened.segments, opened.log_start..opened.log_end, opened.compaction.gaps_end);
        let active = segments.active();
        // The age of a segment found with batches counts from its last write: rolling it late is better than too early.
        let age = SegmentAge::of_existing(active.size(), || disk::modified_ms(&active.log.path()).ok());
        let recent = context.recent[id.spread() % context.recent.len()].clone();
        PartitionLog {
            writer: SegmentWriter::resume(opened.recovered_length.unwrap_or(active.size()), age),
            durability: Durability::new(opened.log_end, is_folder_new),
            integrity: Integrity::new(opened.damage),
            snapshots: Snapshots::new(folder.clone(), opened.snapshots),
            recovery_point: RecoveryPointState::new(opened.recovery_point),
            discarded: DiscardedFiles::new(folder.clone()),
            producers_start: opened.producers.first_offset().unwrap_or(opened.log_end),
            producers_start_as_of: opened.log_end,
            memory: pool(Share::Logs).charge(0),
            published: Arc::new(Published::new(segments.view(&opened.epochs), opened.log_end, recent)),
            compaction: Arc::new(CompactionFile::new(folder.clone(), opened.compaction)),
            checkpoint: Arc::new(Checkpoint::new(folder.clone(), opened.checkpoint)),
            id,
            folder,
            context,
            config,
            segments,
            epochs: opened.epochs,
            producers: opened.producers,
            generation: 0,
            was_recovered: opened.recovered_length.is_some(),
            write_path: WritePath::PageCache,
            may_journal_first_flush: false,
            may_use_reserve: false,
            offline: false,
            open_guard: Some(open_guard),
        }
    }

    pub fn id(&self) -> TopicPartition {
        self.id
    }
    pub fn log_start(&self) -> Offset {
        self.segments.start()
    }
    pub fn log_end(&self) -> Offset {
        self.segments.end()
    }
    /// Everything below this offset is on the disk: in the segments, or in the journal.
    pub fn durable_end(&self) -> Offset {
        self.durability.end()
    }
    /// Bytes of batches in all segments; index files and preallocation are not counted.
    pub fn size_bytes(&self) -> u64 {
        self.segments.bytes()
    }
    pub fn reader(&self) -> LogReader {
        LogReader::new(self.published.clone())
    }
    pub fn upload_source(&self) -> UploadSource {
        let removed_markers_end = self.compaction().removed_tombstones_end;
        UploadSource { reader: self.reader(), snapshots: self.snapshots.clone(), removed_markers_end }
    }
    /// Whether the log remembers this idempotent producer. An unknown producer may begin with any sequence.
    pub fn knows_producer(&self, producer: ProducerId) -> bool {
        self.producers.knows(producer)
    }
    pub fn admit_producer(&self, producer: ProducerId) -> Result<(), AppendError> {
        self.producers.admit(producer)
    }
    pub fn config(&self) -> &LogConfig {
        &self.config
    }
    /// Takes over changed configs. Appends obey them at once, and retention in its next pass.
    pub fn set_config(&mut self, config: LogConfig) {
        self.config = config;
    }
    /// Lets appends go on in the reserve of a full disk.
    pub fn allow_reserve(&mut self) {
        self.may_use_reserve = true;
    }
    /// Lets the log's first flush go through the journal. A replay then makes the segment's file again.
    pub fn allow_journaled_first_flush(&mut self) {
        self.may_journal_first_flush = true;
    }
    /// Chooses how the next appends reach their segment.
    pub fn set_write_path(&mut self, path: WritePath) {
        self.write_path = path;
    }
    /// Writes the appends that only memory has to the page cache, where they survive the end of this process.
    pub fn empty_tail(&mut self) -> io::Result<()> {
        self.check_writable()?;
        self.active().empty_tail().inspect_err(|error| self.go_offline_unless_transient(error))
    }
    /// The folder that holds the log's files.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// The newest epoch in the log and its start, if any.
    pub fn latest_epoch(&self) -> Option<(LeaderEpoch, Offset)> {
        self.epochs.latest()
    }

    /// Notes that `epoch` starts at the current end. A new leader calls this before its first append.
    ///
    /// It does not touch the disk, so that a failover of many partitions is quick. A crash may forget an epoch without
    /// records, but no other replica can have records of it either. An epoch with records is found again in their
    /// headers (see `epochs`).
    pub fn begin_epoch(&mut self, epoch: LeaderEpoch) -> io::Result<()> {
        if self.epochs.latest().is_some_and(|(latest, _)| latest > epoch) {
            return Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                format!("epoch {epoch} cannot begin: the log holds a newer one"),
            ));
        }
        if self.segments.gaps_end() > self.log_end() {
            // An unclean election chose this log before it had copied the whole compacted part of its leader.
            threads::blocking(|| self.compaction.forget_above(self.log_end()))?;
            self.segments.end_gaps();
            self.publish_view();
        }
        self.epochs.assign(epoch, self.log_end());
        Ok(())
    }

    /// Returns the largest epoch ≤ `epoch` in the log, and the offset where it ends (KIP-101, KIP-279). The answers are
    /// Kafka's: `None` for an epoch newer than the latest; for an epoch older than all known ones, that epoch and the
    /// start of the first known one.
    pub fn end_of_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        self.epochs.end_of(epoch, self.log_end())
    }

    /// The epoch of the record at `offset`.
    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.epochs.at(offset)
    }

    /// Returns the offset up to which a read_committed consumer may read.
    pub fn last_stable(&self, high_watermark: Offset) -> Offset {
        self.producers.unstable.last_stable(high_watermark).max(self.log_start())
    }

    /// Frees the memory of transactions whose markers the high watermark has passed.
    pub fn forget_replicated_markers(&mut self, high_watermark: Offset) {
        self.producers.unstable.forget_replicated(high_watermark);
    }

    pub fn aborted(&self) -> AbortedReader {
        self.producers.aborted_reader(&self.folder, &self.published)
    }

    pub fn producer_state(&self, id: ProducerId) -> Option<ProducerState> {
        self.producers.find(id).map(|producer| producer.describe(id))
    }

    pub fn producer_states(&self) -> Vec<ProducerState> {
        self.producers.iter().map(|(id, producer)| producer.describe(id)).collect()
    }

    /// Returns the producers with an open transaction, the oldest transaction first.
    pub fn open_transactions(&self) -> impl Iterator<Item = ProducerState> {
        self.producers.unstable.open.iter().filter_map(|(_, id)| self.producer_state(*id))
    }

    /// Returns an offset below which the log holds an earlier copy of `marker`, if it knows of one. A late copy must not
    /// end the producer's next transaction (KIP-1228).
    pub fn end_of_earlier_copy(&self, marker: &TransactionMarker) -> Option<Offset> {
        self.producers.end_of_earlier_copy(marker)
    }

    /// Remembers the facts that the batch of a marker lacks. The leader calls this right after it has appended one.
    pub fn note_marker(&mut self, marker: &TransactionMarker) {
        self.producers.note_marker(marker, self.log_end());
    }

    pub fn has_marker_since(&self, producer: ProducerId, offset: Offset) -> bool {
        self.producers.markers_end(producer) > offset
    }

    /// Forgets the aborted transactions that ended below `offset`. The log must hold none of their records any more.
    pub fn forget_aborted_below(&mut self, offset: Offset) {
        self.producers.forget_aborted_below(offset, &self.folder, &self.context.remover);
    }

    pub(super) fn spill_aborted(&mut self) -> io::Result<()> {
        self.producers.spill_aborted(self.config.aborted_block_rows, &self.folder, &self.context.free_space)
    }

    /// Whether a disk error ended the writing to this log or to its whole data folder, or the log was closed.
    pub fn is_offline(&self) -> bool {
        self.offline || self.context.offline.load(Ordering::Relaxed)
    }

    pub(super) fn active(&self) -> &Arc<Segment> {
        self.segments.active()
    }

    pub(super) fn publish_view(&self) {
        self.published.publish_view(self.segments.view(&self.epochs));
    }

    pub(super) fn generation(&self) -> u64 {
        self.generation
    }

    pub(super) fn version(&self) -> LogVersion {
        LogVersion { generation: self.generation, patches: self.integrity.patches() }
    }

    /// Shows a log that was cut or rewritten to its readers, and voids the reads, flushes and passes under way.
    pub(super) fn begin_generation(&mut self) {
        self.generation += 1;
        self.recovery_point.flush_wanted_to = Offset::ZERO;
        self.show_to_readers();
        simulated::observe(self, || LogChange::Rewritten);
    }

    /// Makes all reads use this log's segments, also those under way.
    pub(crate) fn show_to_readers(&self) {
        self.publish_view();
        self.published.restart_reads();
    }

    pub(crate) fn context(&self) -> &Arc<Context> {
        &self.context
    }

    /// Whether this log itself was closed or has failed, whatever the state of its folder.
    pub(crate) fn is_closed(&self) -> bool {
        self.offline
    }

    pub(super) fn mark_closed(&mut self) {
        self.offline = true;
    }

    /// Closes the log for a move, and lets its folder delete it. Returns whether the close was clean.
    pub(crate) fn leave_folder(&mut self) -> bool {
        let is_clean = self.close().inspect_err(|error| self.go_offline_unless_transient(error)).is_ok();
        self.open_guard = None;
        is_clean
    }

    /// Takes appends again after a failed move. This opens no file and needs no space.
    pub(crate) fn return_to_folder(&mut self, open_guard: Option<OpenLogGuard>) {
        (self.offline, self.open_guard) = (false, open_guard);
    }

    pub(super) fn check_writable(&self) -> io::Result<()> {
        if self.is_offline() { Err(io::Error::other("the log is offline after a disk error")) } else { Ok(()) }
    }

    /// Takes the log offline, unless the error is one that passes: a full disk, or too many open files.
    pub(super) fn go_offline_unless_transient(&mut self, error: &io::Error) {
        if !disk::is_transient(error) {
            self.go_offline(error);
        }
    }

    pub(crate) fn go_offline(&mut self, error: &io::Error) {
        if !self.is_offline() {
            logging::error!(
                folder = %self.folder.display(), %error,
                "a disk error is final: the data folder goes offline; replace the disk and restart the node"
            );
        }
        self.offline = true;
        self.context.go_offline();
    }

    /// Takes the log offline after an error half way. Memory and disk may differ now, and only a recovery puts that
    /// right. A postponed write is no such error, because operations write the tail before they change anything.
    pub(super) fn offline_after(&mut self, error: io::Error) -> io::Error {
        if !tail::is_postponed(&error) {
            self.go_offline(&error);
        }
        error
    }
}

/// A log has one owner: it may move to another thread, but is never shared.
const _: fn() = || {
    fn owned<T: Send>() {}
    owned::<PartitionLog>();
};
