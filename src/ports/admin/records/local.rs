//! Reads a page from the partitions that this node leads, on a few threads that serve nobody else.

use super::page::Page;
use super::query::{Query, Start};
use super::scan::{CHUNK_BYTES, Scan};
use crate::context::errors::stopping;
use highwater_ids::*;
use highwater_platform::{clock, threads};
use highwater_replica::error::PartitionError;
use highwater_replica::local_partitions::LocalPartitions;
use highwater_replica::partition::Partition;
use highwater_replica::request::{OffsetSpec, ReadRequest};
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;
use tonic::Status;

/// The most calls that read or compress at once. Each may hold one decompressed batch.
const THREADS_MAX: usize = 2;
/// The partitions of one call share this time. A search that needs longer continues with the next call.
const SCAN_TIME: Duration = Duration::from_millis(400);
/// Each partition gets its first read even after [`SCAN_TIME`], but none after this time.
const SCAN_TIME_MAX: Duration = Duration::from_millis(1_500);

/// Runs blocking work of the service, [`THREADS_MAX`] pieces at a time.
pub(crate) struct Workers(Arc<Semaphore>);

impl Default for Workers {
    fn default() -> Workers {
        Workers(Arc::new(Semaphore::new(THREADS_MAX)))
    }
}

impl Workers {
    pub(crate) async fn run<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Result<T, Status> {
        let turn = self.0.clone().acquire_owned().await.map_err(|_| stopping())?;
        let thread = threads::spawn_blocking(move || {
            // The thread holds the turn, because the caller may give up meanwhile.
            let _turn = turn;
            work()
        });
        thread.await.map_err(|_| stopping())
    }
}

/// Reads and merges the pages of `partitions`. Blocks.
pub(crate) fn read(hosted: &LocalPartitions, topic: TopicId, partitions: &[i32], query: &Query) -> Page {
    let (began, mut page) = (clock::now(), Page::default());
    for (done, &index) in partitions.iter().enumerate() {
        if began.elapsed() > SCAN_TIME_MAX {
            let reason = "there was no time left to read them; choose one partition";
            page.merge(query, Page::unread(query, &partitions[done..], reason));
            page.more = true;
            break;
        }
        let partitions_left = u32::try_from(partitions.len() - done).unwrap_or(u32::MAX);
        let until = clock::now() + SCAN_TIME.saturating_sub(began.elapsed()) / partitions_left;
        let partition = hosted.get(TopicPartition::new(topic, index)).ok_or(PartitionError::NotHosted);
        let read = partition.and_then(|partition| read_one(&partition, index, query, page.cutoff_ms(query), until));
        page.merge(query, read.unwrap_or_else(|error| Page::unread(query, &[index], &error.to_string())));
    }
    page
}

fn read_one(
    partition: &Partition,
    index: i32,
    query: &Query,
    cutoff_ms: Option<i64>,
    until: Instant,
) -> Result<Page, PartitionError> {
    let find = |spec| partition.find_offset(spec, true, LeaderEpoch::NONE).map(|found| found.map(|at| at.offset.0));
    let readable: Range<i64> = find(OffsetSpec::Earliest)?.unwrap_or(0)..find(OffsetSpec::Latest)?.unwrap_or(0);
    let start = match query.start_of(index) {
        Start::Offset(offset) => offset,
        Start::Time(time_ms) => find(OffsetSpec::AtTime(time_ms))?.unwrap_or(readable.end),
    };
    let read = |offset: i64| {
        let request = ReadRequest {
            offset: Offset(offset),
            max_bytes: CHUNK_BYTES,
            at_least_one: true,
            current_leader_epoch: LeaderEpoch::NONE,
            read_committed: true,
            any_replica: false,
            follower: None,
        };
        partition.read(&request).map(|outcome| outcome.chunk)
    };
    Ok(Scan { query, partition: index, readable, read: &read, cutoff_ms, until }.page_from(start))
}
