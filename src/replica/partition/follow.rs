//! The following side of a partition: where its next fetch begins, and how it handles the leader's answers.

use super::Partition;
use super::state::integrity::AllowedFetches;
use super::state::{PartitionState, PendingActions, Role, epoch_before};
use super::tier::must_restart_to_follow;
use crate::error::FollowError;
use crate::request::{Fetched, Position};
use crate::truncation::{self, Truncation};
use highwater_config::topic::Durability;
use highwater_ids::*;
use highwater_log::damage::Damage;
use highwater_log::error::{AppendError, TruncateError};
use highwater_log::partition::compaction::state::CompactionState;
use highwater_log::partition::log::PartitionLog;
use highwater_metadata::image::topics::Partition as PartitionImage;
use highwater_platform::clock;
use highwater_records::validate::ValidBatches;
use highwater_telemetry::traffic::totals;
use highwater_wire::compaction::FollowerCompaction;
use std::sync::atomic::Ordering;

impl Partition {
    /// Returns where the next fetch begins. `None` if this replica does not follow in `epoch`, if its log is offline,
    /// or if its damage must be reported or its log must begin at the tiered end first.
    pub(crate) fn position(&self, epoch: LeaderEpoch) -> Option<Position> {
        self.update(|state, actions| {
            let (durability, refused) = (state.durability, state.refused);
            let allowed = if state.leader_epoch == epoch { self.repair(state, actions) } else { AllowedFetches::All };
            let (log, offset): (&PartitionLog, _) = match allowed {
                AllowedFetches::All => {
                    if state.tier.is_some()
                        && following(state, epoch).is_ok()
                        && must_restart_to_follow(state, &self.node)
                    {
                        actions.tier = true;
                        return None;
                    }
                    let log = following(state, epoch).ok()?;
                    let end = log.log_end();
                    (log, end)
                }
                AllowedFetches::Fill(offset) => (state.log.as_ref()?, offset),
                AllowedFetches::Wait => return None,
            };
            // The fetch acks everything below its offset. That must be on the disk, repaired records included.
            let is_durable = log.durable_end() >= offset && !log.has_unsynced_patches();
            let position = Position {
                leader_epoch: epoch,
                offset,
                last_fetched_epoch: epoch_before(log, offset),
                log_start: log.log_start(),
                needs_flush: durability == Durability::Sync && !is_durable,
                refused,
                fills: matches!(allowed, AllowedFetches::Fill(_)),
                compaction: reported(log),
            };
            state.fetch_offset = offset;
            Some(position)
        })
    }

    /// Returns whether this replica follows in `epoch`, even if it cannot fetch now. It may have to report damage to
    /// the controller first, or damage was found while an answer was on its way. Such a wait may end without a new
    /// epoch or another role, and then nobody would tell the fetcher to start again.
    pub(crate) fn still_follows(&self, epoch: LeaderEpoch) -> bool {
        let guard = self.state.lock();
        let is_online = guard.log.as_ref().is_some_and(|log| !log.is_offline());
        is_online && matches!(guard.role, Role::Follower) && guard.leader_epoch == epoch
    }

    /// Appends the records that the leader sent. Returns true if the next fetch begins elsewhere.
    pub(crate) fn on_fetched(&self, epoch: LeaderEpoch, fetched: Fetched) -> Result<bool, FollowError> {
        totals::add_replication_in(fetched.records.len() as u64);
        let outcome = self.append_fetched(epoch, fetched);
        let refused = outcome.as_ref().is_err_and(FollowError::is_suspicious);
        // The next fetch reports the refusal, and the leader then checks its own log.
        self.state.lock().refused = refused;
        outcome
    }

    fn append_fetched(&self, epoch: LeaderEpoch, fetched: Fetched) -> Result<bool, FollowError> {
        let batches = if fetched.records.is_empty() { None } else { Some(ValidBatches::from_leader(fetched.records)?) };
        let now_ms = clock::wall_ms();
        self.update(|state, actions| {
            if state.is_filling(epoch) {
                return self.fill(state, batches.as_ref(), fetched.compaction.gaps_end, actions);
            }
            let (is_page_cache, asked) = (state.durability == Durability::PageCache, state.fetch_offset);
            let mut flush = false;
            // A tiered replica keeps its committed records until it has seen them in the bucket itself.
            let is_committed = state.unclean_epoch.is_none() && state.high_watermark >= fetched.log_start;
            let kept_from =
                state.tier.as_ref().filter(|_| state.in_sync || is_committed).map(|tier| tier.deleted_end());
            let leader_start = kept_from.map_or(fetched.log_start, |kept| kept.min(fetched.log_start));
            let log = following(state, epoch)?;
            let (start_before, before) = (log.log_start(), log.log_end());
            let newer = batches.iter().flat_map(|b| b.headers()).find(|header| header.leader_epoch > epoch);
            if let Some(header) = newer {
                return Err(FollowError::NewerEpoch { given: header.leader_epoch, followed: epoch });
            }
            if let Some(batches) = batches
                && let Some(first) = batches.batches.first()
            {
                let base = first.header.base_offset;
                let is_empty = start_before == before;
                if is_empty && base < before {
                    // The leader's log starts inside a batch, and only whole batches are sent.
                    log.restart_at(base)?;
                }
                let end = log.log_end();
                if base > end && asked != before {
                    // This answers an earlier fetch, so the records in between may exist.
                    return Err(AppendError::NotContiguous { given: base, end }.into());
                }
                log.expect_compacted(&batches, &fetched.compaction)?;
                log.append_as_follower(&batches, now_ms)?;
                flush = is_page_cache && log.has_rolled_at(end);
                if log.log_start() < before && is_empty {
                    log.advance_log_start(before)?;
                }
            }
            let end = log.log_end();
            // A leader's log never starts above its high watermark. An answer that says so is not acted on.
            if leader_start > log.log_start() && leader_start <= fetched.high_watermark {
                if leader_start > end {
                    log.restart_at(leader_start)?;
                } else {
                    log.advance_log_start(leader_start)?;
                }
            }
            let (start, end) = (log.log_start(), log.log_end());
            let high_watermark = fetched.high_watermark.min(end).max(state.high_watermark).max(start);
            // Consumers may wait at this follower as well (KIP-392).
            actions.high_watermark = high_watermark > state.high_watermark;
            actions.flush = flush;
            state.high_watermark = high_watermark;
            if let Some(log) = &mut state.log {
                log.forget_replicated_markers(high_watermark);
            }
            state.tombstones_needed_from = state.tombstones_needed_from.max(fetched.compaction.tombstones_needed_from);
            actions.needs_tick = state.keep_flush_limits(now_ms, actions);
            // A new log start needs another fetch as well, because the leader's deletion of records waits to hear of
            // it.
            Ok((start, end) != (start_before, before))
        })
    }

    /// Truncates this log to where it diverges from the leader's.
    pub(crate) fn on_diverging(&self, epoch: LeaderEpoch, answer: (LeaderEpoch, Offset)) -> Result<(), FollowError> {
        self.while_truncating(|state, actions| self.truncate_to_leader(state, epoch, answer, actions))
    }

    /// Handles a leader that has no records at our end. Restarts this log at the leader's log start if we are below it.
    pub(crate) fn on_out_of_range(&self, epoch: LeaderEpoch, leader_start: Offset) -> Result<(), FollowError> {
        self.while_truncating(|state, actions| self.restart_at_leader(state, epoch, leader_start, actions))
    }

    /// Empties this log, so that all of it is copied again. It may hold values that were deleted while this replica was
    /// none of the partition's, and no replica has their tombstones any more. The leader asks for this only outside of
    /// the ISR.
    pub(crate) fn on_missed_deletions(&self, epoch: LeaderEpoch, leader_start: Offset) -> Result<(), FollowError> {
        let image = self.node.image.load();
        let is_needed =
            |view: &PartitionImage| view.isr.iter().chain(&view.elr).any(|broker| *broker == self.node.broker);
        let is_needed = image.partition(self.id).is_none_or(is_needed);
        self.while_truncating(|state, _| {
            let log = following(state, epoch)?;
            if is_needed {
                return Err(FollowError::Superseded);
            }
            logging::warn!(
                partition = ?self, from = %log.log_start(), to = %log.log_end(),
                "this copy missed deletions of a compacted topic, so it is emptied and copied again from the leader"
            );
            log.restart_at(leader_start)?;
            state.high_watermark = leader_start;
            Ok(())
        })
    }

    pub(super) fn while_truncating<T>(&self, cut: impl FnOnce(&mut PartitionState, &mut PendingActions) -> T) -> T {
        self.is_truncating.store(true, Ordering::Release);
        let done = self.update(cut);
        self.is_truncating.store(false, Ordering::Release);
        done
    }

    fn truncate_to_leader(
        &self,
        state: &mut PartitionState,
        epoch: LeaderEpoch,
        answer: (LeaderEpoch, Offset),
        actions: &mut PendingActions,
    ) -> Result<(), FollowError> {
        if state.is_filling(epoch) {
            // The logs already differ below the damage, so nobody can use the records behind it.
            return if self.cut_damage(state, actions) { Ok(()) } else { Err(FollowError::Superseded) };
        }
        let (high_watermark, unclean_epoch, is_mirror) =
            (state.high_watermark, state.unclean_epoch, state.mirror.is_some());
        let may_go_back = has_only_skipped(state);
        let log = following(state, epoch)?;
        if let Some((newest, from)) = log.latest_epoch().filter(|(newest, _)| *newest > epoch) {
            let reason = format!("the log has leader epoch {newest}, but the newest that ever led is {epoch}");
            // If this node's image is out of date, the leader may be an old one, so the log is not marked as damaged.
            if self.node.is_caught_up(&self.node.image.load()) {
                // The leader epoch of a batch is not covered by its CRC, so only the current leader shows that it is
                // wrong. The range is noted for truncation and not for filling, because the epochs that this log
                // remembers are wrong too.
                self.note_damage(state, Damage { from, to: from, reason: reason.clone() }, actions);
            }
            return Err(FollowError::Damaged(TruncateError::Damaged { damaged_from: from, reason }));
        }
        let unclean = is_unclean_since(unclean_epoch, log);
        let to = match truncation::plan_truncation(&*log, high_watermark, unclean || may_go_back, answer) {
            Truncation::To(to) => to,
            Truncation::BelowHighWatermark { to } => {
                return Err(FollowError::BelowHighWatermark { to, high_watermark });
            }
        };
        let lost = log.log_end() - to;
        let cut = match to < log.log_start() {
            true => log.restart_at(to).map_err(TruncateError::Disk),
            false if is_mirror && !unclean => log.truncate_mirrored(to),
            false => log.truncate_to(to),
        };
        match cut {
            Ok(()) => {}
            Err(TruncateError::Disk(error)) => return Err(error.into()),
            Err(TruncateError::Damaged { damaged_from, reason }) => {
                // The truncation waits for the repair. Few clients read from a follower, so ask for it here.
                state.suspect(damaged_from, clock::now(), actions);
                return Err(FollowError::Damaged(TruncateError::Damaged { damaged_from, reason }));
            }
        }
        let end = log.log_end();
        state.high_watermark = high_watermark.min(end);
        if to < high_watermark && !may_go_back {
            logging::warn!(
                partition = ?self, %to, %high_watermark, lost,
                "truncated below the high watermark, after an unclean election or the loss of the only copy's page \
                 cache: acknowledged records may be lost"
            );
        } else {
            logging::info!(partition = ?self, %to, lost, "truncated this log to where it agrees with the leader's");
        }
        Ok(())
    }

    fn restart_at_leader(
        &self,
        state: &mut PartitionState,
        epoch: LeaderEpoch,
        leader_start: Offset,
        actions: &mut PendingActions,
    ) -> Result<(), FollowError> {
        if state.is_filling(epoch) {
            let Some(log) = state.log.as_mut() else { return Err(FollowError::Superseded) };
            if leader_start > log.log_start() && leader_start <= log.log_end() {
                // The leader has deleted the damaged records, or some of them. The records behind them stay. The high
                // watermark rises with the log start, because a leader's log never starts above its high watermark.
                log.advance_log_start(leader_start)?;
                state.high_watermark = state.high_watermark.max(leader_start);
                self.on_log_start_advanced(state, actions);
                return Ok(());
            }
            return if self.cut_damage(state, actions) { Ok(()) } else { Err(FollowError::Superseded) };
        }
        let (high_watermark, unclean_epoch) = (state.high_watermark, state.unclean_epoch);
        let may_go_back = has_only_skipped(state);
        let log = following(state, epoch)?;
        let end = log.log_end();
        if leader_start <= end && end > log.log_start() {
            // A log with records is compared by epochs. It is never dropped because of an offset alone.
            return Err(FollowError::OutOfRange { start: leader_start, end });
        }
        if leader_start < high_watermark && !is_unclean_since(unclean_epoch, log) && !may_go_back {
            return Err(FollowError::BelowHighWatermark { to: leader_start, high_watermark });
        }
        logging::warn!(
            partition = ?self, from = %end, to = %leader_start,
            "this log is emptied, and starts again at the leader's log start"
        );
        log.restart_at(leader_start)?;
        state.high_watermark = leader_start;
        Ok(())
    }
}

/// Whether this is a mirror without a committed record. Its high watermark may then be the start of the source's log, to
/// which an earlier leader has skipped alone.
fn has_only_skipped(state: &PartitionState) -> bool {
    state.mirror.is_some() && state.log.as_ref().is_some_and(|log| state.high_watermark <= log.log_start())
}

/// Returns what the leader must know of this log's compaction.
fn reported(log: &PartitionLog) -> FollowerCompaction {
    let CompactionState { clean_end, deletions_end, .. } = log.compaction();
    FollowerCompaction { clean_end, deletions_end }
}

fn following(state: &mut PartitionState, epoch: LeaderEpoch) -> Result<&mut PartitionLog, FollowError> {
    if !matches!(state.role, Role::Follower) || state.leader_epoch != epoch {
        return Err(FollowError::Superseded);
    }
    // A damaged copy takes no new records before it is repaired: see `repair.rs`.
    let log = state.log.as_mut().filter(|log| log.damage().is_none()).ok_or(FollowError::Superseded)?;
    if log.is_offline() { Err(AppendError::Offline.into()) } else { Ok(log) }
}

/// Returns whether an unclean election came after this log's last epoch. If so, records above the common part are given
/// up.
fn is_unclean_since(unclean_epoch: Option<LeaderEpoch>, log: &PartitionLog) -> bool {
    unclean_epoch.is_some_and(|unclean| log.latest_epoch().is_none_or(|(last, _)| unclean > last))
}

#[cfg(test)]
mod tests;
