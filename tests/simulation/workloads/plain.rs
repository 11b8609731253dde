//! Producers with and without idempotence write unique values, and readers follow them from the beginning.
//!
//! Other workloads use [`Traffic`] for topics of their own.

use crate::clients::client::Client;
use crate::clients::producer::{IN_FLIGHT_MAX, Producer};
use crate::clients::reader::{LATEST, Reader, Record};
use crate::cluster::Cluster;
use crate::machine::{self, now_ms};
use crate::report;
use crate::run::{Needs, Run};
use chaos_checker::history::{self, History, Outcome, Place, PlaceName, Promise, Read, Send, Value};
use futures::future::join_all;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

pub const IDEMPOTENT: Promise = Promise { name: "idempotent", once: true, kept: true };
pub const ACKS_ALL: Promise = Promise { name: "acks-all", once: false, kept: true };
pub const ACKS_ONE: Promise = Promise { name: "acks-one", once: false, kept: false };

/// The time after a healing within which each partition takes writes, and serves them. A client may first wait for a
/// request that was lost, and a broker that was cut off may keep its listeners closed for ten seconds.
pub const PROGRESS_MAX: Duration = Duration::from_secs(30);

pub async fn play(run: Rc<Run>) {
    let mut chance = machine::stream("plain");
    let traffic = Traffic::new(&run, "plain", chance.between(1, 4) as i32);
    let checker = Client::new(&run.cluster, "plain-checker");
    checker.create_topic("plain", traffic.partitions, &[]).await;
    run.prepared().await;

    let mut promises = vec![IDEMPOTENT];
    promises.extend([IDEMPOTENT, ACKS_ALL, ACKS_ONE].into_iter().filter(|_| chance.one_in(3)));
    let producers = promises.into_iter().map(|promise| traffic.start_producer(&run.cluster, promise));
    let (producers, reader) = (join_all(producers), traffic.start_reader(&run.cluster));
    futures::join!(producers, reader);
    traffic.read_back_and_judge(&checker).await;
}

/// The clients of one topic without gaps in its offsets, and their history.
pub struct Traffic {
    run: Rc<Run>,
    pub topic: String,
    pub partitions: i32,
    pub history: RefCell<History>,
    /// The value that an acknowledgement of `acks=all` or a reader has shown first at each offset.
    known: RefCell<BTreeMap<(Place, i64), Sighting>>,
}

struct Sighting {
    value: Value,
    client: String,
    at: Duration,
}

impl Traffic {
    pub fn new(run: &Rc<Run>, topic: &str, partitions: i32) -> Rc<Traffic> {
        let places = (0..partitions).map(|partition| PlaceName { topic: topic.into(), partition, page_cache: false });
        let history = RefCell::new(History { places: places.collect(), ..History::default() });
        Rc::new(Traffic { run: run.clone(), topic: topic.into(), partitions, history, known: RefCell::default() })
    }

    /// Starts a producer that writes to all partitions until the run stops. The future resolves then.
    pub fn start_producer(
        self: &Rc<Self>,
        cluster: &Rc<Cluster>,
        promise: Promise,
    ) -> impl Future<Output = ()> + use<> {
        let number = self.history.borrow().promises.len();
        self.history.borrow_mut().promises.push(promise);
        let (own, client) =
            (self.clone(), Client::new(cluster, format_args!("{}-{}-{number}", self.topic, promise.name)));
        self.run.spawn_client(number, async move {
            join_all((0..own.partitions).map(|partition| own.produce(&client, number as u16, promise, partition)))
                .await;
        })
    }

    /// Starts a reader that follows all partitions until the run stops. The future resolves then.
    pub fn start_reader(self: &Rc<Self>, cluster: &Rc<Cluster>) -> impl Future<Output = ()> + use<> {
        let number = self.history.borrow().readers.len();
        let (own, client) = (self.clone(), Client::new(cluster, format_args!("{}-reader-{number}", self.topic)));
        self.history.borrow_mut().readers.push(history::Reader { name: client.name.clone(), ..Default::default() });
        self.run.spawn_client(number + 1, async move {
            join_all((0..own.partitions).map(|partition| own.follow(&client, number, partition))).await;
        })
    }

    /// Reads the whole topic, and judges the history. The producers must have ended.
    pub async fn read_back_and_judge(&self, client: &Rc<Client>) {
        let mut last = history::Reader { name: client.name.clone(), ..Default::default() };
        for partition in 0..self.partitions {
            let mut reader = Reader::new(client, &self.topic, partition, 0);
            let end = reader.offset_at(LATEST).await;
            last.reads.extend(reader.read_to(end).await.iter().map(|record| read_of(partition as Place, record)));
            self.history.borrow_mut().high_watermarks.insert(partition as Place, end);
        }
        self.history.borrow_mut().last = last;
        let counts = report::judge(&self.history.borrow());
        report::count("records acknowledged", counts.acked);
        report::count("records read", counts.read);
    }

    async fn produce(&self, client: &Rc<Client>, number: u16, promise: Promise, partition: i32) {
        let progress = self.run.progress(
            format_args!("writes of {} to partition {partition}", client.name),
            Needs::Partition(self.topic.clone(), partition),
            PROGRESS_MAX,
        );
        let mut producer = match promise.once {
            true => Producer::idempotent(client, &self.topic, partition).await,
            false => {
                Producer { acks: if promise.kept { -1 } else { 1 }, ..Producer::new(client, &self.topic, partition) }
            }
        };
        let (place, pause_max_ms) = (partition as Place, *client.chance().choose(&[100, 400, 400, 1_500]));
        let pipelines_one_in = *client.chance().choose(&[1, 3]);
        while !self.run.is_stopping() {
            let in_flight = if promise.once && client.chance().one_in(pipelines_one_in) {
                client.chance().between(2, IN_FLIGHT_MAX as u64 + 1)
            } else {
                1
            };
            let (mut batches, mut sends) = (Vec::new(), Vec::new());
            for _ in 0..in_flight {
                let count = client.chance().between(1, 5) as usize;
                let (first, values) = self.note_sends(number, place, count);
                batches.push(producer.batch(&Vec::from_iter(values.iter().map(|value| (None, Some(value.payload()))))));
                sends.push(first..first + count);
            }
            let on_ack = |batch: usize, base: i64| {
                progress.made();
                for (index, offset) in sends[batch].clone().zip(base..) {
                    let send = &mut self.history.borrow_mut().sends[index];
                    (send.outcome, send.done_ms) = (Outcome::Acked(if base < 0 { base } else { offset }), now_ms());
                    if promise.kept && base >= 0 {
                        self.expect(&client.name, place, offset, send.value);
                    }
                }
            };
            producer.send_all(&batches, on_ack).await;
            client.pause(0, pause_max_ms).await;
        }
    }

    /// Adds sends to the history. Returns the index of the first, and their values.
    fn note_sends(&self, producer: u16, place: Place, count: usize) -> (usize, Vec<Value>) {
        let sends = &mut self.history.borrow_mut().sends;
        let (first, sent_ms) = (sends.len(), now_ms());
        let values = Vec::from_iter((first..first + count).map(|sequence| Value::new(producer, sequence as u64)));
        sends.extend(values.iter().map(|&value| Send { value, place, sent_ms, done_ms: 0, outcome: Outcome::Unknown }));
        (first, values)
    }

    async fn follow(&self, client: &Rc<Client>, number: usize, partition: i32) {
        let progress = self.run.progress(
            format_args!("reads of {} from partition {partition}", client.name),
            Needs::Partition(self.topic.clone(), partition),
            PROGRESS_MAX,
        );
        let mut reader = Reader::new(client, &self.topic, partition, 0);
        reader.rack = client.chance().choose(&client.cluster.brokers()).rack.clone();
        reader.bytes_max = *client.chance().choose(&[1 << 20, 4_000]);
        while !self.run.is_stopping() {
            for record in reader.poll().await {
                let read = read_of(partition as Place, &record);
                read.value.into_iter().for_each(|value| self.expect(&client.name, read.place, read.offset, value));
                self.history.borrow_mut().readers[number].reads.push(read);
                progress.made();
            }
            client.pause(0, 150).await;
        }
    }

    /// Fails at once if an offset has had another value, so that the story shows the cause.
    fn expect(&self, client: &str, place: Place, offset: i64, value: Value) {
        let mut known = self.known.borrow_mut();
        let sighting = || Sighting { value, client: client.into(), at: machine::now() };
        let Sighting { value: other, client: first, at } = known.entry((place, offset)).or_insert_with(sighting);
        if *other != value {
            let evidence = format!(
                "{}-{place}@{offset} is {value} for {client}, and was {other} for {first} at {at:.6?}",
                self.topic
            );
            report::fail("inconsistent offset", evidence);
        }
    }
}

/// Returns a record as the history has it.
pub fn read_of(place: Place, record: &Record) -> Read {
    Read { place, offset: record.offset, value: record.value.as_deref().and_then(Value::of_payload), at_ms: now_ms() }
}
