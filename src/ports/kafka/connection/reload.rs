//! Reads records again that were dropped from a response while its client did not read.

use crate::context::Services;
use crate::disk_reads::ReaderKind;
use crate::reply::postponed::DroppedRun;
use bytes::Bytes;
use highwater_budget::Lease;
use highwater_ids::LeaderEpoch;
use highwater_log::partition::reader::Remaining;
use highwater_records::batch::batches;
use highwater_replica::request::ReadRequest;
use std::sync::Arc;
use std::time::Duration;

/// The pause between two looks for a download from the bucket.
const BUCKET_PAUSE: Duration = Duration::from_millis(50);

/// Returns `None` if this broker no longer has the same bytes.
pub(super) async fn read_again(services: Arc<Services>, run: DroppedRun) -> Option<(Bytes, Lease)> {
    let (partition, state) = (services.local_partitions.get(run.partition)?, &services.state);
    let mut lease = state.client_pools.lease_records(run.bytes, false).await;
    let mut request = ReadRequest { any_replica: true, ..ReadRequest::at(run.offset, run.bytes, LeaderEpoch::NONE) };
    let (mut parts, mut loaded) = (Vec::new(), None);
    while request.max_bytes > 0 {
        let (outcome, cold) = partition.fetch(&request, loaded.take()).ok()?;
        if let Some(last) = batches(&outcome.chunk.bytes).map_while(Result::ok).last() {
            request.offset = last.header.end_offset();
            request.max_bytes = request.max_bytes.checked_sub(outcome.chunk.bytes.len())?;
            parts.push(outcome.chunk.bytes);
        } else if let Some(cold) = cold {
            let (disk_number, partition) = (partition.disk_number(), partition.clone());
            let read =
                state.disk_reads.begin(ReaderKind::Consumer, disk_number, move || cold.load(&partition, &request));
            loaded = Some(read.await.ok()?);
        } else if outcome.chunk.rest == Remaining::InBucket {
            lease.resize(run.bytes - request.max_bytes);
            tokio::time::sleep(BUCKET_PAUSE).await;
            lease = state.client_pools.lease_records(run.bytes, true).await;
        } else {
            return None;
        }
    }
    let whole = if parts.len() > 1 { parts.concat().into() } else { parts.pop()? };
    run.matches(&whole).then_some((whole, lease))
}
