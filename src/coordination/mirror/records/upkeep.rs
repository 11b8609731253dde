//! The leader's duties besides fetching: it follows the source's log start, seals the partition in a cut-over, reports
//! its findings, and ends the transactions that a failover left open.
//!
//! In a failover, the seal waits until the in-sync replicas, and at least `min.insync.replicas`, have reported the
//! log's end. A replica that has copied further under an earlier leader could otherwise be elected with records behind
//! the seal.

use super::context::CopyContext;
use super::copy::{Cursor, PartitionCopy, Phase};
use highwater_ids::Offset;
use highwater_metadata::history::Position;
use highwater_metadata::image::Image;
use highwater_metadata::image::mirrors::{MirrorState, Seal};
use highwater_metadata::levels::Feature;
use highwater_metadata::mirror_change::{LeaderReport, MirrorChange};
use highwater_platform::clock;
use highwater_replica::partition::Partition;
use highwater_replica::status::PartitionStatus;

impl PartitionCopy {
    /// Returns the report that the image does not show yet. May wait for the disk.
    pub(super) fn keep_up(&self, context: &CopyContext) -> Option<MirrorChange> {
        let mut cursor = self.cursor.lock();
        if cursor.has_aborted {
            return None;
        }
        let image = context.quorum.image();
        let (topic, mirrored) = (image.mirrors.topics.get(&self.id.topic)?, image.mirrors.partition(self.id)?);
        let (partition, status) = self.leader(context)?;
        let view = image.partition(self.id).filter(|view| view.leader_epoch == self.epoch)?;
        if mirrored.is_writable {
            cursor.has_aborted = partition.mirrored_end().is_some_and(|end| abort_below(&partition, end));
            return None;
        }
        cursor.follow_attempt(&image, self.id);
        if cursor.finding == Some(LeaderReport::MissedTombstones) && topic.needs_new_copy {
            cursor.finding = None;
        }
        self.follow_start(&image, &cursor, &partition, &status);
        if !topic.is_copying() {
            cursor.backlog = cursor.backlog.take().map(|backlog| backlog.start..backlog.start);
            if mirrored.fault.is_none() {
                self.meter.lock().note_copied_end(status.log_end);
            }
        }
        // An empty log does not show that its copy has begun. The count of attempts tells the next leader, which then
        // skips no records that the source has got and deleted since.
        let has_begun_unseen = mirrored.attempt == 0
            && status.log_end == Offset::ZERO
            && cursor.backlog.as_ref().is_some_and(|backlog| backlog.start == Offset::ZERO);

        let here = self.seal_here(&cursor, &status);
        let is_replicated = partition.is_mirror_replicated();
        let is_compared = matches!(cursor.phase, Phase::Copying { .. });
        let report = match (&topic.state, mirrored.seal.or(cursor.seal)) {
            // A promotion seals at the source's end, so only a failover can meet a longer log.
            (MirrorState::FailingOver, _) if is_replicated && partition.is_end_everywhere() => {
                LeaderReport::Sealed(*cursor.seal.insert(here))
            }
            (MirrorState::FailingOver, _) => return None,
            _ if cursor.finding.is_some() => cursor.finding.filter(|_| mirrored.fault.is_none())?,
            (MirrorState::Promoting, Some(seal)) => {
                let has_moved =
                    here.source_end > Some(seal.end) || (is_compared && here.source_epoch != seal.source_epoch);
                match has_moved || seal.end != status.log_end || !seal.holds_in(view) {
                    true => LeaderReport::Unsealed,
                    false => mirrored.seal.is_none().then_some(LeaderReport::Sealed(seal))?,
                }
            }
            (MirrorState::Promoting, None) => {
                let is_complete = here.source_end == Some(here.end) && status.last_stable == here.end;
                let has_all_keys = !self.keys.lock().holds_promotion();
                (is_compared && is_replicated && is_complete && has_all_keys)
                    .then(|| LeaderReport::Sealed(*cursor.seal.insert(here)))?
            }
            (MirrorState::Mirroring | MirrorState::Paused, _) if has_begun_unseen => LeaderReport::Unsealed,
            (MirrorState::Mirroring | MirrorState::Paused, _) if is_compared => {
                let is_news = image.passed_fork(self.id).is_some_and(|stored| stored != cursor.newest_fork);
                is_news.then_some(LeaderReport::PassedFork(cursor.newest_fork))?
            }
            _ => return None,
        };
        Some(MirrorChange::Report { partition: self.id, leader_epoch: self.epoch, attempt: cursor.attempt, report })
    }

    /// Returns the start that this log has followed, unless the image has it. The source may have purged those records,
    /// and a replica that is down would bring them back. A tiered partition commits its start by itself.
    pub(super) fn unstored_purge(&self, context: &CopyContext, image: &Image) -> Option<Position> {
        let stored = image.purges.of(self.id).last().map_or(Offset::ZERO, |purge| purge.offset);
        let source_start = self.meter.lock().source_start;
        if source_start == stored
            || !image.allows(Feature::StoredPurges)
            || !image.mirrors.is_read_only(self.id.topic)
            || image.configs.is_tiered(&self.topic)
        {
            return None;
        }
        let offset = self.leader(context)?.1.log_start.min(source_start);
        let purge = Position { partition: self.id, epoch: self.epoch, offset };
        (offset > Offset::ZERO && !image.purges.covers(purge)).then_some(purge)
    }

    fn seal_here(&self, cursor: &Cursor, status: &PartitionStatus) -> Seal {
        let source_end = self.meter.lock().source_end;
        Seal { end: status.log_end, leader_epoch: self.epoch, source_epoch: cursor.compared_epoch, source_end }
    }

    /// Deletes the records that the source has deleted. A copy that has stopped keeps all it has, for a failover.
    fn follow_start(&self, image: &Image, cursor: &Cursor, partition: &Partition, status: &PartitionStatus) {
        let mut start = self.meter.lock().source_start.min(status.high_watermark);
        if start > status.log_start && image.schedule_target(&self.topic).is_some() {
            let (mut gate, now) = (self.gate.lock(), clock::now());
            start = gate.admit_start(cursor.source_epoch, start, now).min(gate.settled_start(image, &self.topic, now));
        } else if start > status.log_start {
            start = self.admit_purge(image, cursor.source_epoch, start);
        }
        if start > status.log_start
            && matches!(cursor.phase, Phase::Copying { .. })
            && let Err(error) = partition.delete_records(start)
        {
            logging::debug!(?partition, %error, "cannot follow the source's log start yet");
        }
    }
}

/// Aborts the source's open transactions, because their coordinator is in the other cluster. Returns whether none is
/// left.
fn abort_below(partition: &Partition, mirrored_end: Offset) -> bool {
    let Ok((epoch, open)) = partition.open_transactions() else { return false };
    let mut of_source = open.iter().filter(|it| it.transaction_start.is_some_and(|start| start < mirrored_end));
    of_source.all(|producer| {
        logging::info!(?partition, producer = %producer.id, "aborting a transaction that a failover left open");
        partition.abort_transaction(producer, epoch).is_ok()
    })
}
