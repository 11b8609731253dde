//! Prepares the group, fills its topic through the faults, and judges the fate of each record.

use super::fates::Letter;
use super::ledger::{Ledger, Rules};
use super::redrive::Operator;
use super::state::{DEAD_LETTERS, JOBS, Jobs};
use super::{configs, intruder, producers, worker};
use crate::clients::client::Client;
use crate::clients::reader::{LATEST, Reader, Record};
use crate::run::{Needs, Run};
use crate::workloads::plain::read_of;
use crate::workloads::queue::{PROGRESS_MAX, configure_group, wait_for_starts};
use crate::{machine, report};
use futures::future::join_all;
use highwater_wire::dead_letters::{DELIVERY_COUNT_HEADER, OFFSET_HEADER, PARTITION_HEADER};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

pub async fn play(run: Rc<Run>) {
    let (mut chance, checker) = (machine::stream(JOBS), Client::new(&run.cluster, "jobs-checker"));
    let (partitions, has_order, has_transactions) = (chance.between(1, 3) as i32, !chance.one_in(4), chance.one_in(3));
    let (turns_order_on, turns_order_off) = (has_order && chance.one_in(2), has_order && chance.one_in(4));
    let rules = Rules {
        keys: *chance.choose(&[8, 3, 40]),
        backoff_ms: *chance.choose(&[600, 150, if has_order { 0 } else { 3_000 }]),
        backoff_max_ms: *chance.choose(&[4_000, 1_000]),
    };
    checker.create_topic(JOBS, partitions, &[]).await;
    checker.create_topic(DEAD_LETTERS, 1, &[("errors.deadletterqueue.group.enable", "true")]).await;
    let ordered_from = (has_order && !turns_order_on).then_some(0);
    let own = [
        (configs::ORDER, if ordered_from.is_some() { "key" } else { "none" }),
        ("highwater.share.backoff.ms", &rules.backoff_ms.to_string()),
        ("highwater.share.backoff.max.ms", &rules.backoff_max_ms.to_string()),
        ("share.isolation.level", if has_transactions { "read_committed" } else { "read_uncommitted" }),
    ];
    let own = [&own[..], &configs::LIMITS.map(|(name, values)| (name, *chance.choose(&values)))].concat();
    checker.tell(format_args!("sets {own:?}, with {} keys", rules.keys));
    configure_group(&checker, JOBS, DEAD_LETTERS, &own).await;
    let progress = |at| {
        let needs = if has_transactions && at == 0 { Needs::Transactions } else { Needs::Several };
        run.progress(format_args!("acknowledgements for {JOBS}-{at}"), needs, PROGRESS_MAX)
    };
    let (progress, ledger) =
        ((0..partitions).map(progress).collect(), Ledger { rules, ordered_from, ..Ledger::default() });
    let jobs = Rc::new(Jobs {
        run: run.clone(),
        cluster: run.cluster.clone(),
        name: JOBS,
        ledger: RefCell::new(ledger),
        progress,
        is_over: Cell::default(),
    });
    run.prepared().await;

    let start = |number: u64| run.spawn_client(number as usize, worker::keep_running(jobs.clone(), number));
    let workers = join_all((0..chance.between(2, 5)).map(start));
    let own = jobs.clone();
    futures::join!(
        join_all((0..partitions).map(|at| run.spawn_client(at as usize, producers::produce(jobs.clone(), at)))),
        join_all(has_transactions.then(|| run.spawn_client(1, producers::produce_transactions(jobs.clone())))),
        run.spawn_client(1, async move { Operator::new(own, "jobs-operator").operate().await }),
        run.spawn_client(0, configs::change(jobs.clone(), turns_order_on, turns_order_off)),
        run.spawn_client(0, intruder::intrude(jobs.clone())),
    );

    let mut records = BTreeMap::new();
    for partition in 0..partitions {
        let read = read_all(&checker, JOBS, partition).await;
        records.extend(read.iter().map(|record| ((partition, record.offset), read_of(0, record).value)));
    }
    wait_for_starts(&checker, JOBS, partitions).await;
    let used_ends = Operator::new(jobs.clone(), "jobs-last-operator").revive_all().await;
    wait_for_starts(&checker, JOBS, partitions).await;
    jobs.is_over.set(true);
    workers.await;
    let letters = Vec::from_iter(read_all(&checker, DEAD_LETTERS, 0).await.iter().map(letter_of));
    jobs.ledger.borrow().judge(&records, &letters, &used_ends);
}

/// Returns the committed records of a partition.
pub async fn read_all(checker: &Rc<Client>, topic: &str, partition: i32) -> Vec<Record> {
    let mut reader = Reader::new(checker, topic, partition, 0);
    let end = reader.offset_at(LATEST).await;
    reader.is_read_committed = true;
    reader.read_to(end).await
}

pub fn letter_of(record: &Record) -> Letter {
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
