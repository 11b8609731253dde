//! Copies the *head* of a log from another replica: the oldest records, which this replica left to the bucket.
//!
//! The replica reads them as a consumer does, and puts them in front of its log. So it keeps its own records, and goes
//! on following or leading meanwhile.

use crate::context::ReplicaContext;
use crate::partition::Partition;
use crate::throttle;
use bytes::Bytes;
use highwater_client::inter_broker::Peers;
use highwater_client::messages::{fetch_one, fetch_topic, fetched_one};
use highwater_ids::*;
use highwater_log::partition::transactions::types::AbortedTransaction;
use highwater_platform::{clock, threads};
use highwater_records::batch::{self, BatchHeader};
use highwater_tier::objects::scan::transfer_memory;
use highwater_tier::partition::steps::{HeadCopy, StepError};
use highwater_wire::codec::FETCH_FILLS_TAG;
use highwater_wire::dead_letters::REDRIVE_TAG;
use highwater_wire::error_code;
use kafka_protocol::messages::fetch_request::FetchPartition;
use kafka_protocol::messages::fetch_response::PartitionData;
use std::sync::Arc;

const FETCH_VERSION: i16 = 13;
const FETCH_BYTES: i32 = 1 << 20;
const READ_COMMITTED: i8 = 1;

pub(crate) async fn copy(
    partition: Arc<Partition>,
    node: &ReplicaContext,
    peers: &Peers,
    step: HeadCopy,
) -> Result<(), StepError> {
    let failed = |reason: String| StepError::Head { holder: step.holder, reason };
    let (owner, offsets) = (partition.clone(), step.offsets.clone());
    let writer = threads::spawn_blocking(move || owner.begin_prefix(offsets)).await??;
    let (mut writer, mut from) = (writer.ok_or(StepError::Outdated)?, step.offsets.start);
    while from < step.offsets.end {
        wait_for_throttle(node).await;
        let _memory = transfer_memory(2 * FETCH_BYTES as u64).await;
        let mut data = fetch(peers, partition.id, &step, from).await.map_err(failed)?;
        let records = data.records.take().unwrap_or_default();
        node.fetch_limit.lock().take(records.len());
        let headers = checked_headers(&records).ok_or_else(|| failed("its batches are damaged".to_string()))?;
        // An open transaction may hold the last stable offset back.
        from = headers.last().map(BatchHeader::end_offset).filter(|end| *end > from).ok_or(StepError::Outdated)?;
        let aborted = aborted_in(data, &headers);
        writer = threads::spawn_blocking(move || writer.add(&records, &aborted).map(|()| writer)).await??;
    }
    threads::spawn_blocking(move || {
        let prefix = writer.finish(step.removed_tombstones_end)?.ok_or(StepError::Outdated)?;
        partition.prepend_head(prefix, step.epoch)?.then_some(()).ok_or(StepError::Outdated)?;
        let (from, to) = (step.offsets.start, step.offsets.end);
        logging::info!(?partition, %from, %to, "copied the oldest records from another replica");
        Ok(())
    })
    .await?
}

/// The copy shares the bandwidth of moves.
async fn wait_for_throttle(node: &ReplicaContext) {
    let rate = throttle::follower_rate(&node.image.load(), node.broker, node.config.throttled_rate);
    let until = node.fetch_limit.lock().wait(rate, clock::now());
    if let Some(until) = until {
        tokio::time::sleep_until(until.into()).await;
    }
}

async fn fetch(peers: &Peers, id: TopicPartition, step: &HeadCopy, from: Offset) -> Result<PartitionData, String> {
    let asked = FetchPartition::default()
        .with_partition(id.partition)
        .with_fetch_offset(from.0)
        .with_current_leader_epoch(step.epoch.0)
        .with_unknown_tagged_field(FETCH_FILLS_TAG, Bytes::new());
    // The replica listener serves a consumer's fetch only with this tag.
    let request = fetch_one(fetch_topic(FETCH_VERSION, "", id.topic.0), asked, FETCH_BYTES)
        .with_isolation_level(READ_COMMITTED)
        .with_unknown_tagged_field(REDRIVE_TAG, Bytes::new());
    let response = peers.call(step.holder, FETCH_VERSION..=FETCH_VERSION, &request).await;
    match fetched_one(response.map_err(|error| error.to_string())?) {
        (0, Some(data)) => Ok(data),
        (code, _) => Err(format!("it responds with {}", error_code::name_or_unknown(code))),
    }
}

fn checked_headers(records: &[u8]) -> Option<Vec<BatchHeader>> {
    let found = batch::batches(records)
        .map(|found| found.ok().filter(|it| batch::compute_crc(it.of(records)) == it.header.crc));
    found.map(|found| Some(found?.header)).collect()
}

/// A response names only the first offset of an aborted transaction. It ends at its producer's next marker.
fn aborted_in(data: PartitionData, headers: &[BatchHeader]) -> Vec<AbortedTransaction> {
    let rows = data.aborted_transactions.into_iter().flatten().map(|row| {
        let (producer, first_offset) = (ProducerId(row.producer_id.0), Offset(row.first_offset));
        let later = &headers[headers.partition_point(|header| header.base_offset < first_offset)..];
        let marker = later.iter().find(|header| header.is_control() && header.producer_id == producer);
        AbortedTransaction {
            producer,
            first_offset,
            marker_offset: marker.map_or(Offset(i64::MAX), |it| it.base_offset),
        }
    });
    rows.collect()
}
