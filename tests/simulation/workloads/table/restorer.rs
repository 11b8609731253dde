//! A `read_committed` consumer that restores a partition again and again while it is compacted. It checks each record
//! that it gets, and each one that it passes over.

use super::shared::{Shared, TOPIC};
use crate::clients::client::Client;
use crate::clients::reader::Reader;
use crate::cluster::clocks;
use crate::machine::now_ms;
use crate::report;
use crate::run::Needs;
use crate::workloads::plain::PROGRESS_MAX;
use chaos_checker::history::Place;
use chaos_checker::history::table::{Content, Fate, Row};
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

const ROUNDING_MS: i64 = 2;

pub async fn restore(shared: Rc<Shared>, partition: i32) {
    let client = Client::new(&shared.run.cluster, format_args!("table-restorer-{partition}"));
    let progress = shared.run.progress(format_args!("reads of {}", client.name), Needs::Transactions, PROGRESS_MAX);
    let mut reader = Reader::new(&client, TOPIC, partition, 0);
    reader.is_read_committed = true;
    reader.rack = client.chance().choose(&client.cluster.brokers()).rack.clone();
    while !shared.run.is_stopping() {
        if client.chance().one_in(15) {
            reader.position = 0;
            reader.bytes_max = *client.chance().choose(&[1 << 20, 3_000, 1_000]);
        }
        let (from, records) = (reader.position, reader.poll().await);
        let rows = records.iter().map(|one| (one.offset, Row::of_bytes(one.key.as_deref(), one.value.as_deref())));
        let (place, rows) = (partition as Place, BTreeMap::from_iter(rows));
        for (offset, row) in &rows {
            check_read(&shared, place, *offset, *row);
            progress.made();
        }
        check_gaps(&shared, place, from..reader.position, &rows);
        client.pause(0, 300).await;
    }
}

fn check_read(shared: &Shared, place: Place, offset: i64, row: Row) {
    let writes = &shared.history.borrow().table.writes;
    let acknowledged = shared.acknowledged.borrow().get(&(place, offset)).map(|index| writes[*index]);
    // A write that still waits for its acknowledgement may lie at any offset.
    let same = || writes.iter().filter(|write| (write.place, write.row) == (place, row));
    let (invariant, why) = match acknowledged
        .or_else(|| same().max_by_key(|write| write.fate != Fate::Aborted).copied())
    {
        None => ("phantom", "no writer sent that".to_string()),
        Some(write) if write.row != row => ("inconsistent offset", format!("{:?} was acknowledged there", write.row)),
        Some(write) if write.fate == Fate::Aborted => ("aborted read", "no commit was asked for it".to_string()),
        Some(_) => return,
    };
    let Row { key, content } = row;
    report::fail(invariant, format_args!("{TOPIC}-{place}@{offset} has {content} for key {key}, but {why}"))
}

/// Checks that each committed record that a fetch has left out was replaced, or is a tombstone whose time is over.
fn check_gaps(shared: &Shared, place: Place, offsets: Range<i64>, rows: &BTreeMap<i64, Row>) {
    let (writes, retention_ms) = (&shared.history.borrow().table.writes, shared.delete_retention.as_millis() as i64);
    for ((_, offset), index) in shared.acknowledged.borrow().range((place, offsets.start)..(place, offsets.end)) {
        let write = writes[*index];
        if write.fate != Fate::Committed || rows.contains_key(offset) {
            continue;
        }
        report::count("compacted records passed over", 1);
        let (Row { key, content }, age_ms) = (write.row, now_ms() - write.sent_ms);
        let mut later = writes[index + 1..].iter().filter(|later| (later.place, later.row.key) == (place, key));
        let invariant = match content {
            _ if later.any(|later| later.fate != Fate::Aborted) => continue,
            Content::Tombstone if retention_ms <= i64::from(age_ms) => continue,
            Content::Tombstone if retention_ms <= i64::from(age_ms) + clock_error_ms(shared, write.sent_ms) => {
                report::excuse("tombstone removed on a wrong clock");
                continue;
            }
            Content::Tombstone => "tombstone gone early",
            _ => "latest value lost",
        };
        let evidence = format!("{content} for key {key}, which is its last write and {age_ms} ms old");
        report::fail(invariant, format_args!("a fetch of {TOPIC}-{place} passed over offset {offset}: {evidence}"));
    }
}

/// One reading of a wall clock sets a delete horizon, and another ends it. Returns by how much the errors of two
/// readings since then can differ.
fn clock_error_ms(shared: &Shared, since_ms: u32) -> i64 {
    let brokers = clocks::of_brokers(&shared.run.cluster);
    let (least_ms, most_ms) = clocks::lead_range_ms(&brokers, Duration::from_millis(since_ms.into()));
    most_ms - least_ms + ROUNDING_MS
}
