//! Takes in the source's responses for one partition: finds the place to go on from, compares, and appends. Every
//! function here may wait for the disk.
//!
//! Older Kafka releases can compact away the last batch of a log. No client can then reach the log's end until the
//! source gets one more record.

use super::batches;
use super::context::CopyContext;
use super::copy::{Cursor, PartitionCopy, Phase};
use crate::source::error::SourceError;
use crate::source::offsets::OFFSET_MAX;
use highwater_ids::*;
use highwater_metadata::image::Image;
use highwater_metadata::image::mirrors::Fault;
use highwater_metadata::purges::is_repartition;
use highwater_platform::bugs::{self, Bug};
use highwater_platform::clock;
use highwater_records::batch::BatchAt;
use highwater_records::error::RecordError;
use highwater_records::validate::ValidBatches;
use highwater_replica::error::PartitionError;
use highwater_replica::partition::Partition;
use highwater_replica::status::PartitionStatus;
use highwater_wire::forks::ForkRow;
use kafka_protocol::messages::fetch_response::PartitionData;
use std::ops::Range;
use std::time::Duration;

/// A shorter source counts as truncated only after this time, because a new leader's end may lag.
///
/// A deposed leader also ends below our end, so the source's in-sync replicas must have confirmed its epoch too.
const SHORTER_PATIENCE: Duration = Duration::from_secs(3);
/// A new leader waits this long before it compares the keys, so that a rolling restart reads the source only once.
const INHERITED_DOUBT_PAUSE: Duration = Duration::from_secs(30 * 60);
const SHORT_PAUSE: Duration = Duration::from_millis(100);
const ERROR_PAUSE: Duration = Duration::from_secs(1);

/// The fetcher's next step for a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Fetch {
        offset: Offset,
        last_epoch: Option<LeaderEpoch>,
        after: Duration,
    },
    /// Asks for the source's start and end after a pause.
    Locate(Duration),
    /// Asks for them at once, and has the source's replicas confirm that the leader is not deposed.
    Confirm,
}

/// The source's log, as its leader has described it.
pub(super) struct SourceLog {
    pub offsets: Range<Offset>,
    pub forks: Vec<ForkRow>,
    /// The source's replicas have confirmed that the leader is not deposed.
    pub is_confirmed: bool,
}

/// One response being taken in, under the cursor's lock.
struct Receiver<'a> {
    copy: &'a PartitionCopy,
    context: &'a CopyContext,
    image: &'a Image,
    cursor: &'a mut Cursor,
    partition: &'a Partition,
    status: PartitionStatus,
    now_ms: i64,
}

impl PartitionCopy {
    /// Finds the offset to fetch from.
    pub(super) fn locate(&self, context: &CopyContext, source_epoch: LeaderEpoch, log: SourceLog) -> Step {
        self.gate.lock().holds_fetches = false;
        self.receive(context, |receiver| {
            // Within one epoch the comparison is enough, and the last epoch may be what the source has refused.
            if receiver.cursor.source_epoch == source_epoch {
                receiver.cursor.last_source_epoch = None;
            }
            (receiver.cursor.phase, receiver.cursor.source_epoch) = (Phase::Locating, source_epoch);
            receiver.locate(log)
        })
    }

    /// Takes the response to a fetch from `asked`. `is_quiet` says that the whole response had no records.
    pub(super) fn take(
        &self,
        context: &CopyContext,
        (source_epoch, asked): (LeaderEpoch, Offset),
        data: PartitionData,
        is_quiet: bool,
    ) -> Step {
        self.receive(context, |receiver| {
            if (receiver.cursor.source_epoch, receiver.cursor.phase.fetch_offset()) != (source_epoch, Some(asked)) {
                return Ok(Step::Locate(SHORT_PAUSE));
            }
            receiver.take(data, is_quiet)
        })
    }

    fn receive(&self, context: &CopyContext, work: impl FnOnce(&mut Receiver<'_>) -> Result<Step, String>) -> Step {
        let mut cursor = self.cursor.lock();
        let image = context.quorum.image();
        let Some((partition, status)) = self.leader(context) else { return Step::Locate(SHORT_PAUSE) };
        cursor.follow_attempt(&image, self.id);
        if cursor.finding.is_some() || !self.is_active(&image) {
            return Step::Locate(SHORT_PAUSE);
        }
        let (cursor, partition, now_ms) = (&mut *cursor, &*partition, clock::wall_ms());
        let outcome =
            work(&mut Receiver { copy: self, context, image: &image, cursor: &mut *cursor, partition, status, now_ms });
        let is_compared = matches!(cursor.phase, Phase::Copying { .. });
        self.meter.lock().is_compared = is_compared;
        partition.note_compared(self.epoch, if is_compared { cursor.source_epoch } else { LeaderEpoch::NONE });
        if is_compared {
            cursor.compared_epoch = cursor.source_epoch;
        }
        outcome.inspect_err(|error| self.note_error(error)).unwrap_or(Step::Locate(ERROR_PAUSE))
    }
}

impl Cursor {
    /// Forgets a seal and a fault once the image has moved on from them.
    pub(super) fn follow_attempt(&mut self, image: &Image, id: TopicPartition) {
        if let Some(partition) = image.mirrors.partition(id).filter(|partition| partition.attempt != self.attempt) {
            (self.attempt, self.seal, self.finding) = (partition.attempt, None, None);
        }
    }
}

impl Receiver<'_> {
    fn locate(&mut self, SourceLog { offsets, forks, is_confirmed }: SourceLog) -> Result<Step, String> {
        let (start, end) = (offsets.start.min(offsets.end), offsets.end);
        let tail = self.partition.mirror_tail(self.copy.epoch).map_err(local)?;
        if let Some(common_end) = self.partition.uncopied_tail() {
            return Ok(self.fail(Fault::UncopiedTail { common_end, end: tail.end }));
        }
        if !std::mem::replace(&mut self.cursor.has_located, true) {
            self.take_over(start, end);
        }
        self.copy.meter.lock().note_copied_end(tail.end);
        self.observe(start, end);
        if end < tail.end {
            if clock::now().duration_since(*self.cursor.shorter_since.get_or_insert_with(clock::now)) < SHORTER_PATIENCE
            {
                return Err(format!("the source ends at offset {end}, below this copy's end {}", tail.end));
            }
            return Ok(if is_confirmed { self.fail(Fault::Diverged { end: tail.end }) } else { Step::Confirm });
        }
        self.cursor.shorter_since = None;
        // Without an id, only a common batch tells retention from a recreated topic.
        let has_id =
            self.image.mirrors.topics.get(&self.copy.id.topic).is_some_and(|it| !it.source_topic_id.0.is_nil());
        if !has_id && start == tail.end && self.status.log_start < tail.end && !self.may_give_up_records() {
            return Ok(self.fail(Fault::Overtaken { end: tail.end, source_start: start }));
        }
        if start >= tail.end && self.status.log_start < tail.end && self.has_lost_ours(&forks, tail.end)? {
            return Ok(self.fail(Fault::Diverged { end: tail.end }));
        }
        self.cursor.newest_fork = forks.iter().map(|(epoch, _)| *epoch).max().unwrap_or(LeaderEpoch(0));
        self.cursor.phase = match tail.last_batch {
            _ if start > tail.end => Phase::Skipping { from: start },
            Some(ours) if start < tail.end => Phase::Comparing { from: ours.base_offset.max(start), ours },
            _ => Phase::Copying { from: tail.end },
        };
        if start > tail.end && start == end {
            if let Some(step) = self.skip(start)? {
                return Ok(step);
            }
            self.cursor.phase = Phase::Copying { from: start };
        }
        Ok(self.fetch(Duration::ZERO))
    }

    /// Whether the source has forked below our `end` since it was last seen to continue this log. That is all that
    /// tells lost records from deleted ones, once the source has no batch left to compare.
    fn has_lost_ours(&self, forks: &[ForkRow], end: Offset) -> Result<bool, String> {
        let compared = Some(self.cursor.compared_epoch).filter(|epoch| epoch.0 > 0);
        let Some(passed) = compared.or(self.image.passed_fork(self.copy.id)) else { return Ok(false) };
        let later = Vec::from_iter(forks.iter().filter(|(epoch, _)| *epoch > passed).map(|(_, offset)| *offset));
        if later.contains(&None) {
            return Err("the source has had an unclean election, and does not know yet what it has lost".to_string());
        }
        Ok(later.into_iter().flatten().any(|offset| offset < end))
    }

    /// Finds out how far earlier leaders have got, at this leader's first contact with the source.
    ///
    /// Doubts are not stored. So every new leader doubts a compacted partition whose copy is older than
    /// `delete.retention.ms`, or was reversed.
    fn take_over(&mut self, start: Offset, end: Offset) {
        let Some(topic) = self.image.mirrors.topics.get(&self.copy.id.topic) else { return };
        let is_reversed = self.image.mirrors.partition(self.copy.id).is_some_and(|it| it.reversal.is_some());
        if self.status.log_end == Offset::ZERO && self.cursor.attempt == 0 {
            self.cursor.backlog = Some(start..end);
            self.copy.meter.lock().is_first_leader = true;
        }
        // An earlier leader may have died between a gap and its comparison. A reversed topic has values that are older
        // than its link.
        let config = self.context.configs(self.image).topic_config(&self.copy.topic);
        let is_old = is_reversed || self.now_ms.saturating_sub(topic.since_ms) > config.delete_retention_ms;
        if config.compact && is_old && self.status.log_end > self.status.log_start {
            self.copy.keys.lock().doubt(self.status.log_end, clock::now() + INHERITED_DOUBT_PAUSE);
        }
    }

    fn take(&mut self, data: PartitionData, is_quiet: bool) -> Result<Step, String> {
        let diverged = Fault::Diverged { end: self.status.log_end };
        if data.diverging_epoch.end_offset >= 0 {
            return Ok(self.fail(diverged));
        }
        let (start, end) = (Offset(data.log_start_offset.max(0)), Offset(data.high_watermark));
        if start > end || end >= OFFSET_MAX {
            return Err(SourceError::malformed(format!("its log spans the offsets {start} to {end}")).to_string());
        }
        if end < self.status.log_end {
            return Ok(Step::Locate(SHORT_PAUSE));
        }
        self.observe(start, end);
        let theirs = match batches::whole_batches(data.records.unwrap_or_default()) {
            Err(RecordError::UnsupportedMagic(0 | 1)) => {
                return Ok(self.fail(Fault::OldFormat { at: self.status.log_end }));
            }
            other => other.map_err(|error| SourceError::malformed(error).to_string())?,
        };
        let Some(theirs) = theirs else { return self.take_nothing(is_quiet) };
        let Some(first) = theirs.headers().next().copied() else { return self.take_nothing(is_quiet) };
        if first.base_offset > end || self.cursor.phase.fetch_offset().is_some_and(|from| first.end_offset() <= from) {
            return Err(SourceError::malformed("it has batches outside the offsets that were asked for").to_string());
        }
        // Kafka notes its high watermark before it reads, so the last batches may lie above it. They come again.
        let committed = theirs.batches.partition_point(|batch| batch.header.end_offset() <= end);
        if committed == 0 {
            return Ok(self.fetch(SHORT_PAUSE));
        }
        match self.cursor.phase {
            Phase::Comparing { ours, .. } if !batches::continues(&ours, &first) => return Ok(self.fail(diverged)),
            // Compaction has removed the proof. A source that has lost our last records has other keys.
            Phase::Comparing { ours, .. }
                if (first.base_offset, first.crc) != (ours.base_offset, ours.crc) && self.is_compacted() =>
            {
                let mut keys = self.copy.keys.lock();
                // Each site compacts a quiet partition's last batch in its own way, so a new leader keeps its pause.
                if first.base_offset != ours.base_offset || !keys.is_in_doubt() {
                    keys.doubt(self.status.log_end, clock::now());
                }
                // The source's new leader may lack records that an earlier comparison has found.
                if self.cursor.source_epoch != self.cursor.compared_epoch {
                    keys.forget_proof(clock::now() + INHERITED_DOUBT_PAUSE);
                }
            }
            // The source's log may start inside a batch, and a log holds only whole ones.
            Phase::Skipping { from } => {
                if let Some(step) = self.skip(from.min(first.base_offset))? {
                    return Ok(step);
                }
            }
            _ => {}
        }
        let skips = bugs::is(Bug::LinkSkipsBatch) && matches!(self.cursor.phase, Phase::Comparing { .. });
        self.cursor.phase = Phase::Copying { from: self.status.log_end };
        let known = theirs.batches.partition_point(|batch| batch.header.end_offset() <= self.status.log_end);
        let known = (known + usize::from(skips)).min(committed);
        match &theirs.batches[known..committed] {
            [] => Ok(self.fetch(Duration::ZERO)),
            [next, ..] if next.header.base_offset < self.status.log_end => Ok(self.fail(diverged)),
            fresh => self.append(&theirs, fresh, end),
        }
    }

    fn take_nothing(&mut self, is_quiet: bool) -> Result<Step, String> {
        // Compaction has removed our last batch at the source, and no other follows it.
        if is_quiet && matches!(self.cursor.phase, Phase::Comparing { .. }) && self.is_compacted() {
            self.cursor.phase = Phase::Copying { from: self.status.log_end };
        }
        Ok(self.fetch(Duration::ZERO))
    }

    fn append(&mut self, theirs: &ValidBatches, fresh: &[BatchAt], source_end: Offset) -> Result<Step, String> {
        let before = self.status.log_end;
        if self.is_sealed() {
            self.context.findings.notify_one();
            return Ok(self.fetch(SHORT_PAUSE));
        }
        let fresh = match self.is_schedule() {
            true => self.copy.gate.lock().admit(self.cursor.source_epoch, fresh, clock::now()),
            false => fresh,
        };
        if fresh.is_empty() {
            return Ok(self.fetch(Duration::ZERO));
        }
        if self.status.log_start == before {
            self.cursor.first_append_ms = self.now_ms;
        } else if let Some(last) = fresh.last()
            && batches::lacks_records(fresh, before)
            && self.may_miss_tombstones()
        {
            self.copy.keys.lock().doubt(last.header.end_offset(), clock::now());
        }
        let ours = batches::stamped(&theirs.bytes, fresh, (before, self.status.last_epoch), self.copy.epoch);
        let ours = ours.map_err(|error| SourceError::malformed(error).to_string())?;
        self.partition.append_mirrored(&ours, self.copy.epoch, source_end).map_err(|error| {
            // Some of the batches may be in the log.
            (self.cursor.phase, self.cursor.last_source_epoch) = (Phase::Locating, None);
            local(error)
        })?;
        if let Some(last) = fresh.last().map(|batch| batch.header) {
            self.cursor.phase = Phase::Copying { from: last.end_offset() };
            self.cursor.last_source_epoch = Some(last.leader_epoch).filter(|epoch| epoch.0 >= 0);
            let mut meter = self.copy.meter.lock();
            meter.note_copied_end(last.end_offset());
            meter.count(ours.bytes.len() as u64, last.end_offset().0.abs_diff(before.0), self.now_ms);
        }
        Ok(self.fetch(Duration::ZERO))
    }

    /// Lets the log begin at `start`. Returns the next step instead if it may not.
    fn skip(&mut self, start: Offset) -> Result<Option<Step>, String> {
        let end = self.status.log_end;
        if start <= end {
            return Ok(None);
        }
        if !self.may_skip(start) {
            return Ok(Some(self.fail(Fault::Overtaken { end, source_start: start })));
        }
        if self.is_sealed() {
            return Ok(Some(Step::Locate(SHORT_PAUSE)));
        }
        // The skip deletes the records below `end`, which may be pending here.
        if self.is_schedule()
            && self.status.log_start < end
            && self.copy.gate.lock().admit_start(self.cursor.source_epoch, end, clock::now()) < end
        {
            return Ok(Some(Step::Locate(ERROR_PAUSE)));
        }
        // The new end releases the offsets of the job's earlier stage. Under steady purges the newest start may never
        // be admitted, so the log goes as far as it may.
        let (wanted, start) = (start, self.copy.admit_purge(self.image, self.cursor.source_epoch, start));
        if start <= end {
            return Ok(Some(Step::Locate(ERROR_PAUSE)));
        }
        if end > Offset::ZERO {
            let (topic, partition) = (&*self.copy.topic, self.copy.id.partition);
            logging::warn!(topic, partition, from = %end, to = %start, "a mirror skips records that its source has deleted");
        }
        self.partition.skip_mirrored(self.copy.epoch, start).map_err(local)?;
        (self.status.log_start, self.status.log_end, self.cursor.last_source_epoch) = (start, start, None);
        self.status.last_epoch = LeaderEpoch::NONE;
        self.copy.meter.lock().note_copied_end(start);
        Ok((start < wanted).then_some(Step::Locate(ERROR_PAUSE)))
    }

    /// Whether the copy may go on without the records below `start`, which the source has deleted.
    fn may_skip(&self, start: Offset) -> bool {
        // A link that was created a little later would not have had these records either.
        self.cursor.backlog.as_ref().is_some_and(|backlog| start <= backlog.end) || self.may_give_up_records()
    }

    /// Whether an operator has agreed to go on without the records that the source has deleted, or need not agree.
    fn may_give_up_records(&self) -> bool {
        let may_skip_from = self.image.mirrors.partition(self.copy.id).and_then(|it| it.may_skip_from);
        let is_protected = self.image.is_protected(&self.copy.topic) && self.status.log_start < self.status.log_end;
        let may_skip_from = may_skip_from.filter(|_| !is_protected);
        // Kafka Streams and schedules delete the records of these topics as soon as they have passed them on.
        may_skip_from >= Some(self.status.log_end) || is_repartition(&self.copy.topic) || self.is_schedule()
    }

    fn is_schedule(&self) -> bool {
        self.image.schedule_target(&self.copy.topic).is_some()
    }

    /// Whether the source may have removed a tombstone for a value that this log holds. It keeps a tombstone for
    /// `delete.retention.ms` after it has removed the value, so that time must have passed since the value was copied,
    /// and since the tombstone was written.
    fn may_miss_tombstones(&self) -> bool {
        let kept_ms = self.context.configs(self.image).topic_config(&self.copy.topic).delete_retention_ms;
        let safe_ms = self.copy.meter.lock().complete_ms().max(self.cursor.first_append_ms);
        self.now_ms.saturating_sub(safe_ms) >= kept_ms
    }

    fn is_compacted(&self) -> bool {
        self.context.configs(self.image).topic_config(&self.copy.topic).compact
    }

    fn is_sealed(&self) -> bool {
        self.cursor.seal.is_some() || self.image.mirrors.partition(self.copy.id).is_none_or(|it| it.seal.is_some())
    }

    fn observe(&self, start: Offset, end: Offset) {
        let mut meter = self.copy.meter.lock();
        meter.source_start = start;
        meter.note_source_end(end, self.now_ms);
    }

    fn fetch(&self, after: Duration) -> Step {
        let last_epoch = self.cursor.last_source_epoch.filter(|_| matches!(self.cursor.phase, Phase::Copying { .. }));
        self.cursor.phase.fetch_offset().map_or(Step::Locate(after), |offset| Step::Fetch { offset, last_epoch, after })
    }

    fn fail(&mut self, fault: Fault) -> Step {
        self.copy.fail(self.context, self.cursor, fault);
        Step::Locate(ERROR_PAUSE)
    }
}

fn local(error: PartitionError) -> String {
    format!("cannot store the source's records on this broker: {error}")
}
