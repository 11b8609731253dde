//! The driver's tasks for records that fail or wait: dead letters, redrives, back-offs and keys.

use super::{Driver, QUICK_ATTEMPTS, TICK, UntilClosed};
use crate::dead_letters::writer::{Outcome, WriteError};
use crate::memory;
use crate::partition::SharePartition;
use crate::redrive::StepError;
use crate::runs::State;
use crate::types::{Holdup, KeyHash};
use highwater_budget::{Share, pool};
use highwater_ids::Offset;
use highwater_metadata::share_state::redrive;
use highwater_platform::backoff::Backoff;
use highwater_platform::{clock, simulated};
use highwater_telemetry::limits;
use highwater_transfer::lookup::{for_each_head, timestamp_at};
use highwater_transfer::series::Series;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The pauses after failed writes of dead letters, and after failed steps of a redrive.
const FAILURE_BACKOFF: Backoff = Backoff::from_millis(100, 5_000);
const LOCKED_RECORD_GONE: &str = "a locked record was deleted, so its key is unknown until its lock ends; to end that \
                                  lock sooner, lower the group's share.record.lock.duration.ms for a moment";

impl Driver {
    pub(super) async fn write_dead_letters(&self, share: &SharePartition) -> UntilClosed {
        let (mut failures, mut series) = (0u32, Series::of_letters());
        loop {
            if share.update(|state| state.machine.unfinished().archiving) == 0 {
                share.has_dead_records.notified().await;
                continue;
            }
            let problem = match self.dead_letters.write(share, &mut series).await {
                Ok(Outcome::Progress) => None,
                Ok(Outcome::GivenUp(records, reason)) => {
                    self.warn_of_loss(share, records, format_args!("dead records get no letters: {reason}"));
                    None
                }
                Err(WriteError::Closed(reason)) => return Err(reason),
                Err(error) => Some(error.to_string()),
            };
            share.update(|state| state.dead_letter_error.clone_from(&problem));
            failures = if problem.is_some() { failures.saturating_add(1) } else { 0 };
            if let Some(problem) = problem {
                // An operator may reset the group meanwhile. The leader learns of that only from a fenced write.
                share.ask_for_news();
                if failures.is_power_of_two() {
                    self.warn(share, "write its dead letters", problem);
                }
                sleep(FAILURE_BACKOFF.pause(failures - 1)).await;
            }
        }
    }

    pub(super) async fn redrive(&self, share: &SharePartition) -> UntilClosed {
        let (mut failures, mut series) = (0u32, Series::default());
        loop {
            // This write also brings the news of a cancellation.
            share.update(|state| share.confirmation(state)).stored().await?;
            let job = share.update(|state| {
                let job =
                    state.job.clone().filter(|job| redrive::is_open(job, state.machine.extras().redrive.as_ref()))?;
                state.used_at = clock::now();
                Some(job)
            });
            let Some(job) = job else {
                share.has_job.notified().await;
                continue;
            };
            match self.redriver.step(share, &job, &mut series).await {
                Ok(()) => failures = 0,
                Err(StepError::Closed(reason)) => return Err(reason),
                Err(problem) => {
                    self.redriver.note_problem(share, &job, problem.to_string());
                    failures = failures.saturating_add(1);
                    let _changed_or_not =
                        timeout(FAILURE_BACKOFF.pause(failures - 1).min(TICK), share.has_job.notified()).await;
                }
            }
        }
    }

    /// Reads the keys of the unfinished records, when an ordered group is loaded or a group becomes ordered.
    pub(super) async fn read_keys(&self, share: &SharePartition) -> UntilClosed {
        let mut attempts = 0;
        loop {
            let unread = share.update(|state| {
                let token = state.machine.unread_keys()?;
                Some((token, Vec::from_iter(state.machine.runs().iter().map(|run| run.offsets.clone()))))
            });
            let Some((token, unfinished)) = unread else {
                attempts = 0;
                share.update(|state| state.key_problem = None);
                share.wants_keys.notified().await;
                continue;
            };
            simulated::reached("keys read again");
            let source = share.source.clone();
            let read = self.decoding_threads.run(move || {
                let (mut keys, mut gone) = (Vec::new(), Vec::new());
                let offsets = unfinished.iter().flat_map(|run| run.start.0..run.end.0);
                for_each_head(&source, offsets.map(Offset), |offset, record| match record {
                    Some(record) => keys.extend(record.key.map(|key| (offset, KeyHash::of(key)))),
                    None => gone.push(offset),
                })
                .map(|()| (keys, gone))
            });
            match read.await {
                Ok((keys, gone)) => {
                    while !share.update(|state| state.machine.set_keys(token, &keys, &gone)) {
                        share.update(|state| state.key_problem = Some(LOCKED_RECORD_GONE.to_string()));
                        sleep(TICK).await;
                    }
                    share.update(|state| state.wake_one());
                }
                Err(error) => {
                    let problem = (attempts >= QUICK_ATTEMPTS).then(|| format!("the keys cannot be read: {error}"));
                    share.update(|state| state.key_problem = problem);
                    self.pause(share, &mut attempts, "read the keys of its records", error).await;
                }
            }
        }
    }

    /// Finds the oldest deferred and blocked records, and the key that blocks, for those who watch the queue.
    pub(super) async fn watch_holdup(&self, share: &SharePartition) -> UntilClosed {
        let (mut known, mut times) = ([None; 2], [None; 2]);
        loop {
            sleep(TICK).await;
            let (oldest, blocker) = share.update(|state| {
                let (machine, counts) = (&state.machine, state.machine.unfinished());
                let first = |count: i64, is_wanted: fn(&State) -> bool| {
                    let run = (count > 0).then(|| machine.runs().iter().find(|run| is_wanted(&run.state)));
                    run.flatten().map(|run| run.offsets.start)
                };
                let waiting = (counts.deferred + counts.blocked).unsigned_abs() as usize;
                if waiting > 0 {
                    limits::SHARE_DEFERRED.note_usage(waiting, state.rules.deferred_max.unsigned_abs() as usize);
                }
                if machine.is_stalled(state.readable_end, &state.rules) {
                    if memory::spare_bytes(pool(Share::Queues)) < memory::PARTITION_BYTES {
                        pool(Share::Queues).refuse();
                    }
                    let (group, topic, partition) = (&share.group, &share.source.topic, share.source.id.partition);
                    limits::SHARE_DEFERRED.note_refusal(format_args!(
                        "share group {group:?} takes no new records of {topic}-{partition}, because {waiting} wait for \
                         a retry or for their key"
                    ));
                }
                let deferred = first(counts.deferred, |state| matches!(state, State::Deferred { .. }));
                let blocked = first(counts.blocked, |state| *state == State::Blocked);
                (
                    [deferred, blocked],
                    blocked.and_then(|_| machine.blocker(|id| self.is_member(share, id), clock::now())),
                )
            });
            if oldest != known {
                let source = share.source.clone();
                times = self.decoding_threads.run(move || oldest.map(|offset| timestamp_at(&source, offset?))).await;
                known = oldest;
            }
            let [oldest_deferred_ms, oldest_blocked_ms] = times;
            share.update(|state| state.holdup = Holdup { oldest_deferred_ms, oldest_blocked_ms, blocker });
        }
    }
}

/// Makes deferred records available when their wait is over.
pub(super) async fn end_backoffs(share: &SharePartition) -> UntilClosed {
    loop {
        let (next_due, backoff) = share.update(|state| {
            state.machine.end_backoffs(clock::now());
            state.wake_one();
            (state.machine.runs().next_due(), state.rules.backoff)
        });
        let Some((due, _)) = next_due else {
            share.has_deferred_records.notified().await;
            continue;
        };
        // Retries that are due at about the same time share their fetches.
        sleep((backoff / 10).clamp(Duration::from_millis(2), TICK)).await;
        let _due_or_changed = tokio::time::timeout_at(due.into(), share.has_deferred_records.notified()).await;
    }
}
