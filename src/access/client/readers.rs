//! Reads several partitions side by side.

use super::consumer::{Fetched, OutOfRange, Start, read_partition, start_offset};
use super::metadata::Metadata;
use std::future::pending;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

/// Fetches that wait to be taken.
const QUEUED_MAX: usize = 16;

/// A task for each partition. Dropping it ends the tasks, and discards their fetches.
pub struct Readers {
    metadata: Metadata,
    tasks: JoinSet<anyhow::Result<()>>,
    sender: mpsc::Sender<Fetched>,
    fetched: mpsc::Receiver<Fetched>,
}

impl Readers {
    /// Starts to read each partition at its offset.
    pub fn start(metadata: &Metadata, starts: impl IntoIterator<Item = (usize, i64)>) -> Readers {
        let (sender, fetched) = mpsc::channel(QUEUED_MAX);
        let mut readers = Readers { metadata: metadata.clone(), tasks: JoinSet::new(), sender, fetched };
        starts.into_iter().for_each(|(partition, offset)| readers.add(partition, offset));
        readers
    }

    pub fn add(&mut self, partition: usize, offset: i64) {
        self.tasks.spawn(read_partition(self.metadata.clone(), partition, offset, self.sender.clone()));
    }

    /// Goes on at the oldest record after retention or a purge has overtaken a reader, and returns that offset. Fails
    /// if the log ends before the reader's offset instead.
    pub async fn skip_deleted(&mut self, gone: OutOfRange, deadline: Duration) -> anyhow::Result<i64> {
        let log_start = start_offset(&self.metadata, gone.partition, Start::Earliest, deadline).await?;
        anyhow::ensure!(gone.offset < log_start, gone);
        self.add(gone.partition, log_start);
        Ok(log_start)
    }

    /// Waits for the next fetch, or for the failure of a partition after all its fetches. Cancel-safe.
    pub async fn next(&mut self) -> anyhow::Result<Fetched> {
        loop {
            tokio::select! {
                biased;
                Some(fetched) = self.fetched.recv() => return Ok(fetched),
                Some(ended) = self.tasks.join_next() => ended??,
                else => pending::<()>().await,
            }
        }
    }
}
