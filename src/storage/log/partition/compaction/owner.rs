//! The parts of compaction that need the log's lock. A pass reads and writes without it, and the swap only changes
//! names.

use super::output::{Destination, NewSegment};
use super::pass::{Compactable, Rewritten};
use super::prepend::{Prefix, PrefixWriter, Target};
use super::state::CompactionState;
use super::swap::Swap;
use crate::partition::change::LogChange;
use crate::partition::checkpoint::Content;
use crate::partition::log::PartitionLog;
use crate::partition::writer::segment_bytes;
use crate::segment::Segment;
use highwater_ids::Offset;
use highwater_platform::{simulated, threads};
use highwater_records::validate::ValidBatches;
use highwater_wire::compaction::LeaderCompaction;
use std::io;
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

impl PartitionLog {
    /// Returns the part of the log that may be compacted: closed segments below the last stable offset, as far as they
    /// are durable. `None` if there is none, if the topic is not compacted, or while damage waits for its repair.
    ///
    /// [`Compactable::dirtiness`] tells whether the log is due, and [`Compactable::begin_pass`] compacts it. At most
    /// one pass of a log may be under way.
    pub fn compactable(&self, high_watermark: Offset) -> Option<Compactable> {
        if !self.config.compact || self.is_offline() || !self.integrity.is_whole() {
            return None;
        }
        let end = self.last_stable(high_watermark).min(self.durability.synced_segments_end());
        let closed = self.segments.count_below(end);
        (closed > 0).then(|| Compactable {
            view: self.published.view(),
            closed,
            context: self.context.clone(),
            folder: self.folder.clone(),
            config: self.config.clone(),
            file: Arc::downgrade(&self.compaction),
            published: self.published.clone(),
            version: self.version(),
            last_of_producers: self.producers.last_offsets().collect(),
            epoch_markers: self.producers.iter().map(|(id, one)| ((id, one.epoch), OnceLock::new())).collect(),
            aborted: self.aborted(),
        })
    }

    /// Puts rewritten segments in the place of the old ones. Returns false, and changes nothing, if those have changed
    /// since the pass began.
    pub fn swap_compacted(&mut self, rewritten: Rewritten) -> io::Result<bool> {
        self.check_writable()?;
        let Rewritten { old, new, swap, version, gaps_end, is_swapped } = rewritten;
        let is_current = version == self.version() && self.integrity.is_whole() && self.config.compact;
        let Some(indexes) = self.segments.find_sealed(&old).filter(|_| is_current) else {
            swap.abandon(&self.folder);
            return Ok(false);
        };
        let end = self.segments[indexes.end].base;
        let replaced = self.swap_in(&swap, new, indexes, gaps_end)?;
        self.publish_view();
        // A recovery begins with a segment, and so with the snapshot at its base.
        self.snapshots.remove(old[0].base..end, |offset| !swap.new.contains(&offset));
        // Closing a removed file for the last time waits until the disk has freed its blocks.
        self.context.remover.close_later(Box::new((old, replaced)));
        is_swapped.store(true, Ordering::Release);
        simulated::observe(self, || LogChange::Swapped);
        Ok(true)
    }

    /// Begins to put older records in front of the log. Returns `None` while the log is not ready. It may have rolled
    /// a segment then, which needs a flush.
    pub fn begin_prefix(&mut self, new_start: Offset, high_watermark: Offset) -> io::Result<Option<PrefixWriter>> {
        self.check_writable()?;
        let old_start = self.log_start();
        let count = self.segments.partition_point(|segment| segment.base < old_start);
        if count == self.segments.len() {
            return self.roll().map(|()| None);
        }
        let end = self.segments[count].base;
        let is_settled = count == 0 || end <= high_watermark.min(self.durability.synced_segments_end());
        if !is_settled || !self.integrity.is_whole() || new_start >= old_start {
            return Ok(None);
        }
        let replaced = self.segments[..count].to_vec();
        let target = Target { generation: self.generation(), new_start, old_start, replaced, end };
        let destination = Destination::new(&self.context, &self.folder, &self.config);
        let (source, compaction) = (self.upload_source(), Arc::downgrade(&self.compaction));
        Ok(Some(PrefixWriter::new(target, destination, source, compaction, segment_bytes(&self.config))))
    }

    /// Makes the log begin with `prefix`. Returns false, and changes nothing, if its beginning has changed meanwhile.
    pub fn prepend(&mut self, prefix: Prefix) -> io::Result<bool> {
        self.check_writable()?;
        let Prefix { target, segments, swap, mut epochs, gaps_end } = prefix;
        let count = target.replaced.len();
        let is_current = (self.generation(), self.log_start()) == (target.generation, target.old_start)
            && self.segments.get(count).is_some_and(|kept| kept.base == target.end)
            && self.segments.iter().zip(&target.replaced).all(|(now, before)| Arc::ptr_eq(now, before))
            && self.integrity.is_whole();
        if !is_current {
            swap.abandon(&self.folder);
            return Ok(false);
        }
        // Retention may have removed a segment with entries in the journal, whose name a new one gets now.
        let freed = self.context.journal.release(self.id).and_then(|()| self.discarded.finish(&self.context.remover));
        // The recovery point lacks the older epochs.
        if let Err(error) = freed.and_then(|()| self.remove_recovery_point()) {
            swap.abandon(&self.folder);
            return Err(self.offline_after(error));
        }
        let replaced = self.swap_in(&swap, segments, 0..count, gaps_end)?;
        self.segments.lower_start(target.new_start);
        self.snapshots.remove(..target.end, |_| true);
        self.epochs.entries().iter().for_each(|(epoch, start)| epochs.assign(*epoch, *start));
        epochs.truncate_start(target.new_start);
        self.epochs = epochs;
        self.publish_view();
        self.context.remover.close_later(Box::new((target.replaced, replaced)));
        simulated::observe(self, || LogChange::Swapped);

        let (recovery_point, has_producers) = (self.checkpoint.recovery_point(), self.checkpoint.has_producers());
        let content = Content { recovery_point, log_start: target.new_start, has_producers };
        self.checkpoint.replace(self.generation(), content, &self.epochs).map_err(|error| self.offline_after(error))?;
        Ok(true)
    }

    /// Gives new segments their names and the place of those at `indexes`, and returns those. Readers see nothing yet.
    fn swap_in(
        &mut self,
        swap: &Swap,
        new: Vec<NewSegment>,
        indexes: Range<usize>,
        gaps_end: Offset,
    ) -> io::Result<Vec<Arc<Segment>>> {
        let committed = self.remove_sealed_recovery_point().and_then(|()| swap.commit(&self.folder));
        committed.inspect_err(|error| self.go_offline_unless_transient(error))?;
        // From here on the new files belong to the log, whatever happens.
        let new: Vec<(Offset, u64)> = new.into_iter().map(NewSegment::keep).collect();
        let is_ordered = self.context.shared_sync.orders_names;
        swap.carry_out(&self.folder, &self.context.remover, is_ordered).map_err(|error| self.offline_after(error))?;
        let open = |(base, bytes)| Segment::existing(&self.context.files, &self.folder, base, bytes);
        self.segments.allow_gaps_below(gaps_end);
        Ok(self.segments.replace(indexes, new.into_iter().map(open).collect()))
    }

    /// Tells whether the active segment of a compacted log must be rolled, so that its records are compacted in time.
    pub fn must_roll_for_compaction(&self, now_ms: i64) -> bool {
        self.config.compact && self.writer.age.is_old(&self.config, now_ms)
    }

    /// Makes the active segment of a compacted log due for a roll once it has `bytes_min`, and is half of the log. So
    /// the log's size follows its live keys, and the work of a pass is in proportion to the new records.
    pub fn end_dominant_segment(&mut self, bytes_min: u64) {
        let is_dominant = self.active().size() >= bytes_min.max(self.size_bytes() / 2);
        self.writer.age.is_ended = self.config.compact && is_dominant;
    }

    /// Returns the progress of this log's compaction.
    pub fn compaction(&self) -> CompactionState {
        self.compaction.state()
    }

    /// Prepares a follower's log for batches of a compacted leader, before they are appended.
    ///
    /// The log remembers where the leader may have gaps, durably, before it takes the first batch behind a gap. That
    /// happens at most once for each pass of the leader, and never to a follower that keeps up. An empty log also takes
    /// over what the leader knows of deletions.
    pub fn expect_compacted(&mut self, records: &ValidBatches, leader: &LeaderCompaction) -> io::Result<()> {
        let gaps_end = leader.gaps_end;
        let (mut next, mut last_gap) = (self.log_end(), Offset::ZERO);
        for header in records.headers() {
            if header.base_offset > next {
                last_gap = header.base_offset;
            }
            next = header.end_offset();
        }
        let mut to = CompactionState::default();
        if last_gap > Offset::ZERO && last_gap <= gaps_end && gaps_end > self.segments.gaps_end() {
            to.gaps_end = gaps_end;
        }
        let own = self.compaction();
        if self.log_start() == self.log_end()
            && (leader.deletions_end > own.deletions_end || leader.removed_tombstones_end > own.removed_tombstones_end)
        {
            to.deletions_end = leader.deletions_end;
            to.removed_tombstones_end = leader.removed_tombstones_end;
        }
        if to == CompactionState::default() {
            return Ok(());
        }
        let raised = threads::blocking(|| self.compaction.raise(self.generation(), to));
        raised.inspect_err(|error| self.go_offline_unless_transient(error))?;
        self.segments.allow_gaps_below(to.gaps_end);
        self.publish_view();
        Ok(())
    }
}
