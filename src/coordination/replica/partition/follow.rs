//! The following side of a partition: where its next fetch begins, and how it handles the leader's answers.

use super::Partition;
use super::state::actions::PendingActions;
use super::state::integrity::Step;
use super::state::role::Role;
use super::state::{PartitionState, epoch_before};
use crate::error::FollowError;
use crate::request::{Fetched, Position};
use crate::truncation::{self, Truncation};
use highwater_config::topic::Durability;
use highwater_ids::*;
use highwater_log::config::WritePath;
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
            let fill_start = match state.damage_step().filter(|_| state.role.epoch() == epoch) {
                None => None,
                // Damage is repaired as soon as nobody relies on the copy.
                Some(Step::Repair) if state.role.is_follower() => state.repair(self, actions, |it| it.begin())?.ok()?,
                Some(_) => return None,
            };
            if fill_start.is_none() {
                following(&mut state.log, &state.role, epoch).ok()?;
                if state.tiered().is_some_and(|(tier, copy)| {
                    tier.must_restart_to_follow(copy, || self.node.may_skip_to_tiered_end())
                }) {
                    actions.tier = true;
                    return None;
                }
            }
            let log = state.log.as_ref()?;
            let offset = fill_start.unwrap_or(log.log_end());
            // The fetch acks everything below its offset. That must be on the disk, repaired records included.
            let may_be_unsynced = fill_start.is_none() && self.trails(&state.role, offset);
            let is_ready = (log.durable_end() >= offset || may_be_unsynced) && !log.has_unsynced_patches();
            let CompactionState { clean_end, deletions_end, .. } = log.compaction();
            Some(Position {
                leader_epoch: epoch,
                offset,
                last_fetched_epoch: epoch_before(log, offset),
                log_start: log.log_start(),
                needs_flush: !is_ready && state.flushing.must_sync(log),
                refused: state.refused,
                fills: fill_start.is_some(),
                empties: fill_start.is_some() && state.integrity.empties,
                compaction: FollowerCompaction { clean_end, deletions_end },
            })
        })
    }

    /// Rule 24: returns whether this is a slow broker whose log ends below the leader's high watermark. A fetch from there
    /// commits nothing and cannot bring it into the ISR, so it need not wait for a flush.
    fn trails(&self, role: &Role, end: Offset) -> bool {
        role.leader_log().is_some_and(|leader| end < leader.high_watermark) && self.node.is_slow_itself()
    }

    /// Returns whether this replica follows in `epoch`, even if it cannot fetch now. It may have to report damage to
    /// the controller first, or damage was found while an answer was on its way. Such a wait may end without a new
    /// epoch or another role, and then nobody would tell the fetcher to start again.
    pub(crate) fn still_follows(&self, epoch: LeaderEpoch) -> bool {
        let state = self.state.lock();
        state.online_log().is_some() && state.role.follows_in(epoch)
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

    fn append_fetched(&self, epoch: LeaderEpoch, mut fetched: Fetched) -> Result<bool, FollowError> {
        let records = std::mem::take(&mut fetched.records);
        let batches = if records.is_empty() { None } else { Some(ValidBatches::from_leader(records)?) };
        let now_ms = clock::wall_ms();
        self.update(|state, actions| {
            let asked = fetched.asked;
            if state.is_filling(epoch) {
                let gaps_end = fetched.compaction.gaps_end;
                let filled = state.repair(self, actions, |repair| repair.fill(batches.as_ref(), asked, gaps_end));
                return filled.ok_or(FollowError::Superseded)?;
            }
            drop_uncompared(state, epoch, asked, fetched.log_start.min(fetched.high_watermark))?;
            state.role.note_leader_log(epoch, &fetched);
            actions.tier = state.tier.is_none() && self.missing_head_in(state).is_some();
            let mut flush = false;
            // A tiered replica keeps its records until it has seen them in the bucket itself. They are the partition's,
            // because the leader has compared the epoch of the last one with its log or with the bucket.
            let kept_from = state.tier.as_ref().map(|tier| tier.deleted_end());
            let leader_start = kept_from.map_or(fetched.log_start, |kept| kept.min(fetched.log_start));
            let log = following(&mut state.log, &state.role, epoch)?;
            let (start_before, before) = (log.log_start(), log.log_end());
            let newer = batches.iter().flat_map(|b| b.headers()).find(|header| header.leader_epoch > epoch);
            if let Some(header) = newer {
                return Err(FollowError::NewerEpoch { given: header.leader_epoch, followed: epoch });
            }
            if let Some(batches) = batches
                && let Some(first) = batches.batches.first()
            {
                if asked != before {
                    // The log has changed since the fetch began, for instance by the partition's former fetcher.
                    return Err(FollowError::Superseded);
                }
                let base = first.header.base_offset;
                let is_empty = start_before == before;
                if is_empty && base < before {
                    // The leader's log starts inside a batch, and only whole batches are sent.
                    log.restart_at(base)?;
                    // The append below may fail, and then the log ends below the old high watermark.
                    state.watermarks.fit(log);
                }
                let end = log.log_end();
                log.expect_compacted(&batches, &fetched.compaction)?;
                let trails = batches.headers().last().is_some_and(|last| self.trails(&state.role, last.end_offset()));
                // A slow broker fetches on beside its flushes, so their records must not pile up in memory.
                log.set_write_path(match self.node.is_slow_itself() {
                    true => WritePath::PageCache,
                    false => state.flushing.write_path_of_follower(),
                });
                state.flushing.expect_aborts(log, &batches);
                log.append_as_follower(&batches, now_ms)?;
                if end < fetched.high_watermark {
                    log.forget_copied_producers(end, fetched.compaction.producers_start);
                }
                flush = match state.flushing.durability() {
                    Durability::Sync => trails,
                    Durability::PageCache => log.has_rolled_at(end),
                };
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
            // Consumers may wait at this follower as well (KIP-392).
            actions.high_watermark = state.watermarks.follow(fetched.high_watermark, log);
            actions.flush = flush;
            log.forget_replicated_markers(state.watermarks.high());
            state.watermarks.note_compacted(fetched.compaction.tombstones_needed_from);
            actions.needs_tick = state.flushing.keep_limits(log, now_ms, actions);
            // A new log start needs another fetch as well, because the leader's deletion of records waits to hear of
            // it.
            Ok((log.log_start(), log.log_end()) != (start_before, before))
        })
    }

    /// Truncates this log to where it diverges from the leader's.
    pub(crate) fn on_diverging(&self, epoch: LeaderEpoch, answer: (LeaderEpoch, Offset)) -> Result<(), FollowError> {
        self.while_truncating(|state, actions| {
            if state.is_filling(epoch) {
                // The logs already differ below the damage, so nobody can use the records behind it.
                return state.repair(self, actions, |repair| repair.cut()).ok_or(FollowError::Superseded)?;
            }
            let high_watermark = state.watermarks.high();
            let may_go_back = has_only_skipped(state);
            let log = following(&mut state.log, &state.role, epoch)?;
            if let Some((newest, from)) = log.latest_epoch().filter(|(newest, _)| *newest > epoch) {
                let reason = format!("the log has leader epoch {newest}, but the newest that ever led is {epoch}");
                // If this node's image is out of date, the leader may be an old one, so the log is not marked as damaged.
                if self.node.is_caught_up(&self.node.image.load()) {
                    // The leader epoch of a batch is not covered by its CRC, so only the current leader shows that it is
                    // wrong. The range is noted for truncation and not for filling, because the epochs that this log
                    // remembers are wrong too.
                    self.note_damage(state, Damage::new(from, from, reason.clone()), actions);
                }
                return Err(FollowError::Damaged(TruncateError::Damaged { damaged_from: from, reason }));
            }
            let unclean = state.role.is_unclean_since(log);
            let to = match truncation::plan_truncation(&*log, high_watermark, unclean || may_go_back, answer) {
                Truncation::To(to) => to,
                Truncation::BelowHighWatermark { to } => {
                    return Err(FollowError::BelowHighWatermark { to, high_watermark });
                }
            };
            assert!(to >= high_watermark || unclean || may_go_back, "only a fork takes committed records");
            // After a part of a long cut, the next fetch finds the same divergence.
            let to = if to < log.log_start() { to } else { log.next_cut_towards(to) };
            let lost = log.log_end() - to;
            let cut = match to < log.log_start() {
                true => log.restart_at(to).map_err(TruncateError::Disk),
                false if state.mirror.is_some() && !unclean => log.truncate_mirrored(to),
                false => log.truncate_to(to),
            };
            match cut {
                Ok(()) => state.watermarks.fit(log),
                Err(TruncateError::Disk(error)) => return Err(error.into()),
                Err(error @ TruncateError::Damaged { damaged_from, .. }) => {
                    // The truncation waits for the repair. Few clients read from a follower, so ask for it here.
                    state.integrity.suspect(damaged_from, clock::now(), actions);
                    return Err(FollowError::Damaged(error));
                }
            }
            if to < high_watermark && !may_go_back {
                logging::warn!(
                        partition = ?self, %to, %high_watermark, lost,
                        "truncated below the high watermark, after an unclean election or the loss of the only copy's \
                         page cache: acknowledged records may be lost"
                );
            } else {
                logging::info!(partition = ?self, %to, lost, "truncated this log to where it agrees with the leader's");
            }
            Ok(())
        })
    }

    /// Handles a leader that has no records at our end. Restarts this log at the leader's log start if we are below it.
    pub(crate) fn on_out_of_range(&self, epoch: LeaderEpoch, leader_start: Offset) -> Result<(), FollowError> {
        self.while_truncating(|state, actions| {
            if state.is_filling(epoch) {
                let handled = state.repair(self, actions, |repair| repair.on_out_of_range(leader_start));
                return handled.ok_or(FollowError::Superseded)?;
            }
            let high_watermark = state.watermarks.high();
            let may_go_back = has_only_skipped(state);
            let log = following(&mut state.log, &state.role, epoch)?;
            let end = log.log_end();
            if leader_start <= end && end > log.log_start() {
                // A log with records is compared by epochs. It is never dropped because of an offset alone.
                return Err(FollowError::OutOfRange { start: leader_start, end });
            }
            if leader_start < high_watermark && !state.role.is_unclean_since(log) && !may_go_back {
                return Err(FollowError::BelowHighWatermark { to: leader_start, high_watermark });
            }
            logging::warn!(
                partition = ?self, from = %end, to = %leader_start,
                "this log is emptied, and starts again at the leader's log start"
            );
            log.restart_at(leader_start)?;
            state.watermarks.fit(log);
            Ok(())
        })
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
            let log = following(&mut state.log, &state.role, epoch)?;
            if is_needed {
                return Err(FollowError::Superseded);
            }
            logging::warn!(
                partition = ?self, from = %log.log_start(), to = %log.log_end(),
                "this copy missed deletions of a compacted topic, or begins too late after an unclean election, so it \
                 is emptied and copied again from the leader"
            );
            log.restart_at(leader_start)?;
            state.watermarks.fit(log);
            Ok(())
        })
    }

    pub(super) fn while_truncating<T>(&self, cut: impl FnOnce(&mut PartitionState, &mut PendingActions) -> T) -> T {
        self.is_truncating.store(true, Ordering::Release);
        let done = self.update(cut);
        self.is_truncating.store(false, Ordering::Release);
        done
    }
}

/// Empties a log that ends where the leader's begins, unless all its records are known to be committed. The leader has
/// no record to compare them with. They would be deleted anyway, but their producers and transactions would stay.
fn drop_uncompared(
    state: &mut PartitionState,
    epoch: LeaderEpoch,
    asked: Offset,
    leader_start: Offset,
) -> Result<(), FollowError> {
    // The leader of a tiered partition compares with the bucket, unless the records there are deleted too.
    let is_compared = state.tier.as_ref().is_some_and(|tier| tier.deleted_end() < asked);
    if asked != leader_start || is_compared || state.role.leader_log().is_some() {
        return Ok(());
    }
    let log = following(&mut state.log, &state.role, epoch)?;
    let is_committed = state.watermarks.high() == asked && !state.role.is_unclean_since(log);
    if log.log_end() == asked && log.log_start() < asked && !is_committed && epoch_before(log, asked) != epoch {
        log.restart_at(asked)?;
        state.watermarks.fit(log);
    }
    Ok(())
}

/// Whether this is a mirror without a committed record. Its high watermark may then be the start of the source's log, to
/// which an earlier leader has skipped alone.
fn has_only_skipped(state: &PartitionState) -> bool {
    state.mirror.is_some() && state.log.as_ref().is_some_and(|log| state.watermarks.high() <= log.log_start())
}

fn following<'a>(
    log: &'a mut Option<PartitionLog>,
    role: &Role,
    epoch: LeaderEpoch,
) -> Result<&'a mut PartitionLog, FollowError> {
    // A damaged copy takes no new records before it is repaired: see `repair.rs`.
    let log =
        log.as_mut().filter(|log| role.follows_in(epoch) && log.damage().is_none()).ok_or(FollowError::Superseded)?;
    if log.is_offline() { Err(AppendError::Offline.into()) } else { Ok(log) }
}

#[cfg(test)]
mod tests;
