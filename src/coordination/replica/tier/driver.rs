//! The task that asks the tiered partitions of this node for their next steps, and runs them.
//!
//! It asks a partition when that has changed or a step of it has ended, and all of them at the task interval. Each
//! partition has four lanes, with one step under way in each: for [`LocalStep`]s, [`CopyStep`]s, [`DisksStep`]s and
//! [`BucketStep`]s.

use super::commits::Commits;
use super::jobs::Jobs;
use crate::compaction::Settings as CompactionSettings;
use crate::disk_turns::DiskTurns;
use crate::partition::Partition;
use crate::registry::PartitionRegistry;
use highwater_config::tier::{COPY_RATE, FETCH_RATE};
use highwater_ids::TopicPartition;
use highwater_metadata::image::config_layers::ConfigLayers;
use highwater_platform::backoff::Backoff;
use highwater_platform::{clock, threads};
use highwater_tier::partition::steps::{BucketStep, BucketWork, Circumstances, CopyStep, DisksStep, LocalStep};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

/// The pause after a failed step. It doubles with each further failure.
const RETRY_MIN: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(5);
/// The longest pause of a partition's compaction after a pass that failed.
const COMPACTION_RETRY_MAX: Duration = Duration::from_secs(600);
/// The task interval of a node without a bucket, which still commits log starts.
const INTERVAL_WITHOUT_BUCKET: Duration = Duration::from_secs(1);
/// The local steps that may wait for the disk at a time, on a small node.
const DISK_STEPS: usize = 4;
/// The looks at the bucket that run at a time. Each holds one chunk in memory.
const RELEASES_MAX: usize = 8;
/// The reports about disks that wait for the controller at a time.
const REPORTS_MAX: usize = 16;
/// The downloads that run at a time on a small node.
const DOWNLOADS: usize = 2;
const DOWNLOAD_RETRY_MAX: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, PartialEq, Eq)]
enum StepKind {
    Local,
    Release,
    Download,
    Disks,
    Upload,
    Expiry,
    Compaction,
}

#[derive(Clone, Copy, Default)]
struct Lane {
    is_busy: bool,
    failures: u32,
    rests_until: Option<Instant>,
}

#[derive(Clone, Default)]
struct Tracked {
    partition: Weak<Partition>,
    local: Lane,
    copy: Lane,
    disks: Lane,
    bucket: Lane,
    /// Rests apart from `bucket`, so that a failing pass delays no upload.
    compaction: Lane,
    has_just_uploaded: bool,
}

struct Planned {
    id: TopicPartition,
    /// `None` if the partition is gone, or no longer tiered and whole.
    steps: Option<Steps>,
}

struct Steps {
    partition: Arc<Partition>,
    local: Option<LocalStep>,
    copy: Option<CopyStep>,
    disks: Option<DisksStep>,
    bucket: Option<BucketStep>,
}

struct Driver {
    jobs: Arc<Jobs>,
    tracked: BTreeMap<TopicPartition, Tracked>,
    /// The steps under way. Each returns whether it has succeeded.
    running: JoinSet<(TopicPartition, StepKind, bool)>,
    disk_turns: DiskTurns,
    release_turns: Arc<Semaphore>,
    download_turns: DiskTurns,
    report_turns: Arc<Semaphore>,
    compactions: usize,
}

pub(crate) async fn run(registry: Arc<PartitionRegistry>) {
    let (commits, sending) = Commits::new(registry.node.broker, registry.controller.clone());
    let disks = registry.folders.members().len();
    let jobs = Jobs::new(registry, commits);
    let driver = Driver {
        jobs: jobs.clone(),
        tracked: BTreeMap::new(),
        running: JoinSet::new(),
        disk_turns: DiskTurns::new(DISK_STEPS, disks),
        release_turns: Arc::new(Semaphore::new(RELEASES_MAX)),
        download_turns: DiskTurns::new(DOWNLOADS, disks),
        report_turns: Arc::new(Semaphore::new(REPORTS_MAX)),
        compactions: 0,
    };
    tokio::join!(sending, jobs.delete_abandoned(), driver.run());
}

impl Driver {
    async fn run(mut self) {
        let registry = self.jobs.registry.clone();
        let bucket = registry.node.config.bucket.as_ref();
        let interval = bucket.map_or(INTERVAL_WITHOUT_BUCKET, |bucket| bucket.config().task_interval);
        let mut round_at = clock::now();
        loop {
            let mut due = BTreeSet::new();
            tokio::select! {
                () = registry.queues.tiers_changed() => {}
                Some(ended) = self.running.join_next() => due.extend(ended.ok().map(|ended| self.note_end(ended))),
                () = tokio::time::sleep_until(round_at.into()), if !self.tracked.is_empty() => {}
            }
            while let Some(ended) = self.running.try_join_next() {
                due.extend(ended.ok().map(|ended| self.note_end(ended)));
            }
            for (id, partition) in registry.queues.take_changed_tiers() {
                self.tracked.entry(id).or_default().partition = partition;
                due.insert(id);
            }
            if clock::now() >= round_at {
                round_at = clock::now() + interval;
                due.extend(self.tracked.keys());
            }
            // An image from before this process registered may name objects that are long deleted.
            if registry.node.is_caught_up(&registry.node.image.load()) {
                self.begin_steps(due).await;
            }
        }
    }

    async fn begin_steps(&mut self, due: BTreeSet<TopicPartition>) {
        let registry = self.jobs.registry.clone();
        let image = registry.node.image.load_full();
        if let Some(transfers) = &registry.node.transfers {
            let layers = ConfigLayers::new(&image.configs, &registry.config.kafka, registry.node.broker);
            transfers.upload_limit.set(layers.get(COPY_RATE));
            transfers.download_limit.set(layers.get(FETCH_RATE));
        }
        let settings = CompactionSettings::of(&registry, &image);
        let compactions_max = if settings.is_enabled { settings.threads } else { 0 };
        let room = compactions_max.saturating_sub(self.compactions);
        let asked: Vec<_> = due.into_iter().filter_map(|id| Some((id, self.tracked.get(&id)?.clone()))).collect();
        let planned = threads::spawn_blocking(move || plan(&registry, asked, room)).await;
        for Planned { id, steps } in planned.unwrap_or_default() {
            let Some(Steps { partition, local, copy, disks, bucket }) = steps else {
                // The lanes stay while a step is under way, because the partition may come back.
                let is_idle = |it: &Tracked| [it.local, it.copy, it.disks, it.bucket].iter().all(|lane| !lane.is_busy);
                if self.tracked.get(&id).is_some_and(is_idle) {
                    self.tracked.remove(&id);
                }
                continue;
            };
            if let Some(step) = local {
                self.begin_local(partition.clone(), step);
            }
            if let Some(step) = copy {
                self.begin_copy(partition.clone(), step);
            }
            if let Some(step) = disks {
                self.begin_on_disks(partition.clone(), step);
            }
            if let Some(step) = bucket {
                self.begin_in_bucket(partition, step, &settings);
            }
        }
    }

    fn begin_local(&mut self, partition: Arc<Partition>, step: LocalStep) {
        self.tracked.entry(partition.id).or_default().local.is_busy = true;
        let (jobs, disk_turns) = (self.jobs.clone(), self.disk_turns.of(partition.disk_number()));
        self.running.spawn(async move {
            let _turn = if step == LocalStep::Trim { disk_turns.acquire().await.ok() } else { None };
            let outcome = jobs.run_local(&partition, step).await;
            (partition.id, StepKind::Local, outcome.inspect_err(|error| jobs.report(&partition, error)).is_ok())
        });
    }

    fn begin_copy(&mut self, partition: Arc<Partition>, step: CopyStep) {
        self.tracked.entry(partition.id).or_default().copy.is_busy = true;
        let (kind, turns) = match step {
            CopyStep::Release { .. } => (StepKind::Release, self.release_turns.clone()),
            CopyStep::Download { .. } => (StepKind::Download, self.download_turns.of(partition.disk_number())),
        };
        let jobs = self.jobs.clone();
        self.running.spawn(async move {
            let _turn = turns.acquire().await;
            (partition.id, kind, jobs.run_copy(&partition, step).await)
        });
    }

    fn begin_on_disks(&mut self, partition: Arc<Partition>, step: DisksStep) {
        self.tracked.entry(partition.id).or_default().disks.is_busy = true;
        let turns = match step {
            DisksStep::Report(_) => self.report_turns.clone(),
            _ => self.download_turns.of(partition.disk_number()),
        };
        let jobs = self.jobs.clone();
        self.running.spawn(async move {
            let _turn = turns.acquire().await;
            (partition.id, StepKind::Disks, Box::pin(jobs.run_on_disks(&partition, step)).await)
        });
    }

    fn begin_in_bucket(&mut self, partition: Arc<Partition>, step: BucketStep, settings: &CompactionSettings) {
        let kind = match step.work {
            BucketWork::Upload(_) => StepKind::Upload,
            BucketWork::Expire(_) => StepKind::Expiry,
            BucketWork::Compact => StepKind::Compaction,
        };
        let tracked = self.tracked.entry(partition.id).or_default();
        (tracked.bucket.is_busy, tracked.has_just_uploaded) = (true, kind == StepKind::Upload);
        if kind == StepKind::Compaction {
            tracked.compaction.rests_until = Some(clock::now() + settings.backoff);
            self.compactions += 1;
        }
        let (jobs, map_bytes_max) = (self.jobs.clone(), settings.map_bytes_max);
        self.running.spawn(async move {
            let outcome = jobs.run_in_bucket(&partition, step, map_bytes_max).await;
            (partition.id, kind, outcome.inspect_err(|error| jobs.report(&partition, error)).is_ok())
        });
    }

    fn note_end(&mut self, (id, kind, has_succeeded): (TopicPartition, StepKind, bool)) -> TopicPartition {
        let tracked = self.tracked.entry(id).or_default();
        match kind {
            StepKind::Local => tracked.local.end(has_succeeded, RETRY_MAX),
            StepKind::Release => tracked.copy.end(has_succeeded, RETRY_MAX),
            StepKind::Download => tracked.copy.end(has_succeeded, DOWNLOAD_RETRY_MAX),
            StepKind::Disks => tracked.disks.end(has_succeeded, RETRY_MAX),
            StepKind::Upload | StepKind::Expiry => tracked.bucket.end(has_succeeded, RETRY_MAX),
            StepKind::Compaction => {
                tracked.bucket.is_busy = false;
                tracked.compaction.end(has_succeeded, COMPACTION_RETRY_MAX);
                self.compactions -= 1;
            }
        }
        id
    }
}

/// Asks partitions for the steps of their free lanes. At most `compactions` of them are passes.
fn plan(registry: &PartitionRegistry, asked: Vec<(TopicPartition, Tracked)>, mut compactions: usize) -> Vec<Planned> {
    let (now, now_ms) = (clock::now(), clock::wall_ms());
    let mut steps_of = |tracked: Tracked| {
        let partition = tracked.partition.upgrade().filter(|one| one.is_tiered() || one.missing_head().is_some())?;
        let disks = tracked.disks.is_free(now).then(|| partition.next_disks_step(now_ms)).flatten();
        // A download may outlive the tiering, and a log takes one new head at a time.
        let disks = disks.filter(|step| !(tracked.copy.is_busy && matches!(step, DisksStep::CopyHead(_))));
        let local = tracked.local.is_free(now).then(|| partition.next_local_step(now_ms)).flatten();
        let copy = tracked.copy.is_free(now).then(|| partition.next_copy_step(now_ms)).flatten();
        let writable = registry.node.config.bucket.as_ref().filter(|bucket| !bucket.is_read_only());
        let bucket = writable.filter(|_| tracked.bucket.is_free(now)).and_then(|bucket| {
            let (may_compact, has_just_uploaded) =
                (compactions > 0 && tracked.compaction.is_free(now), tracked.has_just_uploaded);
            partition.next_bucket_step(Circumstances {
                config: bucket.config(),
                now_ms,
                may_compact,
                has_just_uploaded,
            })
        });
        compactions -= usize::from(bucket.as_ref().is_some_and(|step| matches!(step.work, BucketWork::Compact)));
        Some(Steps { partition, local, copy, disks, bucket })
    };
    asked.into_iter().map(|(id, tracked)| Planned { id, steps: steps_of(tracked) }).collect()
}

impl Lane {
    fn is_free(&self, now: Instant) -> bool {
        !self.is_busy && self.rests_until.is_none_or(|until| until <= now)
    }

    fn end(&mut self, has_succeeded: bool, pause_max: Duration) {
        self.is_busy = false;
        self.failures = if has_succeeded { 0 } else { self.failures.saturating_add(1) };
        if !has_succeeded {
            let pause = Backoff::new(RETRY_MIN, pause_max).pause(self.failures - 1);
            self.rests_until = self.rests_until.max(Some(clock::now() + pause));
        }
    }
}
