//! The clients of one topic, and their history.

use crate::clients::client::Client;
use crate::clients::producer::Producer;
use crate::clients::reader::{LATEST, Reader, Record};
use crate::cluster::Cluster;
use crate::machine::{self, now_ms};
use crate::report;
use crate::run::{Needs, Run};
use bytes::Bytes;
use chaos_checker::history::{self, History, Outcome, Place, PlaceName, Promise, Read, Send, Value};
use futures::future::join_all;
use highwater_platform::clock;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

pub const IDEMPOTENT: Promise = Promise { name: "idempotent", once: true, kept: true };
pub const ACKS_ALL: Promise = Promise { name: "acks-all", once: false, kept: true };
pub const ACKS_ONE: Promise = Promise { name: "acks-one", once: false, kept: false };

/// The time after a healing within which each partition takes writes, and serves them. A client may first wait for a
/// request that was lost, and a broker that was cut off may keep its listeners closed for ten seconds.
pub const PROGRESS_MAX: Duration = Duration::from_secs(30);

/// The clients of one topic without gaps in its offsets, and their history.
pub struct Traffic {
    pub(super) run: Rc<Run>,
    pub topic: String,
    pub partitions: i32,
    pub history: RefCell<History>,
    /// The timestamps of records lie up to so far before their sends, in any order.
    pub(super) timestamp_spread_ms: Cell<u64>,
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
        let (timestamp_spread_ms, known) = Default::default();
        Rc::new(Traffic { run: run.clone(), topic: topic.into(), partitions, history, timestamp_spread_ms, known })
    }

    /// Starts a producer that writes to all partitions until the run stops. The future resolves then.
    pub fn start_producer(
        self: &Rc<Self>,
        cluster: &Rc<Cluster>,
        promise: Promise,
    ) -> impl Future<Output = ()> + use<> {
        let number = self.add_producer(promise);
        let (own, client) =
            (self.clone(), Client::of_any_age(cluster, format_args!("{}-{}-{number}", self.topic, promise.name)));
        self.run.spawn_client(number.into(), async move {
            join_all((0..own.partitions).map(|partition| own.produce(&client, number, promise, partition))).await;
        })
    }

    /// Starts a reader that follows all partitions until the run stops. The future resolves then.
    pub fn start_reader(self: &Rc<Self>, cluster: &Rc<Cluster>) -> impl Future<Output = ()> + use<> {
        let number = self.history.borrow().readers.len();
        let (own, client) = (self.clone(), Client::of_any_age(cluster, format_args!("{}-reader-{number}", self.topic)));
        self.add_reader(&client);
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
        self.check_order();
        report::count("records acknowledged", counts.acked);
        report::count("records read", counts.read);
    }

    /// Returns the number of a new producer.
    pub(super) fn add_producer(&self, promise: Promise) -> u16 {
        let promises = &mut self.history.borrow_mut().promises;
        promises.push(promise);
        promises.len() as u16 - 1
    }

    /// Returns the number of a new reader.
    pub(super) fn add_reader(&self, client: &Client) -> usize {
        let readers = &mut self.history.borrow_mut().readers;
        readers.push(history::Reader { name: client.name.clone(), ..Default::default() });
        readers.len() - 1
    }

    /// Encodes a batch of new values, and adds them to the history. Also returns the places of their sends there.
    pub(super) fn new_batch(&self, producer: &mut Producer, number: u16) -> (Bytes, Range<usize>) {
        let (client, place, sends) =
            (producer.client.clone(), producer.partition as Place, &mut self.history.borrow_mut().sends);
        let places = sends.len()..sends.len() + client.chance().between(1, 5) as usize;
        let batch = producer.batch_with(places.len(), |batch| {
            for value in places.clone().map(|sequence| Value::new(number, sequence as u64)) {
                let age_ms = client.chance().between(0, self.timestamp_spread_ms.get() + 1) as i64;
                batch.append(clock::wall_ms() - age_ms, None, Some(&value.payload()), &[]);
                sends.push(Send { value, place, sent_ms: now_ms(), done_ms: 0, outcome: Outcome::Unknown });
            }
        });
        (batch, places)
    }

    pub(super) fn note_ack(&self, client: &Client, sends: Range<usize>, base: i64) {
        let History { sends: all, promises, .. } = &mut *self.history.borrow_mut();
        for (send, offset) in all[sends].iter_mut().zip(base..) {
            (send.outcome, send.done_ms) = (Outcome::Acked(if base < 0 { base } else { offset }), now_ms());
            if promises[usize::from(send.value.producer())].kept && base >= 0 {
                self.expect(&client.name, send.place, offset, send.value);
            }
        }
    }

    pub(super) fn note_read(&self, client: &Client, reader: usize, partition: i32, record: &Record) {
        let read = read_of(partition as Place, record);
        read.value.into_iter().for_each(|value| self.expect(&client.name, read.place, read.offset, value));
        self.history.borrow_mut().readers[reader].reads.push(read);
    }

    /// A batch that its idempotent producer has given up may be missing, but must not follow one of a later epoch.
    fn check_order(&self) {
        let (history, mut newest) = (self.history.borrow(), BTreeMap::new());
        for read in &history.last.reads {
            let Some(value) = read.value.filter(|value| history.promise(*value) == Some(&IDEMPOTENT)) else { continue };
            if let Some(later) = newest.insert((read.place, value.producer()), value).filter(|later| *later > value) {
                let evidence = format_args!("{}-{}@{} is {value}, behind {later}", self.topic, read.place, read.offset);
                report::fail("write of an old epoch", evidence);
            }
        }
    }

    async fn follow(&self, client: &Rc<Client>, number: usize, partition: i32) {
        let progress = self.run.progress(
            format_args!("reads of {} from partition {partition}", client.name),
            Needs::Partition(self.topic.clone(), partition),
            PROGRESS_MAX,
        );
        let mut reader = Reader::new(client, &self.topic, partition, 0);
        reader.is_log_whole = true;
        reader.rack = client.chance().choose(&client.cluster.brokers()).rack.clone();
        reader.bytes_max = *client.chance().choose(&[1 << 20, 4_000]);
        while !self.run.is_stopping() {
            for record in reader.poll().await {
                self.note_read(client, number, partition, &record);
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
