//! A reader that follows a partition, a sampler that returns to old offsets and timestamps, and the last reading.

use super::site::{Kind, PROGRESS_MAX, Partition, Site};
use crate::clients::client::{Client, Failure};
use crate::clients::reader::{EARLIEST, LATEST, Reader, Record};
use crate::machine;
use crate::report::{self, fail};
use crate::run::Needs;
use chaos_checker::history::table::{Content, Row};
use kafka_protocol::error::ResponseError;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

const READING_MAX: Duration = Duration::from_secs(90);
/// Compaction may remove a tombstone during a reading, after the reader has got the key's older value.
const TABLE_READINGS: usize = 3;

/// Reads from the beginning until the site stops.
pub async fn follow(site: &Site, client: &Rc<Client>, partition: &Partition) {
    let progress = site.progress(partition, client, Needs::Transactions);
    let mut reader = new_reader(client, partition, 0);
    reader.rack = client.chance().choose(&site.cluster.brokers()).rack.clone();
    while !site.is_stopping.get() {
        let before = reader.position;
        poll(&mut reader, partition).await;
        if reader.position > before {
            progress.made();
        }
        if matches!(partition.kind, Kind::Purged | Kind::Expiring)
            && let Err(failure) = log_start(&reader, partition).await
        {
            client.retry_after(failure, format_args!("ListOffsets of {}", partition.name())).await;
        }
        client.pause(0, 600).await;
    }
}

/// Reads and searches the old records of all partitions until the site stops.
pub async fn sample(site: &Site, client: &Rc<Client>) {
    let progress =
        site.run.progress(format_args!("old records for {}", client.name), Needs::Transactions, PROGRESS_MAX);
    while !site.is_stopping.get() {
        client.pause(50, 500).await;
        let partition = client.chance().choose(&site.partitions).clone();
        let end = partition.ledger.borrow().acked_end;
        let from = client.chance().between(0, end as u64 + 1) as i64;
        let mut reader = new_reader(client, &partition, from);
        if client.chance().one_in(3) {
            if let Err(failure) = search(&reader, &partition).await {
                client.retry_after(failure, format_args!("ListOffsets of {}", partition.name())).await;
            }
            continue;
        }
        for _ in 0..3 {
            let count = if reader.position < end { poll(&mut reader, &partition).await.len() } else { 0 };
            report::count("old records read", count);
            if count > 0 {
                progress.made();
            }
        }
    }
}

/// Reads a partition that was restored, and has got no records since.
pub async fn read_restored(site: &Site, client: &Rc<Client>, partition: &Partition) {
    read_back(site, client, partition).await;
    let end = Reader::new(client, &partition.topic, partition.id.partition, 0).offset_at(LATEST).await;
    let saved_end = partition.ledger.borrow().acked_end;
    // The leader appends the marker of a transaction that is open at the tiered end.
    if end > saved_end + i64::from(partition.kind == Kind::Transactional) {
        fail("copy differs", format_args!("{} ends at {end}, and its checkpoint at {saved_end}", partition.name()));
    }
}

/// Reads the whole partition, whose producers have ended.
pub async fn read_back(site: &Site, client: &Rc<Client>, partition: &Partition) {
    let (name, mut reader) = (partition.name(), Reader::new(client, &partition.topic, partition.id.partition, 0));
    let (start, end) = (reader.offset_at(EARLIEST).await, reader.offset_at(LATEST).await);
    let ledger = partition.ledger.borrow().clone();
    if start < ledger.purged || !ledger.may_start_at(start) {
        let (asked, purged) = (ledger.purge_asked, ledger.purged);
        fail("wrong log start", format_args!("{name} starts at {start}; purges asked for {asked}, and got {purged}"));
    }
    if end < ledger.acked_end {
        fail("unseen write", format_args!("{name} ends at {end}, but was acknowledged up to {}", ledger.acked_end));
    }
    reader.is_read_committed = true;
    for reading in 1..=TABLE_READINGS {
        let (mut began, mut table) = (machine::now(), BTreeMap::new());
        reader.position = start;
        while reader.position < end {
            let records = poll(&mut reader, partition).await;
            let rows = records.iter().map(|record| Row::of_bytes(record.key.as_deref(), record.value.as_deref()));
            table.extend(rows.map(|row| (row.key, row.content)));
            if !site.run.is_stopping() {
                began = machine::now();
            } else if machine::now() > began + READING_MAX {
                fail("unreadable", format_args!("{name} is read only up to offset {} of {end}", reader.position));
            }
        }
        let rows = partition.ledger.borrow().rows.clone().into_values();
        let deleted = BTreeMap::from_iter(rows.map(|row| (row.key, row.content == Content::Tombstone)));
        match table.iter().find(|(key, content)| **content != Content::Tombstone && deleted.get(key) == Some(&true)) {
            Some((key, _)) if reading == TABLE_READINGS => fail("deleted key came back", format!("{key} in {name}")),
            Some(_) => report::excuse("tombstone removed during a reading"),
            None => break,
        }
        client.pause(500, 600).await;
    }
}

fn new_reader(client: &Rc<Client>, partition: &Partition, position: i64) -> Reader {
    let mut reader = Reader::new(client, &partition.topic, partition.id.partition, position);
    reader.is_read_committed = client.chance().one_in(2);
    reader.bytes_max = *client.chance().choose(&[1 << 20, 2_000]);
    reader
}

/// Fetches once, and checks the records. Only a purge or retention may put a position out of range.
async fn poll(reader: &mut Reader, partition: &Partition) -> Vec<Record> {
    let (from, outcome) = (reader.position, reader.attempt().await);
    let (client, may_be_deleted) = (reader.client.clone(), partition.ledger.borrow().may_start_at(from + 1));
    match outcome {
        Ok(records) => {
            let mut ledger = partition.ledger.borrow_mut();
            ledger.check_read(&client.name, from..reader.position, &records, reader.is_read_committed);
            return records;
        }
        Err(Failure::Refused(ResponseError::OffsetOutOfRange)) if may_be_deleted => {
            match log_start(reader, partition).await {
                Ok(start) => reader.position = from.max(start),
                Err(failure) => client.retry_after(failure, format_args!("ListOffsets of {}", partition.name())).await,
            }
        }
        Err(Failure::Refused(ResponseError::OffsetOutOfRange)) => {
            let evidence = format!("{} got OFFSET_OUT_OF_RANGE for {}@{from}", client.name, partition.name());
            fail("position lost", evidence)
        }
        Err(failure) => client.retry_after(failure, format_args!("Fetch of {}@{from}", partition.name())).await,
    }
    Vec::new()
}

/// Asks for the log start. Checks that it passes no protected record, and that it has not fallen.
pub async fn log_start(reader: &Reader, partition: &Partition) -> Result<i64, Failure> {
    let (client, (told, told_in)) = (&reader.client, partition.ledger.borrow().told_start);
    let epoch = client.leader(&partition.topic, partition.id.partition).await?.epoch;
    let start = reader.attempt_offset_at(EARLIEST).await?;
    let (mut ledger, seen) = (partition.ledger.borrow_mut(), format!("{} starts at {start}", partition.name()));
    if !ledger.may_start_at(start) {
        fail("wrong log start", format_args!("{seen} for {}, despite {:?}", client.name, ledger.retention));
    }
    if start < told && epoch >= told_in {
        fail("log start fell", format_args!("{seen} in epoch {epoch}, and did at {told} in epoch {told_in}"));
    }
    if start > ledger.told_start.0 {
        ledger.told_start = (start, epoch);
    }
    Ok(start)
}

/// Asks for the log start, and for the timestamp of a record from the reader's position on.
async fn search(reader: &Reader, partition: &Partition) -> Result<(), Failure> {
    let (client, name) = (&reader.client, partition.name());
    let epoch = async || client.leader(&partition.topic, partition.id.partition).await.map(|leader| leader.epoch);
    log_start(reader, partition).await?;
    let first_epoch = epoch().await?;
    let end = reader.attempt_offset_at(LATEST).await?;
    let known = partition.ledger.borrow().required(reader.position..end).first().copied();
    let Some(wanted_ms) = known.and_then(|offset| partition.ledger.borrow().timestamp_at(offset)) else {
        return Ok(());
    };
    let found = reader.attempt_offset_at(wanted_ms).await?;
    let has_one_leader = epoch().await? == first_epoch;
    let ledger = partition.ledger.borrow();
    let passed = ledger.required(0..if found < 0 { end } else { found });
    let missed = passed.into_iter().find(|offset| ledger.timestamp_at(*offset) >= Some(wanted_ms));
    if missed.is_some() && found < 0 && !has_one_leader {
        // Stale metadata may have led the client back to a deposed leader, which does not have the record.
        report::excuse("search at a deposed leader");
    } else if missed.is_some() || ledger.timestamp_at(found).is_some_and(|found_ms| found_ms < wanted_ms) {
        let evidence = format!("{} got offset {found} of {name} for {wanted_ms}, and passed {missed:?}", client.name);
        fail("wrong offset for a time", evidence);
    }
    report::count("searches by time", 1);
    Ok(())
}
