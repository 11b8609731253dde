//! Compares a partition with the source's, batch by batch. Runs on the partition's leader, a few seconds at a time.

use super::memory;
use super::source::client::Source;
use super::source::error::SourceError;
use super::source::metadata::SourceMetadata;
use super::source::offsets::OffsetQuery;
use bytes::Bytes;
use highwater_ids::{LeaderEpoch, Offset};
use highwater_platform::{clock, threads};
use highwater_replica::partition::Partition;
use highwater_replica::request::{OffsetSpec, ReadRequest};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

pub mod compare;
pub mod keys;

pub use compare::Tally;

const STEP_TIME: Duration = Duration::from_secs(1);
/// The pause after an empty response of a source that throttles.
pub(crate) const EMPTY_PAUSE: Duration = Duration::from_millis(200);

#[derive(Debug, thiserror::Error)]
pub enum VerifyError {
    #[error(transparent)]
    Source(#[from] SourceError),
    #[error("cannot read the copy: {0}")]
    Local(String),
}

/// One partition on both sides.
pub struct Verification<'a> {
    pub source: &'a Source,
    pub metadata: &'a SourceMetadata,
    pub topic: &'a str,
    pub index: i32,
    pub partition: Arc<Partition>,
    pub is_compacted: bool,
}

/// The outcome of one step. The comparison goes on at `next`, unless that is `None`.
#[derive(Debug)]
pub struct Step {
    pub tally: Tally,
    pub next: Option<Offset>,
    pub end: Offset,
    pub source_end: Offset,
    /// The offsets that the step has passed over, because only the source has them, or only the copy.
    pub source_only: Range<Offset>,
    pub copy_only: Range<Offset>,
}

impl Verification<'_> {
    /// Compares from `from` on, and at most up to `end`. Records below the log start of either side are left out.
    pub async fn step(&self, from: Offset, end: Option<Offset>) -> Result<Step, VerifyError> {
        let (began, Range { start: log_start, end: here }) = (clock::now(), self.readable()?);
        let end = end.map_or(here, |end| end.min(here));
        let (source_start, source_end) = tokio::try_join!(self.ask(OffsetQuery::Start), self.ask(OffsetQuery::End))?;
        let (mut offset, mut tally) = (from.max(log_start).max(source_start), Tally::default());
        let common_end = end.min(source_end);
        // The copy's start was read first, so it cannot have followed a later start of the source.
        let source_only = from.max(source_start)..log_start.min(common_end);
        let copy_only = from.max(log_start)..source_start.min(end);
        while offset < common_end && tally.difference.is_none() && clock::now() - began < STEP_TIME {
            let (their_memory, our_memory) = (memory::for_read(), memory::for_read());
            let theirs =
                self.source.read(self.metadata, self.topic, self.index, offset, their_memory.bytes() as i32).await?;
            let (partition, is_compacted) = (self.partition.clone(), self.is_compacted);
            let compared = threads::spawn_blocking(move || {
                let ours = read(&partition, offset, our_memory.bytes())?;
                Ok::<_, VerifyError>(compare::compare(&theirs, &ours, offset..common_end, is_compacted))
            });
            let (found, reached) = compared.await.map_err(|_| VerifyError::Local("the node is stopping".into()))??;
            if reached == offset && found.difference.is_none() {
                tokio::time::sleep(EMPTY_PAUSE).await;
            }
            tally.add(found);
            offset = reached;
        }
        if offset >= common_end {
            // This node may ask another broker of the source than the one that named the ends at the beginning.
            self.source.confirm_leader(self.metadata, self.topic, self.index).await?;
        }
        if offset >= common_end && source_end < end && tally.difference.is_none() {
            tally.difference = Some((source_end, format!("the source's log ends here, and the copy at {end}")));
        }
        let next = (offset < common_end && tally.difference.is_none()).then_some(offset);
        Ok(Step { tally, next, end, source_end, source_only, copy_only })
    }

    /// Returns the log start and the high watermark here.
    pub(crate) fn readable(&self) -> Result<Range<Offset>, VerifyError> {
        let status = self.partition.status();
        // A new leader's high watermark may be too low, and would hide records from the comparison.
        let latest = self.partition.find_offset(OffsetSpec::Latest, false, LeaderEpoch::NONE);
        let latest = latest.map_err(|error| VerifyError::Local(error.to_string()))?;
        Ok(status.log_start..latest.map_or(status.high_watermark, |found| found.offset))
    }

    pub(crate) async fn ask(&self, query: OffsetQuery) -> Result<Offset, VerifyError> {
        let found = self.source.offsets(self.metadata, &[(self.topic.to_string(), self.index)], query).await.pop();
        Ok(found.ok_or_else(|| VerifyError::Local("the source named no offset".into()))??)
    }
}

/// Reads from the log. Blocks.
pub(crate) fn read(partition: &Partition, offset: Offset, max_bytes: usize) -> Result<Bytes, VerifyError> {
    let request = ReadRequest {
        offset,
        max_bytes,
        at_least_one: true,
        current_leader_epoch: LeaderEpoch::NONE,
        read_committed: false,
        any_replica: false,
        follower: None,
    };
    partition.read(&request).map(|outcome| outcome.chunk.bytes).map_err(|error| VerifyError::Local(error.to_string()))
}
