//! Idempotent producers with several batches in flight.
//!
//! A retry must be recognised even by a leader that began at the tiered end, and knows the producer only from the
//! bucket. Faults rarely delay a retry for that long. So producers also act as if they had got no response: they wait
//! for the next leader, and send their last batches again.

use super::ledger::records_of;
use super::site::{Partition, Round, Site};
use super::stored::LocalStarts;
use crate::clients::client::Client;
use crate::clients::producer::{IN_FLIGHT_MAX, Producer};
use crate::report::{self, fail};
use crate::run::Needs;
use chaos_checker::history::table::{Content, Fate, Row};
use std::rc::Rc;
use std::time::Duration;

const KEYS: u64 = 12;

/// Writes until the site stops. One round in `repeats_one_in` is sent again.
pub async fn write(site: &Site, client: &Rc<Client>, partition: &Partition, repeats_one_in: u64) {
    let progress = site.progress(partition, client, Needs::Several);
    let mut producer = Producer::new(client, &partition.topic, partition.id.partition);
    if partition.ledger.borrow().is_idempotent() {
        producer = Producer::idempotent(client, &partition.topic, partition.id.partition).await;
    }
    let (pause_max_ms, mut end) = (*client.chance().choose(&[400, 1_000, 2_500]), 0);
    while !site.is_stopping.get() {
        let round = write_round(&mut producer, partition, &mut end).await;
        progress.made();
        if partition.recognises(&round) && client.chance().one_in(repeats_one_in) {
            partition.repeated_from.set(Some(round.from));
            wait_for_next_leader(site, client, partition).await;
            repeat(client, partition, &round).await;
            partition.repeated_from.set(None);
        }
        partition.last_round.replace(round);
        client.pause(0, pause_max_ms).await;
    }
}

/// Writes up to five batches at once, and returns them. `end` is the offset behind the producer's last record.
pub async fn write_round(producer: &mut Producer, partition: &Partition, end: &mut i64) -> Round {
    let (client, from) = (producer.client.clone(), *end);
    let count = client.chance().between(1, IN_FLIGHT_MAX as u64 + 1);
    let rows = Vec::from_iter((0..count).map(|_| new_rows(&client, partition, Fate::Committed)));
    let batches = Vec::from_iter(rows.iter().map(|rows| producer.batch(&records_of(rows))));
    rows.iter().zip(&batches).for_each(|(rows, batch)| partition.ledger.borrow_mut().note_batch(rows, batch.len()));
    partition.ledger.borrow_mut().keys_in_flight = rows.iter().flatten().map(|row| row.key).collect();
    let on_ack = |index: usize, base: i64| {
        if base < *end {
            let evidence = format!("{} got offset {base} of {} after {end}", client.name, partition.name());
            fail("non-monotonic send", evidence);
        }
        *end = base + rows[index].len() as i64;
        partition.ledger.borrow_mut().acknowledge(&client.name, base, &rows[index]);
        report::count("records acknowledged", rows[index].len());
    };
    producer.send_all(&batches, on_ack).await;
    partition.ledger.borrow_mut().keys_in_flight.clear();
    Round { from, batches: batches.into_iter().zip(rows).collect() }
}

pub fn new_rows(client: &Client, partition: &Partition, fate: Fate) -> Vec<Row> {
    let (mut chance, mut ledger) = (client.chance(), partition.ledger.borrow_mut());
    let rows = (0..chance.between(1, 4)).map(|_| match chance.between(0, KEYS) {
        key if ledger.is_compacted && chance.one_in(4) => Row { key, content: Content::Tombstone },
        key => ledger.new_row(key, fate),
    });
    rows.collect()
}

/// Sends acknowledged batches again. The ledger fails the run unless they get the same offsets.
pub async fn repeat(client: &Rc<Client>, partition: &Partition, Round { batches, .. }: &Round) {
    let (bytes, mut last_base) = (Vec::from_iter(batches.iter().map(|(bytes, _)| bytes.clone())), i64::MAX);
    let on_ack = |index: usize, base: i64| {
        partition.ledger.borrow_mut().acknowledge(&client.name, base, &batches[index].1);
        last_base = base;
    };
    Producer::new(client, &partition.topic, partition.id.partition).send_all(&bytes, on_ack).await;
    let leader = client.leader(&partition.topic, partition.id.partition).await.ok();
    let leader = leader.and_then(|leader| client.cluster.node(leader.broker));
    if leader.and_then(|node| LocalStarts::of(&node).get(partition)).is_some_and(|start| start > last_base) {
        report::count("retries of batches that only the bucket had", batches.len());
    }
}

/// Waits until the partition has another leader, for eight seconds at most.
async fn wait_for_next_leader(site: &Site, client: &Client, partition: &Partition) {
    let leader = async || client.leader(&partition.topic, partition.id.partition).await.ok().map(|it| it.broker);
    let waiting = Duration::from_millis(client.chance().between(500, 8_000));
    let first = leader().await;
    let changed = async {
        while !site.is_stopping.get() && leader().await.is_none_or(|now| Some(now) == first) {
            client.pause(300, 700).await;
            client.forget_leader(&partition.topic, partition.id.partition);
        }
    };
    let _ = tokio::time::timeout(waiting, changed).await;
}
