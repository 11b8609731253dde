//! Opens logs in the background, because a recovery may take long and leader changes of other partitions must not wait.

use crate::config::log_config;
use crate::context::ReplicaContext;
use crate::disk_turns;
use crate::idle_producers;
use crate::partition::{Partition, TaskQueues};
use highwater_budget::{Share, pool};
use highwater_config::topic::TopicConfig;
use highwater_ids::*;
use highwater_log::disk::folder_set::FolderSet;
use highwater_log::error::FolderError;
use highwater_platform::{clock, threads};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

/// Logs that a small node opens (and recovers) at the same time.
const OPENING_MAX: usize = 8;
/// The buffers of one recovery. A node with little memory runs fewer at once.
const OPENING_BYTES: usize = 3 << 20;
/// While logs wait to be opened, the opened ones are handed over at this interval, many at a time.
const HAND_OVER_INTERVAL: Duration = Duration::from_millis(20);

pub(crate) struct Job {
    pub id: TopicPartition,
    pub topic: Arc<str>,
    pub config: Arc<TopicConfig>,
    /// The high watermark of the last checkpoint.
    pub known: Offset,
    /// A recovery from a lost majority has made this log the partition's history up to here. Consumers may read that
    /// much at once, although the ISR may be too small to move the high watermark.
    pub recovered_end: Offset,
}

pub(crate) struct Opened {
    pub id: TopicPartition,
    pub outcome: Result<Arc<Partition>, FolderError>,
}

#[derive(Default)]
struct Queue {
    jobs: VecDeque<Job>,
    /// Threads that take jobs. Each ends when it finds none.
    workers: usize,
}

/// Opens logs on a few threads for each disk. Bound: the caller sees to it that each partition is opened once at a time.
pub(crate) struct Opener {
    node: Arc<ReplicaContext>,
    queues: Arc<TaskQueues>,
    folder: FolderSet,
    /// By the numbers of the log directories. New logs have no directory yet, and wait in the first queue.
    by_disk: Vec<Arc<Mutex<Queue>>>,
    handed_over_at: Instant,
    tasks: JoinSet<()>,
    done: mpsc::UnboundedSender<Opened>,
    opened: mpsc::UnboundedReceiver<Opened>,
}

impl Opener {
    pub(crate) fn new(node: Arc<ReplicaContext>, queues: Arc<TaskQueues>, folder: FolderSet) -> Opener {
        let (done, opened) = mpsc::unbounded_channel();
        let (by_disk, handed_over_at) = (folder.members().iter().map(|_| Arc::default()).collect(), clock::now());
        Opener { node, queues, folder, by_disk, handed_over_at, tasks: JoinSet::new(), done, opened }
    }

    pub(crate) fn open(&mut self, job: Job) {
        let (disks, disk_number) = (self.by_disk.len(), self.folder.number_of(job.id).unwrap_or(0));
        let affordable = (pool(Share::LogCache).capacity() / OPENING_BYTES).max(2) / disks;
        let mut queue = self.by_disk[disk_number].lock();
        queue.jobs.push_back(job);
        if queue.workers >= affordable.clamp(1, disk_turns::per_disk(OPENING_MAX, disks)) {
            return;
        }
        queue.workers += 1;
        drop(queue);
        while self.tasks.try_join_next().is_some() {}
        let (node, queues, folder) = (self.node.clone(), self.queues.clone(), self.folder.clone());
        let (queue, done) = (self.by_disk[disk_number].clone(), self.done.clone());
        threads::spawn_blocking_in(&mut self.tasks, move || {
            while let Some(job) = next_job(&queue) {
                let outcome = open_one(node.clone(), queues.clone(), &folder, &job);
                if done.send(Opened { id: job.id, outcome }).is_err() {
                    // The node has stopped.
                    return;
                }
            }
        });
    }

    /// Waits for at least one opened log, and returns at most `most`. Safe to cancel.
    pub(crate) async fn opened(&mut self, most: usize) -> Vec<Opened> {
        let pause = (self.handed_over_at + HAND_OVER_INTERVAL).saturating_duration_since(clock::now());
        if !pause.is_zero() && self.by_disk.iter().any(|queue| queue.lock().jobs.len() > OPENING_MAX) {
            tokio::time::sleep(pause).await;
        }
        let mut batch = Vec::new();
        // This never receives 0, because this struct holds a sender itself.
        self.opened.recv_many(&mut batch, most).await;
        self.handed_over_at = clock::now();
        batch
    }

    pub(crate) async fn stop(&mut self) {
        self.by_disk.iter().for_each(|queue| queue.lock().jobs.clear());
        while self.tasks.join_next().await.is_some() {}
        // Logs that were opened and not adopted are closed here, so that a clean stop is clean for them too.
        while let Ok(opened) = self.opened.try_recv() {
            if let Ok(partition) = opened.outcome
                && let (_, Err(error)) = partition.stop(true)
            {
                logging::error!(?partition, %error, "a log did not close cleanly");
            }
        }
    }
}

/// Returns a worker's next job. Without one, the worker counts as ended.
fn next_job(queue: &Mutex<Queue>) -> Option<Job> {
    let mut queue = queue.lock();
    let job = queue.jobs.pop_front();
    if job.is_none() {
        queue.workers -= 1;
        queue.jobs.shrink_to_fit();
    }
    job
}

/// Opens a log and takes up the role that the newest image gives. A leader with a damaged log may have to repair it on
/// the disk first, and the one task that follows the image must not wait for that.
fn open_one(
    node: Arc<ReplicaContext>,
    queues: Arc<TaskQueues>,
    folder: &FolderSet,
    job: &Job,
) -> Result<Arc<Partition>, FolderError> {
    let mut log = folder.log(job.id, &job.topic, log_config(&job.config))?;
    // The log's files may hold producers that an earlier run has forgotten.
    let mut expire = |silence_ms| log.expire_producers(clock::wall_ms(), silence_ms);
    expire(i64::MAX);
    idle_producers::make_room(pool(Share::Producers), expire);
    let image = node.image.load_full();
    let high_watermark = job.known.max(job.recovered_end.min(log.log_end()));
    let partition = Partition::new(node, queues, job.id, job.topic.clone(), log, high_watermark, &job.config);
    // This comes first, because a log that has lost records must not lead in place of one that has them.
    partition.note_damage_at_opening(job.known);
    partition.apply(&image, clock::now());
    Ok(partition)
}
