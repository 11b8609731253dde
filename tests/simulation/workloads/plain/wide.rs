//! Clients that name many partitions of several topics in one request.

use super::traffic::{PROGRESS_MAX, Traffic};
use crate::clients::client::Client;
use crate::clients::producer::Producer;
use crate::clients::reader::Record;
use crate::clients::session::SessionReader;
use crate::clients::slow_proxy::SlowProxy;
use crate::report;
use crate::run::{Needs, Run};
use chaos_checker::history::Promise;
use std::rc::Rc;

/// The producer never repeats a batch.
pub const ACKS_ZERO: Promise = Promise { name: "acks-zero", once: true, kept: false };

/// One partition, with the number that a client has in its topic's history.
type Target<N> = (Rc<Traffic>, N, i32);

/// Starts a producer that writes until the run stops. It sends each request to the leader of its first partition.
pub fn start_producer(run: &Rc<Run>, topics: &[Rc<Traffic>], promise: Promise) -> impl Future<Output = ()> + use<> {
    let client = Client::of_any_age(&run.cluster, format_args!("plain-wide-{}", promise.name));
    let (own, targets) = (run.clone(), targets(topics, |traffic| traffic.add_producer(promise)));
    run.spawn_client(0, async move {
        let progress = promise.kept.then(|| own.progress(&client.name, Needs::Several, PROGRESS_MAX));
        let mut producers = producers(&client, &targets, promise).await;
        while !own.is_stopping() {
            let count = client.chance().between(2, 7) as usize;
            let chosen = client.chance().some(&Vec::from_iter(0..targets.len()), count);
            write(&mut producers, &targets, chosen).await;
            progress.iter().for_each(|progress| progress.made());
            client.pause(0, 800).await;
        }
    })
}

/// Returns a writer for each target. All share one producer id.
async fn producers(client: &Rc<Client>, targets: &[Target<u16>], promise: Promise) -> Vec<Producer> {
    let (identity, proxy) = match promise.once && promise.kept {
        true => (Producer::idempotent(client, "", 0).await.identity, SlowProxy::draw(client)),
        false => (None, None),
    };
    let acks = if promise.kept { -1 } else { 0 };
    let producer = |(traffic, _, partition): &Target<u16>| Producer {
        identity,
        acks,
        proxy: proxy.clone(),
        ..Producer::new(client, &traffic.topic, *partition)
    };
    targets.iter().map(producer).collect()
}

/// Writes one batch to each chosen target, and repeats those that fail.
async fn write(producers: &mut [Producer], targets: &[Target<u16>], chosen: Vec<usize>) {
    let mut pending = Vec::from_iter(chosen.into_iter().map(|at| {
        let (batch, sends) = targets[at].0.new_batch(&mut producers[at], targets[at].1);
        (at, producers[at].addressed(batch), sends)
    }));
    while let Some(&(first, ..)) = pending.first() {
        let (producer, request) = (&producers[first], pending.iter().map(|(_, batch, _)| batch.clone()).collect());
        let outcomes = producer.attempt_requests(&[request]).await;
        if producer.acks == 0 {
            return report::count("requests with acks=0", 1);
        }
        let has_first_failed = outcomes[0].is_err();
        for ((at, batch, sends), outcome) in std::mem::take(&mut pending).into_iter().zip(outcomes) {
            match outcome {
                Ok(base) => targets[at].0.note_ack(&producer.client, sends, base),
                Err(failure) => {
                    producer
                        .client
                        .expect_retriable(failure, format_args!("Produce to {}-{}", batch.topic, batch.partition));
                    pending.push((at, batch, sends));
                }
            }
        }
        if has_first_failed {
            producer.client.pause(20, 200).await;
        }
    }
}

/// Starts a reader that follows all partitions in fetch sessions, until the run stops.
pub fn start_reader(run: &Rc<Run>, topics: &[Rc<Traffic>]) -> impl Future<Output = ()> + use<> {
    let client = Client::of_any_age(&run.cluster, "plain-sessions");
    let (own, targets) = (run.clone(), targets(topics, |traffic| traffic.add_reader(&client)));
    run.spawn_client(1, async move {
        let partitions = targets.iter().map(|(traffic, _, partition)| (traffic.topic.clone(), *partition));
        let mut reader = SessionReader::new(&client, partitions.collect(), false);
        let note = |at: usize, record: Record| targets[at].0.note_read(&client, targets[at].1, targets[at].2, &record);
        while !own.is_stopping() {
            reader.visit(|| own.is_stopping(), note).await;
        }
    })
}

fn targets<N: Copy>(topics: &[Rc<Traffic>], register: impl Fn(&Traffic) -> N) -> Vec<Target<N>> {
    let numbered = topics.iter().map(|traffic| (traffic, register(traffic)));
    numbered
        .flat_map(|(traffic, number)| (0..traffic.partitions).map(move |at| (traffic.clone(), number, at)))
        .collect()
}
