//! The leader of a mirror partition, as its link sees it: appends that keep their offsets, and a start that jumps.
//!
//! Followers replicate as always, because the batches carry this cluster's leader epochs.

use super::Partition;
use super::read::reader::unreadable;
use super::state::PartitionState;
use super::state::actions::{AppendedRecords, PendingActions};
use super::state::mirror::MirrorRules;
use super::state::role::Role;
use crate::error::PartitionError;
use crate::leader::{Effects, LeaderState};
use highwater_ids::*;
use highwater_log::config::WritePath;
use highwater_log::partition::log::PartitionLog;
use highwater_platform::clock;
use highwater_records::batch::BatchHeader;
use highwater_records::validate::ValidBatches;

/// The end of a mirror's log.
#[derive(Clone, Copy, Debug)]
pub struct MirrorTail {
    pub end: Offset,
    /// `None` if the log is empty.
    pub last_batch: Option<BatchHeader>,
}

impl Partition {
    /// Appends a source's batches, which carry `epoch` already. Some of them may be in the log after an error.
    pub fn append_mirrored(
        &self,
        records: &ValidBatches,
        epoch: LeaderEpoch,
        source_end: Offset,
    ) -> Result<(), PartitionError> {
        self.check_not_truncating()?;
        let (now, now_ms) = (clock::now(), clock::wall_ms());
        self.update(|state, actions| {
            let (log, leader) = mirroring(&mut state.log, &mut state.role, &state.mirror, epoch)?;
            let before = log.log_end();
            log.set_write_path(WritePath::PageCache);
            let outcome = log.append_as_mirror(records, source_end, now_ms);
            if outcome.is_err() {
                // The append forgets an epoch without records.
                log.begin_epoch(epoch).map_err(|error| PartitionError::Storage(error.to_string()))?;
            }
            let end = log.log_end();
            actions.flush = state.flushing.is_due_after_append(log, before);
            if end > before {
                let written = || records.headers().take_while(|header| header.end_offset() <= end);
                let bytes: usize = written().map(BatchHeader::size).sum();
                let count = written().filter(|it| !it.is_control()).map(|it| u64::from(it.record_count.unsigned_abs()));
                actions.appended = Some(AppendedRecords { bytes: bytes as u64, records: count.sum(), at_ms: now_ms });
                actions.data = true;
                state.watermarks.apply(leader.on_append(state.flushing.ends(log), bytes, now), actions);
                actions.needs_tick = leader.needs_tick() | state.flushing.keep_limits(log, now_ms, actions);
            }
            log.forget_replicated_markers(state.watermarks.high());
            outcome.map(drop).map_err(PartitionError::from)
        })
    }

    /// Empties the log and lets it begin at `start`, because the source has no records below that offset. Followers
    /// find themselves below the leader's start, and do the same.
    pub fn skip_mirrored(&self, epoch: LeaderEpoch, start: Offset) -> Result<(), PartitionError> {
        self.update(|state, actions| {
            let (log, leader) = mirroring(&mut state.log, &mut state.role, &state.mirror, epoch)?;
            if start <= log.log_end() {
                return Ok(());
            }
            let restarted = log.restart_at(start).and_then(|()| log.begin_epoch(epoch));
            // A restart that fails half-way has moved the log's offsets, too.
            if log.log_start() == start {
                leader.skip_to(start, clock::now());
                state.watermarks.apply(Effects { high_watermark: Some(start), ..Effects::default() }, actions);
                state.update_gauge_flags(actions);
                actions.needs_tick = true;
            }
            restarted.map_err(|error| PartitionError::Storage(error.to_string()))
        })
    }

    /// Returns the end of the log and its last batch. Reads from the disk.
    pub fn mirror_tail(&self, epoch: LeaderEpoch) -> Result<MirrorTail, PartitionError> {
        let (reader, start, end) = {
            let state = &mut *self.state.lock();
            let (log, _) = mirroring(&mut state.log, &mut state.role, &state.mirror, epoch)?;
            (log.reader(), log.log_start(), log.log_end())
        };
        if start == end {
            return Ok(MirrorTail { end, last_batch: None });
        }
        let chunk = reader.read(Offset(end.0 - 1), 1, end, true).map_err(unreadable)?;
        Ok(MirrorTail { end, last_batch: BatchHeader::parse(&chunk.bytes).ok() })
    }

    /// Notes the source's leader epoch in which its log continues this one, or −1 while that is in doubt.
    pub fn note_compared(&self, epoch: LeaderEpoch, source_epoch: LeaderEpoch) {
        let compared = &mut self.state.lock().compared_epochs;
        if epoch >= compared.0 {
            *compared = (epoch, source_epoch);
        }
    }

    /// Returns the source's epoch that was noted in `epoch`, or −1. `None` unless the partition is a mirror.
    pub fn compared_source_epoch(&self, epoch: LeaderEpoch) -> Option<LeaderEpoch> {
        let state = self.state.lock();
        let (own, of_source) = state.compared_epochs;
        state.is_read_only_mirror().then_some(if own == epoch { of_source } else { LeaderEpoch::NONE })
    }

    /// Returns the end that both clusters share, if this former source has records behind it that are its own.
    pub fn uncopied_tail(&self) -> Option<Offset> {
        let state = self.state.lock();
        Some(state.mirror.as_ref()?.uncopied_tail(state.log.as_ref()?)?.common_end)
    }

    /// Returns the offset from which the records are this cluster's own. `None` unless a former mirror takes writes.
    pub fn mirrored_end(&self) -> Option<Offset> {
        let state = self.state.lock();
        state.mirror.as_ref()?.end_before_cutover(state.log.as_ref()?)
    }

    /// Whether this node leads, and any next leader would have its whole log. The high watermark of an empty log does
    /// not tell that, because a skip raises it without the followers.
    pub fn is_mirror_replicated(&self) -> bool {
        let state = self.state.lock();
        state.leading(LeaderEpoch::NONE).is_ok_and(|(log, leader)| {
            let may_have_skipped = log.log_start() == log.log_end() && log.log_end() > Offset::ZERO;
            state.watermarks.high() == log.log_end() && (!may_have_skipped || leader.is_end_everywhere())
        })
    }

    /// Whether this node leads, and no next leader would have a longer log. A follower may have copied further under an
    /// earlier leader, and truncates only when it fetches from this one.
    pub fn is_end_everywhere(&self) -> bool {
        self.state.lock().leading(LeaderEpoch::NONE).is_ok_and(|(_, leader)| leader.is_end_everywhere())
    }
}

/// Cuts off a former source's own records, if the operator has allowed it. Called before the replica leads. Its
/// followers then find that they have diverged.
pub(super) fn cut_uncopied_tail(partition: &Partition, state: &mut PartitionState, actions: &mut PendingActions) {
    let (Some(rules), Some(log)) = (&state.mirror, &mut state.log) else { return };
    let (Some(to), end) = (rules.cut_before_leading(log, state.role.epoch()), log.log_end()) else { return };
    let cut = match to < log.log_start() {
        true => log.restart_at(to).map_err(|error| error.to_string()),
        false => log.truncate_to(to).map_err(|error| error.to_string()),
    };
    match cut {
        Ok(()) => logging::warn!(?partition, from = %to, to = %end, "cut off records that were never mirrored"),
        Err(error) => logging::error!(?partition, error, "cannot cut off records that were never mirrored"),
    }
    state.watermarks.fit(log);
    actions.high_watermark = true;
}

/// Returns the log and the leader's state, if this node leads in `epoch` and only the link may write.
fn mirroring<'a>(
    log: &'a mut Option<PartitionLog>,
    role: &'a mut Role,
    rules: &Option<Box<MirrorRules>>,
    epoch: LeaderEpoch,
) -> Result<(&'a mut PartitionLog, &'a mut LeaderState), PartitionError> {
    let (hint, is_mirror) = (role.hint(), rules.as_deref().is_some_and(MirrorRules::is_read_only));
    let leader = role.leader_mut().filter(|leader| is_mirror && leader.epoch() == epoch);
    log.as_mut().zip(leader).ok_or(PartitionError::NotLeader(hint))
}

#[cfg(test)]
mod tests;
