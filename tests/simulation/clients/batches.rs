//! Decodes one partition of a Fetch response as a consumer does, and checks it against the invariants 2, 4, 6 and 7.

use crate::report;
use bytes::Bytes;
use highwater_records::batch;
use highwater_records::control::{self, Outcome};
use highwater_records::record::Records;
use kafka_protocol::messages::fetch_response::PartitionData;
use std::collections::BTreeSet;
use std::fmt::Display;

const DECOMPRESSED_MAX: usize = 16 << 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub offset: i64,
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub headers: Vec<(String, Option<Vec<u8>>)>,
}

/// The facts about a record that its copy in another topic need not share.
#[derive(Clone, Copy, Debug)]
pub struct Stamp {
    pub timestamp_ms: i64,
    pub leader_epoch: i32,
}

/// Returns the records from `position` on, and moves it behind the batches. `fetch` names the request in a failure.
pub fn decode(
    data: &PartitionData,
    position: &mut i64,
    is_read_committed: bool,
    fetch: &dyn Fn() -> String,
) -> Vec<(Record, Stamp)> {
    let PartitionData { log_start_offset: start, last_stable_offset: stable, high_watermark, .. } = *data;
    if !(start <= stable && stable <= high_watermark) {
        fail(
            "offsets out of order",
            format_args!("start {start}, stable {stable}, high watermark {high_watermark}"),
            fetch,
        );
    }
    let bytes = bytes_of(data);
    let listed =
        data.aborted_transactions.iter().flatten().map(|aborted| (aborted.first_offset, aborted.producer_id.0));
    let (mut listed, mut aborted, mut records) = (BTreeSet::from_iter(listed), BTreeSet::new(), Vec::new());
    // The last batch may be cut short.
    for found in batch::batches(bytes).map_while(Result::ok) {
        let (header, bytes, producer) = (found.header, found.of(bytes), found.header.producer_id.0);
        let (base, end) = (header.base_offset.0, header.end_offset().0);
        if end > high_watermark {
            fail("read above the high watermark", format_args!("a batch up to {end}, above {high_watermark}"), fetch);
        }
        if is_read_committed && base >= stable {
            fail("uncommitted read", format_args!("a batch at {base}, and the stable offset {stable}"), fetch);
        }
        let opened = Records::open(bytes, DECOMPRESSED_MAX).ok().filter(|_| batch::compute_crc(bytes) == header.crc);
        let Some(opened) = opened else { fail("corrupt", format_args!("a damaged batch at offset {base}"), fetch) };
        while let Some((_, producer)) = listed.first().copied().filter(|(first, _)| *first < end) {
            aborted.insert(producer);
            listed.pop_first();
        }
        if header.is_control() {
            if control::marker_in(&header, bytes).is_some_and(|marker| marker.outcome == Outcome::Abort) {
                aborted.remove(&producer);
            }
        } else if !(is_read_committed && header.is_transactional() && aborted.contains(&producer)) {
            for record in opened.iter() {
                let Ok(record) = record else {
                    fail("corrupt", format_args!("a damaged record at offset {base}"), fetch)
                };
                let headers = record.headers().map(|(name, value)| (name.into(), value.map(Vec::from))).collect();
                let (offset, key, value) = (record.offset.0, record.key.map(Vec::from), record.value.map(Vec::from));
                let stamp = Stamp { timestamp_ms: record.timestamp_ms, leader_epoch: header.leader_epoch.0 };
                records.extend((offset >= *position).then_some((Record { offset, key, value, headers }, stamp)));
            }
        }
        *position = end.max(*position);
    }
    records
}

pub fn bytes_of(data: &PartitionData) -> &[u8] {
    data.records.as_ref().map_or(&[], Bytes::as_ref)
}

fn fail(invariant: &str, got: impl Display, fetch: &dyn Fn() -> String) -> ! {
    report::fail(invariant, format_args!("{} got {got}", fetch()))
}
