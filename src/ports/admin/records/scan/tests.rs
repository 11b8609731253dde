//! Pages through made-up logs with gaps, codecs, transactions and unordered timestamps.

use super::*;
use crate::records::query::Start;
use bytes::Bytes;
use highwater_ids::{Offset, ProducerEpoch, ProducerId};
use highwater_log::partition::transactions::types::AbortedTransaction;
use highwater_proto::admin::{ListRecordsRequest, ListRecordsResponse};
use highwater_records::builder::BatchBuilder;
use highwater_records::compression::Compression;
use proptest::collection::vec;
use proptest::prelude::*;
use std::time::Duration;

#[derive(Default)]
struct FakeLog {
    /// Each batch with its end offset.
    batches: Vec<(i64, Bytes)>,
    aborted: Vec<AbortedTransaction>,
    end: i64,
    /// The offsets of the records that consumers get, and whether the search finds them.
    visible: Vec<(i64, bool)>,
}

/// The gap before a batch, its kind, and its records' timestamps.
type BatchPlan = (i64, usize, Vec<i64>);

impl FakeLog {
    fn of(plans: &[BatchPlan]) -> FakeLog {
        let mut log = FakeLog::default();
        for (gap, kind, times) in plans {
            let (base, producer) = (log.end + gap, ProducerId(7));
            let plain = BatchBuilder::new().base_offset(Offset(base)).compression(Compression::ALL[kind % 5]);
            let mut builder = match kind {
                0..5 => plain,
                5 | 6 => plain.producer(producer, ProducerEpoch(0), 0).transactional(),
                _ => plain.producer(producer, ProducerEpoch(0), 0).transactional().control(),
            };
            for (offset, time) in (base..).zip(times) {
                let value = if time % 3 == 0 { "a NeeDle.ö" } else { "a needle ö" };
                builder.append(*time, None, Some(value.as_bytes()), &[]);
                log.visible.extend((*kind < 6).then_some((offset, time % 3 == 0)));
                log.end = offset + 1;
            }
            let (first_offset, marker_offset) = (Offset(base), Offset(log.end));
            log.aborted.extend((*kind == 6).then_some(AbortedTransaction { producer, first_offset, marker_offset }));
            log.batches.push((log.end, builder.build().unwrap()));
        }
        log
    }

    fn read(&self, from: i64) -> Chunk {
        let batches = self.batches.iter().filter(|(end, _)| *end > from).take(2);
        let bytes = batches.flat_map(|(_, bytes)| bytes.to_vec()).collect();
        Chunk { bytes, aborted: self.aborted.clone(), ..Chunk::default() }
    }
}

fn list(logs: &[FakeLog], request: &ListRecordsRequest, time: Duration) -> ListRecordsResponse {
    let (query, mut page) = (Query::of(request).unwrap(), Page::default());
    for (partition, log) in (0..).zip(logs) {
        let Start::Offset(start) = query.start_of(partition) else { panic!("no time was given") };
        let (cutoff_ms, until) = (page.cutoff_ms(&query), clock::now() + time);
        let read = |from: i64| -> Result<Chunk, PartitionError> { Ok(log.read(from)) };
        let scan = Scan { query: &query, partition, readable: 0..log.end, read: &read, cutoff_ms, until };
        page.merge(&query, Page::of_response(&query, scan.page_from(start).into_response(&query)));
    }
    page.into_response(&query)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn pages_list_each_visible_record_once_and_in_the_order_of_its_partition(
        plans in vec(vec((prop_oneof![Just(0i64), 0..5i64, 0..100_000i64], 0..8usize, vec(0..50i64, 1..9)), 0..9), 1..4),
        (forward, searches, has_time) in any::<(bool, bool, bool)>(),
        limit in 1..7u32,
    ) {
        let logs: Vec<FakeLog> = plans.iter().map(|plans| FakeLog::of(plans)).collect();
        let search = if searches { "needle.ö" } else { "" }.to_string();
        let mut request = ListRecordsRequest { forward, limit, search, ..Default::default() };
        let mut listed = Vec::new();
        for round in 0.. {
            prop_assert!(round < 500, "the pages make no progress");
            let page = list(&logs, &request, Duration::from_secs(if has_time { 60 } else { 0 }));
            prop_assert!(page.problems.is_empty() && page.records.len() <= limit as usize);
            prop_assert!(!has_time || !page.more || page.records.len() == limit as usize);
            listed.extend(page.records);
            request.cursors = if forward { page.newer } else { page.older };
            if !page.more {
                break;
            }
        }
        for (partition, log) in (0..).zip(&logs) {
            let mut found: Vec<i64> = listed.iter().filter(|r| r.partition == partition).map(|r| r.offset).collect();
            if !forward {
                found.reverse();
            }
            let wanted = log.visible.iter().filter(|(_, is_match)| *is_match || !searches).map(|(offset, _)| *offset);
            prop_assert_eq!(found, wanted.collect::<Vec<_>>());
        }
    }
}

#[test]
fn partitions_are_merged_newest_first() {
    let logs = [FakeLog::of(&[(0, 0, vec![1, 4, 5])]), FakeLog::of(&[(0, 1, vec![2, 3, 6])])];
    let page = list(&logs, &ListRecordsRequest { limit: 4, ..Default::default() }, Duration::from_secs(60));
    assert_eq!(page.records.iter().map(|record| record.timestamp_ms).collect::<Vec<_>>(), [6, 5, 4, 3]);
}

#[test]
fn a_damaged_batch_is_skipped_and_named_and_one_that_inflates_far_is_read() {
    let mut log = FakeLog::of(&[(0, 0, vec![1]), (0, 0, vec![2]), (0, 0, vec![3])]);
    let mut damaged = log.batches[0].1.to_vec();
    *damaged.last_mut().unwrap() ^= 1;
    let mut huge = BatchBuilder::new().base_offset(Offset(1)).compression(Compression::Zstd);
    huge.append(2, None, Some(&vec![0; 65 << 20]), &[]);
    (log.batches[0].1, log.batches[1].1) = (damaged.into(), huge.build().unwrap());
    let page = list(&[log], &ListRecordsRequest::default(), Duration::from_secs(60));
    assert_eq!(page.records.iter().map(|record| record.offset).collect::<Vec<_>>(), [2, 1]);
    assert!(matches!(&page.problems[..], [problem] if problem.contains("CRC")), "{:?}", page.problems);
}

#[test]
fn a_filter_counts_the_records_that_it_cannot_search_and_names_the_fields_that_none_has() {
    let mut log = FakeLog::of(&[(0, 0, vec![1; 6])]);
    let mut batch = BatchBuilder::new();
    let values: [&[u8]; 5] = [br#"{"a":1}"#, b"text", b"\0\0\0\0\x07\x02", br#"{"a":"#, br#"{"a":2}"#];
    values.into_iter().map(Some).chain([None]).for_each(|value| batch.append(1, None, value, &[]));
    log.batches[0].1 = batch.build().unwrap();
    let request = ListRecordsRequest { filter: "a != 2 and b = null".into(), ..Default::default() };
    let page = list(&[log, FakeLog::default()], &request, Duration::from_secs(60));
    assert_eq!(page.records.iter().map(|record| record.offset).collect::<Vec<_>>(), [5, 0]);
    assert_eq!((page.scanned, page.unsearched, page.missing_fields), (6, Some(3), vec!["b".to_string()]));
    assert!(page.problems[0].contains("offset 2, because the data is binary"), "{:?}", page.problems);
    assert!(page.problems[1].contains("offset 1 and 1 more, because the data is no JSON"), "{:?}", page.problems);
}
