//! Producers with and without idempotence write unique values, and readers follow them from the beginning.
//!
//! ```text
//! writer: a producer of one partition ──────────────┬→ traffic: one topic, its reader and its history
//! wide: requests for many partitions, and sessions ─┘
//! searches: by time and by epoch, judged by the log;  expiry: of a producer's state
//! ```
//!
//! Other workloads use [`Traffic`] for topics of their own.

mod expiry;
mod search;
mod searches;
mod traffic;
mod wide;
mod writer;

pub use self::traffic::{ACKS_ALL, ACKS_ONE, IDEMPOTENT, PROGRESS_MAX, Traffic, read_of};

use crate::clients::client::Client;
use crate::clients::producer::Producer;
use crate::run::Run;
use crate::workloads::churn;
use crate::{machine, report};
use futures::future::{OptionFuture, join_all};
use std::collections::BTreeSet;
use std::rc::Rc;

pub async fn play(run: Rc<Run>) {
    let mut chance = machine::stream("plain");
    let mut topics = vec![Traffic::new(&run, "plain", chance.between(1, 4) as i32)];
    topics.extend(chance.one_in(3).then(|| Traffic::new(&run, "plain-wide", chance.between(2, 8) as i32)));
    let (checker, spread_ms) = (Client::new(&run.cluster, "plain-checker"), *chance.choose(&[0, 4, 2_000, 60_000]));
    for traffic in &topics {
        traffic.timestamp_spread_ms.set(spread_ms);
        checker.create_topic(&traffic.topic, traffic.partitions, &[]).await;
    }
    let expiry = expiry::prepare(&run, &checker).await;
    let churn = churn::prepare(&run, "plain").await;
    run.prepared().await;

    // A producer that a broker may forget at any time has no more promise than one without idempotence.
    let strongest = if expiry.is_some() { ACKS_ALL } else { IDEMPOTENT };
    let mut promises = vec![strongest];
    promises.extend([strongest, ACKS_ALL, ACKS_ONE].into_iter().filter(|_| chance.one_in(3)));
    let producers = join_all(promises.into_iter().map(|promise| topics[0].start_producer(&run.cluster, promise)));
    let wide = [(strongest, topics.len() > 1 || chance.one_in(3)), (wide::ACKS_ZERO, chance.one_in(5))];
    let wide = wide.into_iter().filter(|(_, is_chosen)| *is_chosen);
    let (searches, ..) = futures::join!(
        searches::start(&run, &topics),
        producers,
        topics[0].start_reader(&run.cluster),
        join_all(wide.map(|(promise, _)| wide::start_producer(&run, &topics, promise))),
        OptionFuture::from((!chance.one_in(3)).then(|| wide::start_reader(&run, &topics))),
        OptionFuture::from(expiry),
        collect_producer_ids(&run),
        churn,
    );
    for traffic in &topics {
        traffic.read_back_and_judge(&checker).await;
    }
    searches.judge(&checker).await;
}

/// Asks for producer ids until the run stops. Two producers with one id would take each other's batches for retries.
async fn collect_producer_ids(run: &Run) {
    let (client, mut ids) = (Client::of_any_age(&run.cluster, "plain-ids"), BTreeSet::new());
    while !run.is_stopping() {
        let identity = Producer::idempotent(&client, "plain", 0).await.identity;
        if !ids.insert(identity) {
            report::fail("producer id given twice", format_args!("{} got {identity:?} again", client.name));
        }
        client.pause(0, 1_000).await;
    }
}
