//! The course of the workload, and its judgement.

use super::shared::{Shared, TOPIC, group_of};
use super::{expiry, judgement, readers, worker};
use crate::clients::client::Client;
use crate::clients::transactional::stable_offset;
use crate::plan::shape::Configs;
use crate::run::Run;
use crate::workloads::churn;
use crate::{machine, report};
use chaos_checker::history::{History, Place, PlaceName};
use futures::future::join_all;
use highwater_proto::admin::FindHangingRequest;
use highwater_proto::admin::transactions_client::TransactionsClient;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);

pub fn configure(configs: &mut Configs) {
    for (name, value) in [
        ("highwater.transaction.hanging.check.interval.ms", "2000"),
        ("log.cleaner.backoff.ms", "300"),
        ("transaction.abort.timed.out.transaction.cleanup.interval.ms", "200"),
        ("transaction.remove.expired.transaction.cleanup.interval.ms", "400"),
        ("transaction.state.log.segment.bytes", "2048"),
    ] {
        configs.entry(name.into()).or_insert(value.into());
    }
}

pub async fn play(run: Rc<Run>) {
    let mut chance = machine::stream("transactions");
    let workers = chance.between(2, 4) as i32;
    // With more partitions than brokers, one request often has several for the same leader.
    let partitions = workers + chance.choose(&[0, 1, 3]);
    let places = (0..partitions).map(|partition| PlaceName { topic: TOPIC.into(), partition, page_cache: false });
    let shared = Rc::new(Shared {
        run: run.clone(),
        partitions,
        timeout: Duration::from_millis(*chance.choose(&[1_500, 4_000, 8_000])),
        history: RefCell::new(History { places: places.collect(), ..History::default() }),
        values_sent: Cell::new(0),
        exposed: RefCell::default(),
        ids: RefCell::default(),
    });
    let client = Client::new(&run.cluster, "txn-checker");
    client.create_topic(TOPIC, partitions, &[]).await;
    let churn = churn::prepare(&run, "transactions").await;
    run.prepared().await;

    futures::join!(
        join_all((0..workers).map(|number| worker::work(&shared, number))),
        join_all([true, false].map(|is_read_committed| readers::follow(&shared, is_read_committed))),
        readers::follow_in_sessions(&shared),
        judgement::repeat_until_stopped(&shared),
        search_until_stopped(&run, &client),
        churn,
    );

    readers::read_back(&shared, &client).await;
    for partition in 0..workers {
        let offset = stable_offset(&client, &group_of(partition), TOPIC, partition).await;
        shared.history.borrow_mut().transactions.offsets.insert(partition as Place, offset);
    }
    shared.history.borrow_mut().transactions.is_complete = true;
    let [committed, aborted, unknown] = judgement::judge(&shared).transactions;
    report::count("transactions committed", committed);
    report::count("transactions aborted", aborted);
    report::count("transactions with an unknown end", unknown);
    expiry::await_all(&shared, &client).await;
}

/// Runs `highwater txn find-hanging` again and again. Clients cannot make a transaction hang, so any finding is wrong.
async fn search_until_stopped(run: &Run, client: &Client) {
    while !run.is_stopping() {
        client.pause(500, 4_000).await;
        let node = client.chance().choose(&run.cluster.brokers()).clone();
        let mut admin = TransactionsClient::new(node.admin(SEARCH_TIMEOUT));
        let Ok(found) = admin.find_hanging(FindHangingRequest::default()).await else { continue };
        if let Some(hanging) = found.into_inner().transactions.iter().find(|hanging| hanging.topic == TOPIC) {
            report::fail("hanging transaction", format_args!("{} reports {hanging:?}", node.host));
        }
        report::count("searches for hanging transactions", 1);
    }
}
