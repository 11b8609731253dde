//! The readers of both isolation levels.

use super::shared::{PROGRESS_MAX, Shared, TOPIC};
use crate::clients::client::Client;
use crate::clients::reader::{LATEST, Reader, Record};
use crate::clients::session::SessionReader;
use crate::run::Needs;
use crate::workloads::plain::read_of;
use crate::{machine, report};
use chaos_checker::history::transactions::Readers;
use chaos_checker::history::{self, Place};
use futures::future::join_all;
use std::cell::RefMut;
use std::rc::Rc;
use std::time::Duration;

/// The time beyond its timeout in which a healthy cluster ends a transaction.
const ENDING_MAX: Duration = Duration::from_secs(15);

/// Reads all partitions from their beginning, until the run stops.
pub async fn follow(shared: &Rc<Shared>, is_read_committed: bool) {
    let (own, client) = (shared.clone(), Client::of_any_age(&shared.run.cluster, name_of(is_read_committed)));
    readers_of(shared, is_read_committed).live.name.clone_from(&client.name);
    let follow_all = async move {
        join_all((0..own.partitions).map(|partition| follow_one(&own, &client, partition, is_read_committed))).await;
    };
    shared.run.spawn_client(is_read_committed.into(), follow_all).await;
}

/// In half of the runs, reads the committed records of all partitions in fetch sessions, until the run stops.
pub async fn follow_in_sessions(shared: &Rc<Shared>) {
    let (own, client) = (shared.clone(), Client::of_any_age(&shared.run.cluster, "txn-sessions"));
    if client.chance().one_in(2) {
        return;
    }
    readers_of(shared, true).others.push(history::Reader { name: client.name.clone(), ..Default::default() });
    let follow_all = async move {
        let mut reader = SessionReader::new(&client, (0..own.partitions).map(|at| (TOPIC.into(), at)).collect(), true);
        let note = |place: usize, record: Record| {
            readers_of(&own, true).others[0].reads.push(read_of(place as Place, &record))
        };
        while !own.run.is_stopping() {
            reader.visit(|| own.run.is_stopping(), note).await;
        }
    };
    shared.run.spawn_client(0, follow_all).await;
}

async fn follow_one(shared: &Shared, client: &Rc<Client>, partition: i32, is_read_committed: bool) {
    let progress = shared.run.progress(
        format_args!("reads of {} from partition {partition}", client.name),
        Needs::Transactions,
        PROGRESS_MAX,
    );
    let mut reader = Reader::new(client, TOPIC, partition, 0);
    (reader.is_read_committed, reader.is_log_whole) = (is_read_committed, true);
    reader.rack = client.chance().choose(&client.cluster.brokers()).rack.clone();
    reader.bytes_max = *client.chance().choose(&[1 << 20, 2_000]);
    while !shared.run.is_stopping() {
        for record in reader.poll().await {
            readers_of(shared, is_read_committed).live.reads.push(read_of(partition as Place, &record));
            progress.made();
        }
        client.pause(0, 400).await;
    }
}

/// Waits until no transaction is open, and reads the whole topic in both ways. The producers must have ended.
pub async fn read_back(shared: &Shared, client: &Rc<Client>) {
    let deadline = machine::now() + shared.timeout + ENDING_MAX;
    let mut last = [false, true].map(|is_read_committed| history::Reader {
        name: format!("the last {}", name_of(is_read_committed)),
        ..Default::default()
    });
    for partition in 0..shared.partitions {
        let [mut all, mut committed] = [(); 2].map(|()| Reader::new(client, TOPIC, partition, 0));
        committed.is_read_committed = true;
        // Small fetches begin in the middle of transactions.
        committed.bytes_max = *client.chance().choose(&[1 << 20, 1_000]);
        let end = loop {
            let (end, stable) = (all.offset_at(LATEST).await, committed.offset_at(LATEST).await);
            if stable >= end {
                break end;
            }
            if machine::now() > deadline {
                let evidence = format!("{TOPIC}-{partition} is stable up to {stable}, and ends at {end}");
                report::fail("hanging transaction", evidence);
            }
            client.pause(100, 200).await;
        };
        for (last, reader) in last.iter_mut().zip([&mut all, &mut committed]) {
            last.reads.extend(reader.read_to(end).await.iter().map(|record| read_of(partition as Place, record)));
        }
    }
    for (last, is_read_committed) in last.into_iter().zip([false, true]) {
        readers_of(shared, is_read_committed).last = last;
    }
}

fn readers_of(shared: &Shared, is_read_committed: bool) -> RefMut<'_, Readers> {
    RefMut::map(shared.history.borrow_mut(), |history| match is_read_committed {
        true => &mut history.transactions.committed,
        false => &mut history.transactions.uncommitted,
    })
}

fn name_of(is_read_committed: bool) -> &'static str {
    if is_read_committed { "txn-read-committed" } else { "txn-read-uncommitted" }
}
