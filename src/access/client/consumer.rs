//! Reads partitions. Each has a task that follows the leader and continues after the last offset that it passed on.

use super::errors::{self, Reaction};
use super::leader::Leader;
use super::messages::{fetched_one, topic_name};
use super::metadata::Metadata;
use anyhow::Context;
use bytes::Bytes;
use futures::future::try_join_all;
use highwater_platform::clock;
use highwater_records::batch::{BatchHeader, TimestampType};
use highwater_records::error::RecordError;
use highwater_records::record::Record;
use highwater_records::stream::{self, Memory};
use highwater_records::validate::ValidBatches;
use kafka_protocol::messages::fetch_response::AbortedTransaction;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};
use std::time::Duration;
use tokio::sync::mpsc;

/// The last version that names topics; later ones identify them by id.
const FETCH_VERSION: i16 = 12;
const LIST_OFFSETS_VERSION: i16 = 7;
const READ_COMMITTED: i8 = 1;
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
const FETCH_BYTES_MAX: i32 = 4 << 20;
/// About the most bytes of decompressed records that one fetch returns. The next fetch brings the rest again.
const RECORDS_BYTES_MAX: usize = 64 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    Earliest,
    Latest,
    At(i64),
    /// The first record at or after this time, in milliseconds since 1970. Without one, the end of the log.
    Time(i64),
}

#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("offset {offset} is not in the log of partition {partition}")]
pub struct OutOfRange {
    pub partition: usize,
    pub offset: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReceivedRecord {
    pub offset: i64,
    pub leader_epoch: i32,
    pub timestamp_ms: i64,
    /// Whether the broker set the timestamp, and not the producer.
    pub is_append_time: bool,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    pub headers: Vec<(Bytes, Option<Bytes>)>,
    /// Set if a share group delivered the record.
    pub delivery_count: Option<i16>,
    /// A broker has written the record as a dead letter, under a producer id that no client can use.
    pub is_true_letter: bool,
}

/// The result of one fetch from one partition; `records` may be empty.
#[derive(Debug)]
pub struct Fetched {
    pub partition: usize,
    pub records: Vec<ReceivedRecord>,
    /// The next offset to fetch.
    pub next: i64,
    /// Where the records end that may be read now.
    pub last_stable: i64,
    pub high_watermark: i64,
}

/// Like [`start_offset`], for several partitions side by side.
pub async fn start_offsets(
    metadata: &Metadata,
    partitions: &[usize],
    start: Start,
    deadline: Duration,
) -> anyhow::Result<BTreeMap<usize, i64>> {
    let offsets = try_join_all(partitions.iter().map(|partition| start_offset(metadata, *partition, start, deadline)));
    Ok(partitions.iter().copied().zip(offsets.await?).collect())
}

/// Asks the leader for the offset to start at; retries until `deadline`.
pub async fn start_offset(
    metadata: &Metadata,
    partition: usize,
    start: Start,
    deadline: Duration,
) -> anyhow::Result<i64> {
    const EARLIEST: i64 = -2;
    const LATEST: i64 = -1;
    let mut leader = Leader::new(metadata.clone(), partition);
    match start {
        Start::At(offset) => Ok(offset),
        Start::Earliest => list_offset(&mut leader, EARLIEST, deadline).await,
        Start::Latest => list_offset(&mut leader, LATEST, deadline).await,
        Start::Time(time_ms) => {
            // Ask for the end first, so that no record falls between the two requests.
            let end = list_offset(&mut leader, LATEST, deadline).await?;
            list_offset(&mut leader, time_ms, deadline).await.map(|found| if found < 0 { end } else { found })
        }
    }
}

async fn list_offset(leader: &mut Leader, timestamp: i64, deadline: Duration) -> anyhow::Result<i64> {
    let partition = leader.partition;
    let wanted = ListOffsetsPartition::default().with_partition_index(leader.index()).with_timestamp(timestamp);
    let topic = ListOffsetsTopic::default().with_name(topic_name(&leader.metadata.topic)).with_partitions(vec![wanted]);
    let request = ListOffsetsRequest::default().with_isolation_level(READ_COMMITTED).with_topics(vec![topic]);
    let began = clock::now();
    loop {
        let answer = leader.call(LIST_OFFSETS_VERSION, &request, CALL_TIMEOUT).await;
        let found = answer.ok().and_then(|answer| {
            let partition = answer.topics.first()?.partitions.first()?;
            Some((partition.error_code, partition.offset))
        });
        let failure = match found {
            None => "no answer from the leader".to_string(),
            Some((code, offset)) => match errors::reaction(code) {
                Reaction::Done => return Ok(offset),
                Reaction::AskMetadata | Reaction::Retry => {
                    leader.refresh_metadata().await;
                    errors::code_name(code)
                }
                Reaction::OutOfRange | Reaction::Final => {
                    anyhow::bail!("cannot get an offset of partition {partition}: {}", errors::code_name(code))
                }
            },
        };
        if began.elapsed() > deadline {
            anyhow::bail!("cannot get an offset of partition {partition} within {deadline:?}: {failure}");
        }
    }
}

/// Fetches from `offset` on, and passes everything to `out` until that is closed. Errors are final, such as an offset
/// that is no longer in the log.
pub async fn read_partition(
    metadata: Metadata,
    partition: usize,
    offset: i64,
    out: mpsc::Sender<Fetched>,
) -> anyhow::Result<()> {
    let mut leader = Leader::new(metadata, partition);
    let mut position = offset;
    while !out.is_closed() {
        let Some(fetched) = fetch(&mut leader, position, FETCH_BYTES_MAX).await? else { continue };
        position = fetched.next;
        if out.send(fetched).await.is_err() {
            break;
        }
    }
    Ok(())
}

/// Sends one fetch. Returns `None` after a failure that is worth another attempt.
pub async fn fetch(leader: &mut Leader, position: i64, bytes_max: i32) -> anyhow::Result<Option<Fetched>> {
    let partition = leader.partition;
    if leader.reach().await.is_err() {
        return leader.metadata.dialer.check().map(|()| None);
    }
    let request = leader.fetch_request(leader.epoch(), position, bytes_max).with_isolation_level(READ_COMMITTED);
    let Ok(answer) = leader.call(FETCH_VERSION, &request, CALL_TIMEOUT).await else { return Ok(None) };
    let (code, data) = fetched_one(answer);
    match leader.react(code).await {
        Reaction::Done => {}
        Reaction::AskMetadata | Reaction::Retry => return Ok(None),
        Reaction::OutOfRange => return Err(OutOfRange { partition, offset: position }.into()),
        Reaction::Final => anyhow::bail!("cannot read partition {partition}: {}", errors::code_name(code)),
    }
    let Some(data) = data else { return Ok(None) };
    let bytes = data.records.unwrap_or_default();
    let (records, next) = read(bytes, position, data.aborted_transactions.unwrap_or_default())
        .map_err(|error| error.context(format!("cannot read the records of partition {partition}")))?;
    let (last_stable, high_watermark) = (data.last_stable_offset, data.high_watermark);
    Ok(Some(Fetched { partition, records, next, last_stable, high_watermark }))
}

/// Returns the records at or after `position`, and the next offset to fetch, which follows the last whole batch. A
/// batch may begin before `position`, and may hold no records any more. If the last batch is cut off, the next fetch
/// returns it again. Records of aborted transactions are left out.
///
/// It may end before the last batch, if the records are large or one is malformed.
fn read(bytes: Bytes, position: i64, aborted: Vec<AbortedTransaction>) -> anyhow::Result<(Vec<ReceivedRecord>, i64)> {
    read_batches(bytes, position, aborted, true)
}

/// Returns all records, for a member of a share group, which cannot fetch the rest again.
pub(super) fn read_all(bytes: Bytes) -> anyhow::Result<Vec<ReceivedRecord>> {
    Ok(read_batches(bytes, 0, Vec::new(), false)?.0)
}

fn read_batches(
    bytes: Bytes,
    position: i64,
    mut aborted: Vec<AbortedTransaction>,
    may_stop: bool,
) -> anyhow::Result<(Vec<ReceivedRecord>, i64)> {
    let (mut found, mut found_bytes) = (Vec::<ReceivedRecord>::new(), 0);
    let mut next = position;
    if bytes.is_empty() {
        return Ok((found, next));
    }
    aborted.sort_unstable_by_key(|transaction| Reverse(transaction.first_offset));
    let mut skipped_producers = HashSet::new();
    for (batch, bytes) in ValidBatches::from_leader(bytes)?.each() {
        next = next.max(batch.header.end_offset().0);
        while let Some(begun) = aborted.pop_if(|transaction| transaction.first_offset < batch.header.end_offset().0) {
            skipped_producers.insert(begun.producer_id.0);
        }
        if batch.header.is_control() {
            skipped_producers.remove(&batch.header.producer_id.0);
            continue;
        }
        if skipped_producers.contains(&batch.header.producer_id.0) {
            continue;
        }
        let header = &batch.header;
        let is_whole = stream::read(&bytes, Memory::Uncounted, |records| {
            while let Some(place) = records.advance()? {
                if may_stop && found_bytes >= RECORDS_BYTES_MAX {
                    return Ok(false);
                }
                if place.offset.0 >= position {
                    found.push(received(header, &records.record()?));
                    found_bytes += size_of::<ReceivedRecord>() + place.bytes;
                }
            }
            Ok::<_, RecordError>(true)
        });
        match (is_whole, found.last().filter(|_| may_stop)) {
            (Ok(true), _) => {}
            (_, Some(&ReceivedRecord { offset, .. })) => return Ok((found, offset + 1)),
            (read, None) => {
                let (first, end) = (header.base_offset, header.end_offset());
                read.with_context(|| {
                    format!("the batch at offset {first} is unreadable; the next one begins at {end}")
                })?;
            }
        }
    }
    Ok((found, next))
}

fn received(header: &BatchHeader, record: &Record<'_>) -> ReceivedRecord {
    let owned = |part: Option<&[u8]>| part.map(Bytes::copy_from_slice);
    ReceivedRecord {
        offset: record.offset.0,
        leader_epoch: header.leader_epoch.0,
        timestamp_ms: record.timestamp_ms,
        is_append_time: header.timestamp_type() == TimestampType::LogAppendTime,
        key: owned(record.key),
        value: owned(record.value),
        headers: record.raw_headers().map(|(key, value)| (Bytes::copy_from_slice(key), owned(value))).collect(),
        delivery_count: None,
        is_true_letter: header.producer_id.is_of_letters(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_ids::{Offset, ProducerEpoch, ProducerId};
    use highwater_records::builder::BatchBuilder;

    fn batch(base: i64, values: &[&str]) -> Vec<u8> {
        let mut builder = BatchBuilder::new().base_offset(Offset(base));
        for value in values {
            builder.append(1_000, None, Some(value.as_bytes()), &[]);
        }
        builder.build().unwrap().to_vec()
    }

    #[test]
    fn records_before_the_position_and_half_a_batch_at_the_end_are_left_out() {
        let mut bytes = batch(10, &["a", "b", "c"]);
        let second = batch(13, &["d"]);
        bytes.extend(&second[..second.len() - 1]);
        let (found, next) = read(Bytes::from(bytes), 11, Vec::new()).unwrap();
        let offsets: Vec<i64> = found.iter().map(|record| record.offset).collect();
        assert_eq!((offsets, next), (vec![11, 12], 13));
        assert_eq!(read(Bytes::new(), 5, Vec::new()).unwrap().1, 5);
    }

    #[test]
    fn aborted_records_are_left_out_up_to_their_marker() {
        let of = |producer, offset| {
            BatchBuilder::new()
                .base_offset(Offset(offset))
                .producer(ProducerId(producer), ProducerEpoch(0), 0)
                .transactional()
        };
        let batches =
            [of(7, 0), of(7, 1).control(), of(7, 2), of(8, 3), of(7, 4).control(), of(7, 5)].map(|mut builder| {
                builder.append(1_000, None, None, &[]);
                builder.build().unwrap().to_vec()
            });
        let aborted = AbortedTransaction::default().with_producer_id(7.into()).with_first_offset(2);
        let (found, _) = read(Bytes::from(batches.concat()), 0, vec![aborted]).unwrap();
        assert_eq!(found.iter().map(|record| record.offset).collect::<Vec<_>>(), [0, 3, 5]);
    }

    #[test]
    fn a_malformed_batch_is_named_after_the_records_before_it() {
        let mut malformed = batch(1, &["b", "c"]);
        malformed[highwater_records::batch::HEADER_BYTES] = 1;
        let crc = highwater_records::batch::compute_crc(&malformed);
        malformed[17..21].copy_from_slice(&crc.to_be_bytes());
        let bytes = Bytes::from([batch(0, &["a"]), malformed].concat());
        let (found, next) = read(bytes.clone(), 0, Vec::new()).unwrap();
        assert_eq!((found.len(), next), (1, 1));
        let error = read(bytes.clone(), 1, Vec::new()).err().unwrap().to_string();
        assert_eq!(error, "the batch at offset 1 is unreadable; the next one begins at 3");
        assert!(read_all(bytes).is_err());
    }

    #[test]
    fn damaged_batches_are_an_error() {
        let mut bytes = batch(0, &["a"]);
        *bytes.last_mut().unwrap() ^= 1;
        assert!(read(Bytes::from(bytes), 0, Vec::new()).is_err());
    }
}
