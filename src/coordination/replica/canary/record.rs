//! Takes one record along a produced record's way on this node: check, append, flusher, journal, sync, read.

use highwater_ids::{LeaderEpoch, Offset};
use highwater_log::config::LogConfig;
use highwater_log::disk::flusher::{Flushable, Flusher};
use highwater_log::disk::folder::LogFolder;
use highwater_log::partition::flush::FlushTask;
use highwater_log::partition::log::PartitionLog;
use highwater_platform::{clock, disk, random, threads};
use highwater_records::batch::PREFIX_BYTES;
use highwater_records::builder::BatchBuilder;
use highwater_records::validate::ValidBatches;
use parking_lot::Mutex;
use std::io;
use std::sync::Arc;
use tokio::sync::oneshot;

/// Each record needs a new block, so that an exhausted quota refuses it.
const VALUE_BYTES: usize = 4_096;
/// A log of this size is replaced by an empty one.
const LOG_BYTES_MAX: u64 = 256 << 10;
const FIRST_SEGMENT: &str = "00000000000000000000.log";

pub(crate) struct CanaryLog {
    folder: LogFolder,
    flusher: Flusher,
    config: LogConfig,
    log: Mutex<Option<PartitionLog>>,
}

impl CanaryLog {
    /// `defaults` are the configs of a topic that sets none. Their limits do not apply to the canary.
    pub(crate) fn new(folder: LogFolder, flusher: Flusher, defaults: LogConfig) -> Arc<CanaryLog> {
        let config = LogConfig {
            segment_bytes: 2 * LOG_BYTES_MAX,
            segment_ms: i64::MAX,
            segment_jitter_ms: 0,
            max_message_bytes: u32::MAX,
            preallocate: false,
            log_append_time: false,
            compact: false,
            ..defaults
        };
        Arc::new(CanaryLog { folder, flusher, config, log: Mutex::default() })
    }

    /// Returns once a new record is durable and was read back unchanged. Calls must not overlap.
    pub(crate) async fn write_and_read(self: &Arc<Self>) -> io::Result<()> {
        let own = self.clone();
        let (batch, offset) = threads::spawn_blocking(move || own.append()).await??;
        let (done, flushed) = oneshot::channel();
        self.flusher.enqueue(Arc::new(PendingFlush { canary: self.clone(), done: Mutex::new(Some(done)) }));
        flushed.await.map_err(|_| io::Error::other("the record could not be synced"))??;
        let own = self.clone();
        threads::spawn_blocking(move || own.read_back(&batch, offset)).await?
    }

    fn append(&self) -> io::Result<(ValidBatches, Offset)> {
        let (mut builder, now_ms) = (BatchBuilder::new(), clock::wall_ms());
        builder.append(now_ms, Some(random::uuid().as_bytes()), Some(&[0; VALUE_BYTES]), &[]);
        let batch = builder.build().and_then(ValidBatches::from_client).map_err(io::Error::other)?;
        let mut slot = self.log.lock();
        // A missing file would count as a disk error, and take the partitions offline too.
        let is_usable =
            |log: &PartitionLog| log.size_bytes() < LOG_BYTES_MAX && disk::exists(&log.folder().join(FIRST_SEGMENT));
        let log = match slot.take().filter(is_usable) {
            Some(log) => slot.insert(log),
            None => slot.insert(self.folder.new_canary_log(self.config.clone())?),
        };
        // A partition needs an inode and a descriptor for each new segment.
        let scratch = log.folder().join("scratch");
        disk::File::open_or_create(&scratch).and_then(|_| disk::remove_file(&scratch))?;
        let appended = log.append_as_leader(&batch, LeaderEpoch(0), now_ms).map_err(io::Error::other)?;
        Ok((batch, appended.base_offset))
    }

    fn read_back(&self, batch: &ValidBatches, offset: Offset) -> io::Result<()> {
        let mut slot = self.log.lock();
        // After a failure the next record gets a new log.
        let log = slot.take().ok_or(io::ErrorKind::NotFound)?;
        let chunk = log.reader().read(offset, batch.bytes.len(), log.durable_end(), true).map_err(io::Error::other)?;
        if chunk.bytes.get(PREFIX_BYTES..) != batch.bytes.get(PREFIX_BYTES..) {
            return Err(io::Error::other("the record that was read differs from the one that was written"));
        }
        *slot = Some(log);
        Ok(())
    }
}

/// One flush of the canary's log. The flusher drops it without a result if the flush cannot begin.
struct PendingFlush {
    canary: Arc<CanaryLog>,
    done: Mutex<Option<oneshot::Sender<io::Result<()>>>>,
}

impl Flushable for PendingFlush {
    fn begin_journaled_flush(&self) -> Option<FlushTask> {
        self.canary.log.lock().as_mut()?.begin_journaled_flush()
    }

    fn begin_flush(&self) -> Option<FlushTask> {
        self.canary.log.lock().as_mut()?.begin_flush()
    }

    fn end_flush(&self, task: FlushTask, result: io::Result<()>) {
        if let Some(log) = self.canary.log.lock().as_mut() {
            log.end_flush(&task, &result);
        }
        if let Some(done) = self.done.lock().take() {
            // Nobody waits while the node stops.
            let _ = done.send(result);
        }
    }
}
