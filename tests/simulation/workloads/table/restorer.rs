//! A `read_committed` consumer that restores a partition again and again while it is compacted. It checks each record
//! that it gets, and each one that it passes over.

use super::shared::{Shared, TOPIC};
use crate::clients::client::Client;
use crate::clients::reader::Reader;
use crate::machine::now_ms;
use crate::plan::fault::Kind;
use crate::report;
use crate::run::Needs;
use crate::workloads::plain::PROGRESS_MAX;
use chaos_checker::history::Place;
use chaos_checker::history::table::{Content, Fate, Row};
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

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
    let (writes, plan) = (&shared.history.borrow().table.writes, &shared.run.plan);
    // A batch stores its delete horizon as a time of the wall clock.
    let are_clocks_right = !plan.has_fault(Kind::ClockJump) && !plan.has_fault(Kind::ClockDrift);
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
            Content::Tombstone if !are_clocks_right || shared.delete_retention.as_millis() <= u128::from(age_ms) => {
                continue;
            }
            Content::Tombstone => "tombstone gone early",
            _ => "latest value lost",
        };
        let evidence = format!("{content} for key {key}, which is its last write and {age_ms} ms old");
        report::fail(invariant, format_args!("a fetch of {TOPIC}-{place} passed over offset {offset}: {evidence}"));
    }
}
