//! Prepares the group, fills its topic through the faults, and judges the fate of each record.

use super::ledger::{Ledger, Letter, Rules};
use super::redrive::Operator;
use super::state::{DEAD_LETTERS, JOBS, Jobs};
use super::worker;
use crate::clients::client::Client;
use crate::clients::producer::Producer;
use crate::clients::reader::{LATEST, Reader, Record};
use crate::run::{Needs, Run};
use crate::workloads::plain::read_of;
use crate::workloads::queue::{PROGRESS_MAX, configure_group, wait_for_starts};
use crate::{machine, report};
use chaos_checker::history::Value;
use futures::future::join_all;
use highwater_wire::dead_letters::{DELIVERY_COUNT_HEADER, OFFSET_HEADER, PARTITION_HEADER};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

/// The records in a batch that is large enough for the leader to cut it.
const LARGE_BATCH: u64 = 30;

pub async fn play(run: Rc<Run>) {
    let (mut chance, checker) = (machine::stream(JOBS), Client::new(&run.cluster, "jobs-checker"));
    let (partitions, is_ordered) = (chance.between(1, 3) as i32, !chance.one_in(3));
    let rules = Rules {
        is_ordered,
        keys: *chance.choose(&[8, 3, 40]),
        backoff_ms: *chance.choose(&[600, 150, if is_ordered { 0 } else { 3_000 }]),
        backoff_max_ms: *chance.choose(&[4_000, 1_000]),
        fastest_clock_rate: run.plan.fastest_clock_rate(),
    };
    checker.create_topic(JOBS, partitions, &[]).await;
    checker.create_topic(DEAD_LETTERS, 1, &[("errors.deadletterqueue.group.enable", "true")]).await;
    let configs = [
        ("highwater.share.order", if is_ordered { "key" } else { "none" }),
        ("highwater.share.backoff.ms", &rules.backoff_ms.to_string()),
        ("highwater.share.backoff.max.ms", &rules.backoff_max_ms.to_string()),
        ("highwater.share.deferred.max", *chance.choose(&["100000", "10"])),
        ("share.partition.max.record.locks", *chance.choose(&["2000", "12"])),
    ];
    checker.tell(format_args!("sets {configs:?}, with {} keys", rules.keys));
    configure_group(&checker, JOBS, DEAD_LETTERS, &configs).await;
    let progress = |at| run.progress(format_args!("acknowledgements for {JOBS}-{at}"), Needs::Several, PROGRESS_MAX);
    let (progress, ledger) = ((0..partitions).map(progress).collect(), RefCell::new(Ledger::new(rules)));
    let jobs = Rc::new(Jobs { run: run.clone(), ledger, progress, is_over: Cell::default() });
    run.prepared().await;

    let start = |number: u64| run.spawn_client(number as usize, worker::keep_running(jobs.clone(), number));
    let workers = join_all((0..chance.between(2, 5)).map(start));
    let producers = join_all((0..partitions).map(|at| run.spawn_client(at as usize, produce(jobs.clone(), at))));
    let own = jobs.clone();
    let operator = run.spawn_client(1, async move { Operator::new(own, "jobs-operator").operate().await });
    futures::join!(producers, operator);

    let (mut records, mut ends) = (BTreeMap::new(), BTreeMap::new());
    for partition in 0..partitions {
        let (read, end) = read_all(&checker, JOBS, partition).await;
        records.extend(read.iter().map(|record| ((partition, record.offset), read_of(0, record).value)));
        ends.insert(partition, end);
    }
    wait_for_starts(&checker, JOBS, &ends).await;
    let used_ends = Operator::new(jobs.clone(), "jobs-last-operator").revive_all().await;
    wait_for_starts(&checker, JOBS, &ends).await;
    jobs.is_over.set(true);
    workers.await;
    let letters = Vec::from_iter(read_all(&checker, DEAD_LETTERS, 0).await.0.iter().map(letter_of));
    jobs.ledger.borrow().judge(&records, &letters, &used_ends);
}

async fn produce(jobs: Rc<Jobs>, partition: i32) {
    let client = Client::new(&jobs.run.cluster, format_args!("jobs-producer-{partition}"));
    let (mut producer, mut sent) = (Producer::idempotent(&client, JOBS, partition).await, 0);
    let rules = jobs.ledger.borrow().rules;
    while !jobs.run.is_stopping() {
        let is_large = client.chance().one_in(25);
        let count = if is_large { LARGE_BATCH } else { client.chance().between(1, 5) };
        let values = (sent..sent + count).map(|sequence| Value::new(partition as u16, sequence));
        let record = |value: Value| (rules.key_of(value).map(|key| key.to_string().into()), Some(value.payload()));
        producer.send(&Vec::from_iter(values.map(record))).await;
        sent += count;
        client.pause(0, 400 * count).await;
    }
}

/// Returns the records of a partition, and its end.
async fn read_all(checker: &Rc<Client>, topic: &str, partition: i32) -> (Vec<Record>, i64) {
    let mut reader = Reader::new(checker, topic, partition, 0);
    let end = reader.offset_at(LATEST).await;
    (reader.read_to(end).await, end)
}

fn letter_of(record: &Record) -> Letter {
    let number = |name: &str| -> i64 {
        let value = record.headers.iter().find(|(key, _)| key == name).and_then(|(_, value)| value.as_deref());
        let number = value.and_then(|value| str::from_utf8(value).ok()?.parse().ok());
        number.unwrap_or_else(|| report::fail("wrong letter", format_args!("{record:?} lacks the header {name}")))
    };
    Letter {
        offset: record.offset,
        position: (number(PARTITION_HEADER) as i32, number(OFFSET_HEADER)),
        value: read_of(0, record).value,
        count: number(DELIVERY_COUNT_HEADER) as i16,
    }
}
