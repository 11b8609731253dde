//! Reads a checkpoint once for all offsets partitions that are loaded at the same time.

use highwater_platform::bucket::RequestErrorKind;
use highwater_tier::backup::checkpoint::error::CheckpointError;
use highwater_tier::backup::checkpoint::format::Checkpoint;
use highwater_tier::backup::checkpoint::storage;
use highwater_tier::bucket::handle::Bucket;
use parking_lot::Mutex;
use std::sync::{Arc, Weak};
use tokio::sync::OnceCell;

type SharedRead = OnceCell<Result<Arc<Checkpoint>, CheckpointError>>;

pub(crate) struct CheckpointReader {
    bucket: Bucket,
    /// The read that is under way, with the number of its checkpoint.
    running: Mutex<(u64, Weak<SharedRead>)>,
}

impl CheckpointReader {
    pub(crate) fn new(bucket: Bucket) -> CheckpointReader {
        CheckpointReader { bucket, running: Mutex::default() }
    }

    /// Returns `None` if the checkpoint is damaged or gone.
    pub(crate) async fn read(&self, number: u64) -> Result<Option<Arc<Checkpoint>>, CheckpointError> {
        let shared = {
            let mut running = self.running.lock();
            let shared = running.1.upgrade().filter(|_| running.0 == number).unwrap_or_default();
            *running = (number, Arc::downgrade(&shared));
            shared
        };
        match shared.get_or_init(|| async { storage::read(&self.bucket, number).await.map(Arc::new) }).await.clone() {
            Err(CheckpointError::Damaged(_)) => Ok(None),
            Err(CheckpointError::Request(error)) if error.kind == RequestErrorKind::NotFound => Ok(None),
            read => read.map(Some),
        }
    }
}
