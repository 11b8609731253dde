//! The task that runs the schedule of one partition, in one leader epoch.

mod repeat;

use super::clock::ClusterClock;
use super::due_records::{DueRecords, KeptTotals};
use super::journal;
use super::scheduler::{Planned, Scheduler};
use super::types::{ScheduleError, ScheduleStatistics};
use highwater_budget::{Portion, Share, pool};
use highwater_client::inter_broker::Peers;
use highwater_config::node::NodeConfig;
use highwater_config::schedule::PAUSED;
use highwater_ids::*;
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_metadata::share_state::partition_of;
use highwater_platform::backoff::Backoff;
use highwater_platform::log_limit::LogLimit;
use highwater_platform::{clock, simulated, threads};
use highwater_proto::metadata::schedule_entry::Kind;
use highwater_proto::metadata::{ScheduleChunk, ScheduleStep};
use highwater_records::builder::BatchBuilder;
use highwater_replica::partition::Partition;
use highwater_replica::status::PartitionStatus;
use highwater_replica::watcher::Watcher;
use highwater_transfer::calls::SendError;
use highwater_transfer::lookup::timestamp_at;
use highwater_transfer::series::{self, Series};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;
use tokio::time::{sleep, sleep_until, timeout};

const FAILURE_BACKOFF: Backoff = Backoff::from_millis(10, 1_000);
/// The longest time between two looks at the configs, and between two updates of the statistics.
const TICK: Duration = Duration::from_millis(500);
/// The shortest time between two steps, unless records are left over. Each step takes some bytes of the log.
const STEP_INTERVAL: Duration = Duration::from_millis(10);
/// How often delivered records are deleted.
const TRIM_INTERVAL: Duration = Duration::from_secs(5);
/// A problem is shown once it has lasted this long, so that a failover is none.
const PROBLEM_AFTER: Duration = Duration::from_secs(3);
const BATCH_BYTES_MAX: usize = 1 << 20;
/// Each batch on its way has a connection of its own.
const CONNECTION_BYTES: usize = 32 << 10;
const NO_CLOCK: &str = "cannot compare this broker's clock with those of most others, so no record is known to be due";

/// The parts of the broker that all tasks use.
pub(crate) struct Shared {
    pub node: Arc<NodeConfig>,
    pub peers: Arc<Peers>,
    pub clock: ClusterClock,
    /// The threads that work for schedules.
    pub threads: Arc<Semaphore>,
    pub kept: Arc<KeptTotals>,
    /// The memory of the batches that are built or on their way.
    pub batches: Portion,
    pub delivered: AtomicU64,
    pub log_limit: LogLimit,
}

/// The partition that gets the records, and the largest batch for it.
type Target = (TopicPartition, usize);

pub(crate) struct Task {
    pub shared: Arc<Shared>,
    pub source: Arc<Partition>,
    pub epoch: LeaderEpoch,
    pub statistics: Arc<Mutex<ScheduleStatistics>>,
    /// Since when records cannot be delivered.
    pub failing_since: Option<Instant>,
    /// The first offset of the oldest open transaction, and since when it is that.
    pub held_since: Option<(Offset, Instant)>,
}

impl Task {
    /// Runs until this broker no longer leads in the task's epoch.
    pub(crate) async fn run(mut self) {
        let (watcher, mut pauses) = (Watcher::of_consumer(), FAILURE_BACKOFF);
        self.source.watch(&watcher, 0);
        while self.status().is_ok() {
            // Only the log tells which entries were stored, so every failure ends in a new load.
            let Err(error) = self.load_and_serve(&watcher).await;
            self.statistics.lock().scheduled = None;
            if self.failing_since.is_none() {
                pauses.reset();
            }
            self.note_problem(Some(error.to_string()));
            sleep(pauses.next_pause()).await;
        }
    }

    async fn load_and_serve(&mut self, watcher: &Watcher) -> Result<Infallible, ScheduleError> {
        let mut scheduler = self.load(watcher).await?;
        let (mut series, mut batch, mut pauses) = (Series::default(), None, FAILURE_BACKOFF);
        let (mut stepped_at, mut caught_up_at, mut tended_at, mut trimmed_at) =
            (None, clock::now(), None, clock::now());
        let mut repetition = None;
        loop {
            let began = clock::now();
            watcher.take();
            let status = self.status()?;
            if status.log_start > scheduler.log_start {
                return Err(ScheduleError::Purged);
            }
            let is_paused = self.shared.peers.image().configs.is_on(&self.source.topic, PAUSED);
            let has_records = scheduler.scanned_end < status.last_stable || scheduler.index.next_due_ms().is_some();
            let target = self.target();
            let is_in_doubt = scheduler.output.is_in_doubt(&self.shared.peers.image())
                || target
                    .as_ref()
                    .is_ok_and(|(id, _)| scheduler.output.is_restored_as(*id, &self.shared.peers.image()));
            let has_work = has_records || is_in_doubt || scheduler.step_under_way().is_some();
            let now_ms = has_work.then(|| self.shared.clock.now_ms()).flatten();
            let mut problem = target.clone().err().or((has_work && now_ms.is_none()).then(|| NO_CLOCK.to_string()));
            let delivery = target.ok().zip(now_ms).filter(|_| !is_paused);

            // Give the target the delivered records that it has lost, before any others.
            let repeating = delivery.filter(|_| is_in_doubt);
            if let Some(((target, _), now_ms)) = repeating {
                (scheduler, problem) = Box::pin(self.repeat(scheduler, &mut repetition, target, now_ms)).await?;
            }
            let delivery = delivery.filter(|_| !is_in_doubt);

            // Scan new records, and begin a step with those that are due.
            let planning = delivery.filter(|_| scheduler.step_under_way().is_none());
            let is_due = |scheduler: &Scheduler, now_ms| scheduler.index.next_due_ms().is_some_and(|due| due <= now_ms);
            if scheduler.scanned_end < status.last_stable || planning.is_some_and(|(_, now)| is_due(&scheduler, now)) {
                let mut memory = self.shared.batches.lease(BATCH_BYTES_MAX).await;
                let planned;
                (scheduler, planned) = self
                    .blocking(scheduler, move |scheduler| {
                        scheduler.scan(status.last_stable)?;
                        scheduler.count_memory();
                        planning.map_or(Ok(None), |((_, bytes_max), now_ms)| scheduler.plan(now_ms, bytes_max))
                    })
                    .await?;
                if let Some((Planned { offsets, taken, batch: records }, ((target, _), _))) = planned.zip(planning) {
                    // The request is a second copy.
                    memory.resize(2 * records.size() + CONNECTION_BYTES);
                    self.begin_step(&mut scheduler, &mut series, target, offsets);
                    self.store_step(&mut scheduler, taken).await?;
                    batch = Some((records, memory));
                }
            }

            // Finish the step, which may be a former leader's.
            if let Some(((target, _), now_ms)) = delivery.filter(|_| scheduler.step_under_way().is_some()) {
                let (records, _memory) = match batch.take() {
                    Some(planned) => planned,
                    None => {
                        let mut memory = self.shared.batches.lease(BATCH_BYTES_MAX).await;
                        let offsets = scheduler.step_under_way().map(series::offsets_of).unwrap_or_default();
                        let records;
                        (scheduler, records) =
                            self.blocking(scheduler, move |it| it.batch_again(&offsets, now_ms)).await?;
                        memory.resize(2 * records.size() + CONNECTION_BYTES);
                        (records, memory)
                    }
                };
                problem = self.send(&mut scheduler, &mut series, target, records).await?.err();
                stepped_at = Some(clock::now());
            }
            if scheduler.needs_checkpoint(began >= trimmed_at + TRIM_INTERVAL) {
                scheduler = self.checkpoint(scheduler).await?;
            }
            scheduler.count_memory();
            // The next step would say that the last one is done. Without it, a much later leader would repeat that one.
            if scheduler.step_under_way().is_none() && stepped_at.take_if(|at| began >= *at + TICK).is_some() {
                self.store_step(&mut scheduler, BTreeMap::new()).await?;
            }

            let is_behind = repeating.is_some()
                || scheduler.step_under_way().is_some()
                || now_ms.is_some_and(|now| is_due(&scheduler, now));
            if !is_behind {
                caught_up_at = began;
            }
            if tended_at.is_none_or(|at| began >= at + TICK) {
                let trims = began >= trimmed_at + TRIM_INTERVAL;
                scheduler = self.tend(scheduler, trims, now_ms, began - caught_up_at, is_paused).await?;
                (tended_at, trimmed_at) = (Some(began), if trims { began } else { trimmed_at });
            }

            let is_failing = problem.is_some();
            self.note_problem(problem);
            if scheduler.scanned_end < status.last_stable
                && (scheduler.step_under_way().is_none() || delivery.is_none())
            {
                continue;
            } else if is_failing {
                sleep(pauses.next_pause()).await;
                continue;
            }
            pauses.reset();

            // Read the records that are due soon, in turn with the steps.
            if let Some((_, now_ms)) = delivery.filter(|_| !is_behind) {
                let until = clock::now() + STEP_INTERVAL;
                while scheduler.wants_early_read(now_ms) && clock::now() < until {
                    (scheduler, ()) = self
                        .blocking(scheduler, move |it| {
                            it.read_early(now_ms);
                            Ok(())
                        })
                        .await?;
                }
                if scheduler.wants_early_read(now_ms) {
                    continue;
                }
            }
            if !is_behind || is_paused {
                let until_due = scheduler.index.next_due_ms().zip(now_ms).map(|(due, now)| due.saturating_sub(now));
                let wait =
                    until_due.filter(|_| !is_paused).map_or(TICK, |ms| Duration::from_millis(ms.max(0).unsigned_abs()));
                let _woken_or_not = tokio::time::timeout_at((began + wait.min(TICK)).into(), watcher.marked()).await;
                sleep_until((began + STEP_INTERVAL).into()).await;
            }
        }
    }

    /// Waits until the whole log is replicated, because the last entries of a former leader count, and loads it.
    async fn load(&mut self, watcher: &Watcher) -> Result<Scheduler, ScheduleError> {
        let end = self.status()?.log_end;
        loop {
            watcher.take();
            if self.status()?.high_watermark >= end {
                break;
            }
            self.note_problem(Some("too few replicas of the schedule topic are in sync".to_string()));
            let _woken_or_not = timeout(TICK, watcher.marked()).await;
        }
        let (source, log) = (self.source.clone(), self.status()?.log_start..end);
        let records = DueRecords::new(self.shared.kept.clone(), pool(Share::QueueCache).charge(0));
        let image = self.shared.peers.image();
        Ok(self.blocking((), move |()| Scheduler::load(source, log, records, &image)).await?.1)
    }

    /// Returns a sentence for the operator if the records cannot go to the target now.
    fn target(&self) -> Result<Target, String> {
        let (image, node, own) = (self.shared.peers.image(), &self.shared.node, self.source.id);
        let (name, count) = (&*self.source.topic, image.topic(own.topic).map_or(0, |topic| topic.partitions.len()));
        let target = image.schedule_target(name).ok_or("the schedule topic is being deleted")?;
        let target = image.check_target(name, count, target).map_err(|error| error.to_string())?;
        if image.mirrors.is_read_only(target.id) {
            return Err(format!("the schedule's target '{}' is a mirror; promote it", target.name));
        }
        let config = ConfigLayers::new(&image.configs, &node.kafka, node.node_id).topic_config(&target.name);
        let partition = own.partition % i32::try_from(target.partitions.len().max(1)).unwrap_or(i32::MAX);
        Ok((TopicPartition::new(target.id, partition), (config.max_message_bytes as usize).min(BATCH_BYTES_MAX)))
    }

    /// Makes these records the step under way. The caller must store it, or else drop the scheduler.
    fn begin_step(&self, scheduler: &mut Scheduler, series: &mut Series, target: TopicPartition, offsets: Vec<Offset>) {
        let has_forked = scheduler.output.take_new_fork(self.source.id, &self.shared.peers.image());
        let last = scheduler.transfer.as_ref().filter(|_| !has_forked);
        scheduler.transfer = Some(series.next(last, target, offsets));
    }

    /// Sends the step under way. The inner error is the target's, and the step stays under way.
    async fn send(
        &self,
        scheduler: &mut Scheduler,
        series: &mut Series,
        target: TopicPartition,
        records: BatchBuilder,
    ) -> Result<Result<(), String>, ScheduleError> {
        if scheduler.output.is_in_doubt(&self.shared.peers.image()) {
            return Ok(Ok(()));
        }
        let (Some(step), count) = (&mut scheduler.transfer, records.len()) else { return Ok(Ok(())) };
        let offsets = series::offsets_of(step);
        if series::goes_to(step, target.topic) {
            match series.send(&self.shared.peers, step, records).await {
                Ok(landed) => {
                    scheduler.output.note_sent(step, landed, count);
                    step.offsets.clear();
                    self.shared.delivered.fetch_add(count as u64, Relaxed);
                    return Ok(Ok(()));
                }
                Err(SendError::Overtaken) => scheduler.transfer = None,
                Err(error) => return Ok(Err(format!("cannot append to the schedule's target: {error}"))),
            }
        }
        self.begin_step(scheduler, series, target, offsets);
        self.store_step(scheduler, BTreeMap::new()).await.map(Ok)
    }

    async fn store_step(&self, scheduler: &mut Scheduler, taken: BTreeMap<i64, u32>) -> Result<(), ScheduleError> {
        let (image, transfer) = (self.shared.peers.image(), scheduler.transfer.clone());
        if let Some(target) = transfer.as_ref().and_then(|step| partition_of(&step.target)) {
            scheduler.output.aim_at(target, scheduler.last_entry, &image);
        }
        let step = Kind::Step(ScheduleStep { transfer, taken, output: scheduler.output.stored(&image) });
        scheduler.last_entry = Some(journal::append(&self.source, self.epoch, vec![step]).await?);
        Ok(())
    }

    async fn checkpoint(&self, scheduler: Scheduler) -> Result<Scheduler, ScheduleError> {
        simulated::reached("checkpoint of a schedule");
        let (mut scheduler, (chunk, blocks)) = self.blocking(scheduler, Scheduler::seal).await?;
        if !blocks.is_empty() {
            let first =
                journal::append(&self.source, self.epoch, blocks.into_iter().map(Kind::Block).collect()).await?;
            scheduler.index.add_chunk(ScheduleChunk { first_block: first.0, ..chunk });
        }
        let checkpoint = Kind::Checkpoint(scheduler.checkpoint(&self.shared.peers.image()));
        scheduler.last_entry = Some(journal::append(&self.source, self.epoch, vec![checkpoint]).await?);
        Ok(scheduler)
    }

    /// Updates the statistics. If it `trims`, it also deletes the settled records at the start of the log.
    async fn tend(
        &mut self,
        mut scheduler: Scheduler,
        trims: bool,
        now_ms: Option<i64>,
        behind_for: Duration,
        is_paused: bool,
    ) -> Result<Scheduler, ScheduleError> {
        if is_paused {
            scheduler.records.clear();
        }
        scheduler.records.trim();
        let (oldest, source) = (scheduler.oldest(), self.source.clone());
        // The last entry stays, so that the next leader goes on with the same producer id.
        let start = [oldest, scheduler.last_entry].into_iter().flatten().fold(scheduler.scanned_end, Offset::min);
        let steps_end =
            scheduler.last_entry.map_or(start, |last| last + i64::from(scheduler.step_under_way().is_none()));
        let (broker, present) = ((&*self.shared.peers, &*self.shared.node), (steps_end, start));
        let start = if trims { Box::pin(scheduler.output.settle(broker, &source.topic, present)).await } else { None };
        if let Some(start) = start.filter(|start| *start > scheduler.log_start) {
            let source = source.clone();
            self.blocking((), move |()| Ok(source.delete_records(start)?)).await?;
            scheduler.log_start = start;
        }
        let oldest_ms = match oldest {
            Some(offset) => self.blocking((), move |()| Ok(timestamp_at(&source, offset))).await?.1,
            None => None,
        };
        let under_way = scheduler.step_under_way().map_or(0, |step| step.offsets.len());
        let next_due_ms = scheduler.index.next_due_ms();
        // A record may have been due before it was written.
        let overdue_ms = next_due_ms.zip(now_ms).map_or(0, |(due, now)| now.saturating_sub(due).max(0).unsigned_abs());
        let late = if under_way > 0 { behind_for } else { behind_for.min(Duration::from_millis(overdue_ms)) };
        let (status, now) = (self.status()?, clock::now());
        let held_since = self.held_since.filter(|(offset, _)| *offset == status.last_stable);
        self.held_since =
            held_since.or((status.last_stable < status.high_watermark).then_some((status.last_stable, now)));
        let mut statistics = self.statistics.lock();
        statistics.uncounted = scheduler.scanned_end..status.log_end;
        statistics.held_for = self.held_since.map_or(Duration::ZERO, |(_, since)| now - since);
        statistics.scheduled = scheduler.has_scanned_old_records().then(|| (scheduler.index.len() + under_way) as u64);
        (statistics.next_due_ms, statistics.oldest_ms) = (next_due_ms, oldest_ms);
        (statistics.late, statistics.is_paused) = (late, is_paused);
        Ok(scheduler)
    }

    fn note_problem(&mut self, problem: Option<String>) {
        let now = clock::now();
        self.failing_since = problem.as_ref().map(|_| self.failing_since.unwrap_or(now));
        let problem = problem.filter(|_| self.failing_since.is_some_and(|since| now >= since + PROBLEM_AFTER));
        if let Some(problem) = &problem
            && let Some(left_out) = self.shared.log_limit.admit()
        {
            let (topic, partition) = (&*self.source.topic, self.source.id.partition);
            logging::warn!(topic, partition, problem, left_out, "a schedule cannot deliver records, and keeps them");
        }
        self.statistics.lock().problem = problem;
    }

    fn status(&self) -> Result<PartitionStatus, ScheduleError> {
        self.source.leader_status().filter(|status| status.leader_epoch == self.epoch).ok_or(ScheduleError::Deposed)
    }

    /// Lends `state` to a thread that may block.
    async fn blocking<S: Send + 'static, T: Send + 'static>(
        &self,
        mut state: S,
        job: impl FnOnce(&mut S) -> Result<T, ScheduleError> + Send + 'static,
    ) -> Result<(S, T), ScheduleError> {
        let turn = self.shared.threads.clone().acquire_owned().await;
        let job = threads::spawn_blocking(move || {
            let _turn = turn;
            job(&mut state).map(|result| (state, result))
        });
        job.await.map_err(|_| ScheduleError::Deposed)?
    }
}
