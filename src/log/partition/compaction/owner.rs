//! The parts of compaction that need the log's lock. A pass reads and writes without it, and the swap only changes
//! names.

use super::output::NewSegment;
use super::pass::{Compactable, LogVersion, Rewritten};
use super::state::CompactionState;
use crate::partition::log::PartitionLog;
use crate::segment::Segment;
use highwater_ids::Offset;
use highwater_platform::threads;
use highwater_records::validate::ValidBatches;
use highwater_wire::compaction::LeaderCompaction;
use std::io;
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
            epoch_markers: self.producer_states().iter().map(|one| ((one.id, one.epoch), OnceLock::new())).collect(),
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
        if let Err(error) = swap.commit(&self.folder) {
            self.go_offline_unless_transient(&error);
            return Err(error);
        }
        // From here on the new files belong to the log, whatever happens.
        let new: Vec<(Offset, u64)> = new.into_iter().map(NewSegment::keep).collect();
        swap.carry_out(&self.folder, &self.context.remover).map_err(|error| self.offline_after(error))?;

        let end = self.segments[indexes.end].base;
        let replacing: Vec<Arc<Segment>> = new
            .iter()
            .map(|(base, bytes)| Segment::existing(&self.context.files, &self.folder, *base, *bytes))
            .collect();
        let replaced = self.segments.replace(indexes, replacing);
        self.segments.allow_gaps_below(gaps_end);
        self.publish_view();
        // A recovery begins with a segment, and so with the snapshot at its base.
        self.snapshots.remove(old[0].base..end, |offset| !swap.new.contains(&offset));
        // Closing a removed file for the last time waits until the disk has freed its blocks.
        self.context.remover.close_later(Box::new((old, replaced)));
        is_swapped.store(true, Ordering::Release);
        Ok(true)
    }

    /// Tells whether the active segment of a compacted log must be rolled, so that its records are compacted in time.
    pub fn must_roll_for_compaction(&self, now_ms: i64) -> bool {
        self.config.compact && self.writer.age.is_old(&self.config, now_ms)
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
        match threads::blocking(|| self.compaction.raise(self.generation, to)) {
            Ok(_) => {
                self.segments.allow_gaps_below(to.gaps_end);
                self.publish_view();
                Ok(())
            }
            Err(error) => {
                self.go_offline_unless_transient(&error);
                Err(error)
            }
        }
    }

    fn version(&self) -> LogVersion {
        LogVersion { generation: self.generation, patches: self.integrity.patches() }
    }
}
