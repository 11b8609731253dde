//! The task of one share partition. It does everything that has to wait, and ends when the share partition closes.

mod jobs;
mod lost_output;

use super::dead_letters::writer::DeadLetterWriter;
use super::error::ShareError;
use super::memory;
use super::partition::{LEASE, Lease, PartitionState, Phase, SharePartition};
use super::read_ahead::{Found, Waits, is_memory_short};
use super::redrive::Redriver;
use super::state_client::{StateClient, StateError, StateKey, StateRead, StateWrite};
use super::stored::{Now, StoredState};
use super::types::Rules;
use highwater_budget::{Share, pool};
use highwater_config::node::NodeConfig;
use highwater_config::share::{OffsetReset, ShareDefaults};
use highwater_ids::*;
use highwater_metadata::image::Image;
use highwater_metadata::levels::Feature;
use highwater_metadata::quorum::Quorum;
use highwater_metadata::share_state::NO_START;
use highwater_platform::backoff::Backoff;
use highwater_platform::bugs::{self, Bug};
use highwater_platform::log_limit::LogLimit;
use highwater_platform::{clock, random, simulated, threads};
use highwater_proto::metadata::ShareState;
use highwater_replica::error::PartitionError;
use highwater_replica::request::OffsetSpec;
use highwater_replica::watcher::Watcher;
use std::convert::Infallible;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::sleep;

/// The pauses of the first `QUICK_ATTEMPTS` at a task.
const QUICK_BACKOFF: Backoff = Backoff::from_millis(4, 32);
/// The longest time between two looks at the group's configs and the log's start.
const TICK: Duration = Duration::from_secs(1);
/// Batches that nobody has fetched for this long leave memory.
const READ_AHEAD_IDLE: Duration = Duration::from_secs(10);
/// A share partition that nobody has used for this long is unloaded.
const UNLOAD_IDLE: Duration = Duration::from_secs(300);
/// The same while memory is short.
const UNLOAD_IDLE_SHORT: Duration = Duration::from_secs(5);
/// The longest wait of a read for memory. Transfers may hold it for long, and each tick frees unused windows.
const MEMORY_WAIT: Duration = Duration::from_millis(500);
/// A state with more runs is written in patches.
const WHOLE_RUNS_MAX: u64 = 128;
/// How often an ordered group stores the rest of its locks again. A new leader waits at most this much too long.
const LOCK_REFRESH: Duration = Duration::from_secs(5);
/// The most threads that read the disk for share groups. As many more may decompress.
const THREADS_MAX: usize = 4;
/// Attempts follow each other quickly for about as long as a failover takes. Then a warning is logged.
const QUICK_ATTEMPTS: u32 = 100;

/// The parts of the broker that all drivers use.
pub(crate) struct Driver {
    pub node: Arc<NodeConfig>,
    pub quorum: Quorum,
    pub defaults: ShareDefaults,
    pub states: StateClient,
    pub dead_letters: DeadLetterWriter,
    pub redriver: Redriver,
    /// The threads for jobs that wait only for the disk.
    pub plain_threads: Threads,
    /// The threads for jobs that may decompress. A huge key or record can keep all of them waiting for its memory.
    pub decoding_threads: Threads,
    pub turns: memory::Turns,
    pub log_limit: LogLimit,
    /// Warnings of lost records have their own limit, so that those of retries cannot crowd them out.
    pub loss_log_limit: LogLimit,
}

/// A bounded number of threads that may block.
pub(crate) struct Threads {
    turns: Arc<Semaphore>,
    /// The reads for windows that run or wait for memory. A batch may be larger than the read has leased.
    window_reads: Semaphore,
}

impl Default for Threads {
    fn default() -> Threads {
        Threads { turns: Arc::new(Semaphore::new(THREADS_MAX)), window_reads: Semaphore::new(THREADS_MAX) }
    }
}

impl Threads {
    /// Never resolves if the node stops meanwhile.
    async fn run<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> T {
        let turn = self.turns.clone().acquire_owned().await;
        // The thread holds the turn, because the driver may end before the job does.
        match threads::spawn_blocking(move || (job(), turn)).await {
            Ok((result, _)) => result,
            Err(_) => std::future::pending().await,
        }
    }
}

type UntilClosed = Result<Infallible, ShareError>;

impl Driver {
    /// Returns the reason for closing the share partition.
    pub(crate) async fn run(&self, share: &SharePartition) -> ShareError {
        let mut stored = share.stored.subscribe();
        let closed = async { stored.wait_for(Result::is_err).await.ok().and_then(|stored| stored.clone().err()) };
        let Err(reason) = tokio::select! {
            ended = self.load_and_serve(share) => ended,
            ended = follow_log(share) => ended,
            ended = self.tick(share) => ended,
            reason = closed => Err(reason.unwrap_or(ShareError::Unloaded)),
        };
        reason
    }

    pub(crate) fn rules(&self, image: &Image, group: &str) -> Rules {
        let settings = image.share_settings(&self.defaults, group);
        let duration = |ms: i32| Duration::from_millis(ms.unsigned_abs().into());
        Rules {
            lock_duration: duration(settings.lock_duration_ms),
            delivery_limit: settings.delivery_count_limit,
            unfinished_max: i64::try_from(settings.record_locks_max).unwrap_or(i64::MAX),
            unfinished_with_batch_max: i64::MAX,
            allows_renew: settings.allows_renew,
            read_committed: settings.read_committed,
            has_dead_letter_topic: settings.dead_letter_topic.is_some(),
            backoff: duration(settings.backoff_ms),
            backoff_max: duration(settings.backoff_max_ms),
            is_ordered: settings.is_ordered,
            deferred_max: settings.deferred_max.into(),
        }
    }

    async fn load_and_serve(&self, share: &SharePartition) -> UntilClosed {
        let key = StateKey { group: share.group.clone(), partition: share.source.id, leader_epoch: share.leader_epoch };
        let mut attempts = 0;
        let (StateRead { state_epoch, state: mut stored, job }, lease) = loop {
            let sent_at = clock::now();
            match self.states.read(key.clone(), attempts > 0).await {
                Ok(read) => break (read, Lease { sent_at, answered_at: clock::now() }),
                Err(StateError::Fenced(reason)) => return Err(reason),
                Err(error) => self.pause(share, &mut attempts, "load its state", error).await,
            }
        };
        let is_new = stored.start == NO_START;
        if is_new {
            stored.start = self.first_offset(share).await;
        }
        // A large state takes a while, and fetches need the lock meanwhile.
        let rules = share.update(|state| state.rules);
        let restore = move || stored.restore(&rules, Now::read(), random::between(0..u64::MAX));
        let machine = self.plain_threads.run(restore).await;
        share.update(|state| {
            (state.machine, state.job) = (machine, job);
            state.machine.adopt_holders(share.leader_epoch);
            state.machine.set_ordered(state.rules.is_ordered);
            state.counts.dead = state.counts.dead.max(state.machine.unfinished().archiving.unsigned_abs());
            if state.phase == Phase::Loading {
                state.phase = Phase::Serving;
            }
            // Without a lease, no record is delivered before a new start is stored.
            if is_new {
                state.machine.raise_version();
            } else {
                (state.lease, state.inherited_end) = (Some(lease), share.source.status().log_end);
            }
            share.follow_log(state).map(|()| {
                state.machine.end_step_of_lost_records();
                state.wake_one();
            })
        })?;
        let store = async {
            if !is_new && share.leader_epoch > LeaderEpoch(0) {
                // The former leader may deliver records until its lease ends.
                sleep(LEASE).await;
            }
            self.store_changes(share, &key, state_epoch).await
        };
        tokio::select! {
            ended = store => ended,
            ended = self.write_dead_letters(share) => ended,
            ended = self.read_disk(share, 0) => ended,
            ended = self.read_disk(share, 1) => ended,
            ended = self.read_keys(share) => ended,
            ended = jobs::end_backoffs(share) => ended,
            ended = self.watch_holdup(share) => ended,
            // Boxed, because they are large and seldom have work.
            ended = Box::pin(self.repeat_lost_output(share)) => ended,
            ended = Box::pin(self.redrive(share)) => ended,
        }
    }

    /// Applies `share.auto.offset.reset`.
    async fn first_offset(&self, share: &SharePartition) -> Offset {
        let mut attempts = 0;
        loop {
            let settings = self.quorum.image().share_settings(&self.defaults, &share.group);
            let (source, epoch) = (share.source.clone(), share.leader_epoch);
            let find = move || {
                let find = |spec| source.find_offset(spec, settings.read_committed, epoch);
                // The end is found first, so that no record slips in between the two searches.
                let latest = find(OffsetSpec::Latest)?;
                let found = match settings.offset_reset {
                    OffsetReset::Latest => None,
                    OffsetReset::Earliest => find(OffsetSpec::Earliest)?,
                    OffsetReset::ByDuration { ms } => find(OffsetSpec::AtTime((clock::wall_ms() - ms).max(0)))?,
                };
                found.or(latest).ok_or(PartitionError::OffsetNotAvailable)
            };
            let is_by_time = matches!(settings.offset_reset, OffsetReset::ByDuration { .. });
            let threads = if is_by_time { &self.decoding_threads } else { &self.plain_threads };
            match threads.run(find).await {
                Ok(found) => return found.offset,
                Err(error) => self.pause(share, &mut attempts, "find its first offset", error).await,
            }
        }
    }

    /// Writes the state after each change. Changes that come during a write share the next one.
    async fn store_changes(&self, share: &SharePartition, key: &StateKey, state_epoch: i32) -> UntilClosed {
        let (mut stored_version, mut sequence, mut base_sequence, mut attempts) = (0, 0, 0, 0);
        loop {
            let stores_holders = self.quorum.image().allows(Feature::JobPositions);
            let unstored = share.update(|PartitionState { machine, .. }| {
                let is_patch = machine.runs().len() as u64 > simulated::limit("whole runs", WHOLE_RUNS_MAX);
                let form = if is_patch { StoredState::changes_of } else { StoredState::of };
                (machine.version() > stored_version).then(|| {
                    let mut state = form(machine, Now::read());
                    if stores_holders {
                        state.extras.holders = machine.holders(share.leader_epoch);
                    }
                    (machine.version(), machine.unstored().len(), state)
                })
            });
            let Some((version, changes, state)) = unstored else {
                share.changed.notified().await;
                continue;
            };
            sequence += 1;
            let (write, sent_at) =
                (StateWrite { key: key.clone(), state_epoch, sequence, base_sequence, state }, clock::now());
            match self.states.write(write, attempts > 0).await {
                Ok(ShareState { job, departed, .. }) => {
                    (stored_version, base_sequence, attempts) = (version, sequence, 0);
                    let is_new_job = share.update(|state| {
                        state.machine.confirm_stored(changes);
                        for member in &departed {
                            state.machine.release_departed(member, &state.rules, clock::now());
                        }
                        state.lease = Some(Lease { sent_at, answered_at: clock::now() });
                        state.wake_one();
                        std::mem::replace(&mut state.job, job) != state.job
                    });
                    if is_new_job {
                        share.has_job.notify_one();
                    }
                    share.stored.send_modify(|stored| *stored = stored.clone().and(Ok(version)));
                }
                Err(StateError::Fenced(reason)) => return Err(reason),
                Err(error) => self.pause(share, &mut attempts, "store its state", error).await,
            }
            if bugs::is(Bug::ConfirmBeforeStore) {
                sleep(Duration::from_secs(2)).await;
            }
        }
    }

    async fn read_disk(&self, share: &SharePartition, lane: usize) -> UntilClosed {
        loop {
            share.wants_read[lane].notified().await;
            let Some(wanted) = share.update(|state| state.disk_reads[lane]) else { continue };
            for (threads, waits) in [(&self.plain_threads, Waits::Disk), (&self.decoding_threads, Waits::Decoding)] {
                let source = share.source.clone();
                let _turn = threads.window_reads.acquire().await;
                let _memory =
                    tokio::time::timeout(MEMORY_WAIT, pool(Share::QueueCache).lease(wanted.request.max_bytes)).await;
                let found = threads.run(move || wanted.run(&source, waits)).await;
                if matches!(found, Ok(Found::Compressed)) {
                    // The batches are read again, because any number of share partitions may wait for a turn.
                    continue;
                }
                share.update(|state| {
                    match found {
                        Ok(Found::Window(window)) if wanted.request.read_committed == state.rules.read_committed => {
                            state.read_ahead.keep(&wanted, window, &state.rules);
                        }
                        Ok(_) => {}
                        Err(error) => state.read_error = Some(error),
                    }
                    state.disk_reads[lane] = None;
                    state.wake_one();
                });
                break;
            }
        }
    }

    /// Expires locks, follows the group's configs, and unloads a share partition that is no longer needed.
    async fn tick(&self, share: &SharePartition) -> UntilClosed {
        let mut refreshed_at = clock::now();
        loop {
            let (rules, now) = (self.rules(&self.quorum.image(), &share.group), clock::now());
            self.quorum.image().share_group(&share.group).ok_or(ShareError::Unloaded)?;
            let is_stored = |version| *share.stored.borrow() == Ok(version);
            let next_expiry = share.update(|state| {
                state.configure(&rules);
                if rules.is_ordered {
                    state.machine.renew_stranded(|id| self.is_assigned(share, id), &rules, now);
                }
                state.machine.expire(&rules, now);
                if rules.is_ordered {
                    state.machine.shorten_orphaned_locks(|id| self.is_member(share, id), &rules, clock::now());
                }
                if rules.is_ordered && now >= refreshed_at + LOCK_REFRESH && state.machine.unstored().len() < 1_000 {
                    state.machine.touch_locks();
                    refreshed_at = now;
                }
                share.follow_log(state)?;
                state.wake_one();
                let (idle, unfinished) = (now.saturating_duration_since(state.used_at), state.machine.unfinished());
                if idle > READ_AHEAD_IDLE || is_memory_short() {
                    state.read_ahead.clear();
                }
                state.read_ahead.limit_spares();
                let is_needed = match memory::spare_bytes(pool(Share::Queues)) {
                    _ if state.phase == Phase::Serving
                        && self.turns.must_wait((&share.group, share.source.id), now) =>
                    {
                        false
                    }
                    0 => idle <= UNLOAD_IDLE_SHORT || !state.waiters.is_empty(),
                    _ => idle <= UNLOAD_IDLE || unfinished.deferred > 0,
                };
                let is_done = unfinished.held() == 0 && is_stored(state.machine.version());
                if is_done && !is_needed {
                    // Records that a fetch acquired from now on could not be acknowledged.
                    state.phase = Phase::Closed(ShareError::Unloaded);
                    return Err(ShareError::Unloaded);
                }
                Ok(state.machine.next_expiry())
            })?;
            let deleted = share.update(|state| std::mem::take(&mut state.deleted_unreported));
            if deleted > 0 {
                self.warn_of_loss(
                    share,
                    deleted,
                    "retention or a purge deleted records before the group finished them",
                );
            }
            // A lock that begins during this sleep does not expire before its end.
            let next_tick = now + TICK.min(rules.lock_duration);
            tokio::time::sleep_until(next_expiry.map_or(next_tick, |expiry| expiry.min(next_tick)).into()).await;
        }
    }

    fn is_member(&self, share: &SharePartition, id: &str) -> bool {
        self.quorum.image().share_group(&share.group).is_some_and(|group| group.has_member(id))
    }

    fn is_assigned(&self, share: &SharePartition, id: &str) -> bool {
        let image = self.quorum.image();
        image.share_group(&share.group).is_some_and(|group| group.assigned(id).any(|it| it == share.source.id))
    }

    async fn pause(&self, share: &SharePartition, attempts: &mut u32, task: &str, error: impl Display) {
        *attempts = attempts.saturating_add(1);
        if attempts.is_multiple_of(QUICK_ATTEMPTS) {
            self.warn(share, task, error);
        }
        let pause =
            if *attempts < QUICK_ATTEMPTS { QUICK_BACKOFF.pause(*attempts - 1) } else { Duration::from_millis(200) };
        sleep(pause).await;
    }

    fn warn_of_loss(&self, share: &SharePartition, records: u64, loss: impl Display) {
        if let Some(left_out) = self.loss_log_limit.admit() {
            let (group, topic, partition) = (&*share.group, &*share.source.topic, share.source.id.partition);
            logging::warn!(group, topic, partition, records, left_out, "{loss}");
        }
    }

    fn warn(&self, share: &SharePartition, task: &str, error: impl Display) {
        if let Some(left_out) = self.log_limit.admit() {
            let (group, topic, partition) = (&*share.group, &*share.source.topic, share.source.id.partition);
            logging::warn!(group, topic, partition, %error, left_out, "a share group cannot {task}, and tries again");
        }
    }
}

/// Wakes a fetch when records arrive.
async fn follow_log(share: &SharePartition) -> UntilClosed {
    let watcher = Watcher::of_consumer();
    share.source.watch(&watcher, 0);
    loop {
        watcher.take();
        share.update(|state| share.follow_log(state).map(|()| state.wake_one()))?;
        watcher.marked().await;
    }
}
