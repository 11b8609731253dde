//! Producers write to a schedule topic, and a reader checks each record that arrives in its target.

use super::plain::read_of;
use crate::clients::client::{Client, Failure};
use crate::clients::configs::ResourceType;
use crate::clients::producer::Producer;
use crate::clients::reader::{EARLIEST, LATEST, Reader, Record};
use crate::cluster::Cluster;
use crate::cluster::clocks;
use crate::machine::host::FIRST_WALL_MS;
use crate::machine::{self, now_ms};
use crate::report::{self, fail};
use crate::run::{Needs, Phase, Run, while_moving};
use bytes::Bytes;
use chaos_checker::history::Value;
use chaos_checker::history::table::Fate;
use futures::future::join_all;
use highwater_platform::clock;
use highwater_records::due::{DELIVER_AFTER, DELIVER_AT};
use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

const SCHEDULE: &str = "delays";
const TARGET: &str = "delays.due";
const PAUSED: &str = "highwater.schedule.paused";
/// The time after a healing within which records arrive. An open transaction may have to time out first.
const PROGRESS_MAX: Duration = Duration::from_secs(45);
const DELAY_MAX_MS: u64 = 12_000;
/// A delay that outlasts the run, and all its jumps of clocks.
const DISTANT_MS: i64 = 30 * 86_400_000;
/// A leader counts on from another broker's time for 3 s of its own clock, which may be fast or slow.
const READING_AGE_MS: f64 = 3_000.0;
const READING_TRUE_AGE_MAX: Duration = Duration::from_secs(5);
const ROUNDING_MS: i64 = 3;

struct Delays {
    run: Rc<Run>,
    /// The place of a record is the sequence of its value.
    records: RefCell<Vec<Scheduled>>,
    has_distant_records: bool,
    /// Whether the topic was created paused, and nobody has asked to resume it.
    is_surely_paused: Cell<bool>,
    /// Tells the readers to read to the end, and to stop.
    is_over: Cell<bool>,
}

#[derive(Debug)]
struct Scheduled {
    partition: i32,
    sent_at: Duration,
    due_ms: i64,
    is_distant: bool,
    fate: Fate,
    /// The offset in the schedule topic, if the producer has learnt it.
    offset: Option<i64>,
    target_offset: Option<i64>,
}

pub async fn play(run: Rc<Run>) {
    let (mut chance, checker) = (machine::stream("delays"), Client::new(&run.cluster, "delays-checker"));
    let (partitions, has_transactions) = (chance.between(1, 3) as i32, chance.one_in(2));
    let (has_pauses, has_distant_records) = (chance.one_in(3), chance.one_in(4));
    checker.create_topic(TARGET, partitions, &[]).await;
    let configs = [("highwater.schedule.target", TARGET), (PAUSED, &has_pauses.to_string())];
    checker.create_topic(SCHEDULE, partitions, &configs).await;
    let (records, is_over, is_surely_paused) = (RefCell::default(), Cell::default(), Cell::new(has_pauses));
    let delays = Rc::new(Delays { run: run.clone(), records, has_distant_records, is_surely_paused, is_over });
    run.prepared().await;

    let producers = join_all((0..partitions).map(|at| run.spawn_client(at as usize, delays.clone().produce(at))));
    let transactions = has_transactions.then(|| run.spawn_client(1, delays.clone().produce_transactions(0)));
    let writing = async {
        futures::join!(producers, join_all(transactions));
        delays.wait_for_arrivals(&checker).await;
        delays.is_over.set(true);
    };
    let readers = join_all((0..partitions).map(|at| delays.follow(at, has_transactions && at == 0)));
    futures::join!(writing, readers, join_all(has_pauses.then(|| delays.pause_and_resume())));
    delays.check_distant_records(&checker, partitions).await;
}

impl Delays {
    async fn produce(self: Rc<Self>, partition: i32) {
        let client = Client::new(&self.run.cluster, format_args!("delays-producer-{partition}"));
        let mut producer = Producer::idempotent(&client, SCHEDULE, partition).await;
        let pause_max_ms = *client.chance().choose(&[200, 600, 2_000]);
        while !self.run.is_stopping() {
            let (batch, places) = self.new_batch(&mut producer, Fate::Committed);
            producer.send_all(&[batch], |_, base| self.note_offsets(places.clone(), base)).await;
            client.pause(0, pause_max_ms).await;
        }
    }

    async fn produce_transactions(self: Rc<Self>, partition: i32) {
        let client = Client::new(&self.run.cluster, "delays-transactions");
        let mut producer = Producer::transactional(&client, SCHEDULE, partition);
        while !self.run.is_stopping() {
            if let Err(failure) = self.transact(&mut producer).await {
                client.tell(format_args!("begins again after {failure}"));
                producer.identity = None;
            }
            client.pause(20, 1_500).await;
        }
    }

    async fn transact(&self, producer: &mut Producer) -> Result<(), Failure> {
        producer.begin_transaction().await?;
        let (batch, places) = self.new_batch(producer, Fate::Aborted);
        self.note_offsets(places.clone(), producer.send_in_transaction(batch).await?);
        producer.client.pause(0, 500).await;
        if producer.client.chance().one_in(3) {
            report::count("scheduled records aborted", places.len());
            return producer.end_transaction(false).await;
        }
        let set_fate = |fate| self.records.borrow_mut()[places.clone()].iter_mut().for_each(|it| it.fate = fate);
        set_fate(Fate::Unknown);
        producer.end_transaction(true).await.map(|()| set_fate(Fate::Committed))
    }

    /// Returns a batch with all kinds of due times, and the places of its records.
    fn new_batch(&self, producer: &mut Producer, fate: Fate) -> (Bytes, Range<usize>) {
        let (client, partition, wall_ms) = (producer.client.clone(), producer.partition, clock::wall_ms());
        let (mut records, count) = (self.records.borrow_mut(), client.chance().between(1, 7) as usize);
        let places = records.len()..records.len() + count;
        let batch = producer.batch_with(count, |batch| {
            let mut chance = client.chance();
            for place in places.clone() {
                let is_distant = self.has_distant_records && chance.one_in(40);
                let delay_ms = match chance.between(0, 6) {
                    _ if is_distant => DISTANT_MS,
                    0 => 0,
                    1 => -(chance.between(1, 100_000) as i64),
                    2 | 3 => chance.between(1, 1_000) as i64,
                    _ => chance.between(1, DELAY_MAX_MS) as i64,
                };
                let due_ms = wall_ms + delay_ms;
                let (name, ms) = *chance.choose(&[(DELIVER_AT, due_ms), (DELIVER_AFTER, delay_ms)]);
                let (ms, value) = (ms.to_string(), Value::new(0, place as u64).payload());
                let header = (delay_ms != 0).then_some((name, Some(ms.as_bytes())));
                batch.append(wall_ms, None, Some(&value), header.as_slice());
                let (sent_at, offset, target_offset) = (machine::now(), None, None);
                records.push(Scheduled { partition, sent_at, due_ms, is_distant, fate, offset, target_offset });
            }
        });
        (batch, places)
    }

    fn note_offsets(&self, places: Range<usize>, base: i64) {
        for (record, offset) in self.records.borrow_mut()[places].iter_mut().zip(base..) {
            record.offset = (base >= 0).then_some(offset);
        }
    }

    /// Keeps resuming after the faults, because a request to pause may arrive late.
    async fn pause_and_resume(&self) {
        let client = Client::new(&self.run.cluster, "delays-operator");
        while !self.is_over.get() {
            client.pause(500, 5_000).await;
            let pauses = self.run.phase() == Phase::Faults && client.chance().one_in(3);
            self.is_surely_paused.set(self.is_surely_paused.get() && pauses);
            let configs = [(PAUSED, &*pauses.to_string())];
            let outcome = client.set_configs(None, (ResourceType::Topic, SCHEDULE), &configs).await;
            client.tell(format_args!("sets {PAUSED} to {pauses}: {outcome:?}"));
        }
    }

    /// Reads the target from the director's host, so that an early record is seen early.
    async fn follow(&self, partition: i32, has_transactions: bool) {
        let client = Client::new(&self.run.cluster, format_args!("delays-reader-{partition}"));
        let needs = if has_transactions { Needs::Transactions } else { Needs::Several };
        let progress = self.run.progress(format_args!("arrivals in {TARGET}-{partition}"), needs, PROGRESS_MAX);
        let mut reader = Reader::new(&client, TARGET, partition, 0);
        while !self.is_over.get() {
            for record in reader.poll().await {
                self.check_arrival(partition, &record);
                progress.made();
            }
        }
        let end = reader.offset_at(LATEST).await;
        reader.read_to(end).await.iter().for_each(|record| self.check_arrival(partition, record));
    }

    fn check_arrival(&self, partition: i32, arrived: &Record) {
        let (mut records, name) = (self.records.borrow_mut(), format!("{TARGET}-{partition}@{}", arrived.offset));
        let record = read_of(0, arrived).value.and_then(|value| records.get_mut(value.sequence() as usize));
        let Some(record) = record.filter(|record| record.partition == partition) else {
            fail("never scheduled", format_args!("{name} was not written to this partition of {SCHEDULE}"))
        };
        let early_ms = record.due_ms - latest_agreed_ms(&self.run.cluster, record.sent_at);
        match () {
            () if record.target_offset.is_some() => fail("delivered twice", format_args!("{name} is {record:?}")),
            () if record.fate == Fate::Aborted => {
                fail("aborted record delivered", format_args!("{name} is {record:?}"))
            }
            () if self.is_surely_paused.get() => fail("delivered in a pause", format_args!("{name} is {record:?}")),
            () if early_ms > 0 => fail("delivered early", format_args!("{name} is {early_ms} ms early: {record:?}")),
            () => record.target_offset = Some(arrived.offset),
        }
        if record.due_ms > clock::wall_ms() + ROUNDING_MS {
            report::excuse("delivery on two clocks that were ahead");
        }
        report::count("scheduled records delivered", 1);
    }

    async fn wait_for_arrivals(&self, checker: &Client) {
        // A clock that has drifted stays behind.
        let lag_ms = clocks::lead_range_ms(&clocks::of_brokers(&self.run.cluster), machine::now()).0.min(0);
        let deadline = PROGRESS_MAX + Duration::from_millis(DELAY_MAX_MS + lag_ms.unsigned_abs());
        while_moving(deadline, "no more scheduled records arrived", async || {
            let records = self.records.borrow();
            let is_awaited =
                |it: &&Scheduled| it.fate == Fate::Committed && !it.is_distant && it.target_offset.is_none();
            let mut missing = records.iter().filter(is_awaited);
            missing.next().map_or(Ok(()), |first| Err(format!("{first:?} and {} more are missing", missing.count())))
        })
        .await;
        // A repetition of the last step would come now.
        checker.pause(1_000, 2_000).await;
    }

    /// Checks that the schedule topic still has the records that are not due.
    async fn check_distant_records(&self, checker: &Rc<Client>, partitions: i32) {
        for partition in 0..partitions {
            let start = Reader::new(checker, SCHEDULE, partition, 0).offset_at(EARLIEST).await;
            let records = self.records.borrow();
            let mut kept = records.iter().filter(|it| it.partition == partition && it.is_distant);
            if let Some(lost) = kept.find(|it| it.fate == Fate::Committed && it.offset.is_some_and(|at| at < start)) {
                fail(
                    "pending record deleted",
                    format_args!("{SCHEDULE}-{partition} starts at {start}, after {lost:?}"),
                );
            }
            report::count("schedules trimmed", usize::from(start > 0));
        }
    }
}

/// Returns the latest time of day on which two brokers can have agreed since then. One wrong clock excuses nothing.
pub(super) fn latest_agreed_ms(cluster: &Cluster, since: Duration) -> i64 {
    let (since, brokers) = (since.saturating_sub(READING_TRUE_AGE_MAX), clocks::of_brokers(cluster));
    let mut leads_ms = Vec::from_iter(brokers.iter().map(|host| clocks::lead_range_ms(&[*host], since).1.max(0)));
    leads_ms.sort_unstable();
    let counted_on_ms = READING_AGE_MS * (1.0 - 1.0 / clocks::fastest_rate(&brokers, since));
    FIRST_WALL_MS + i64::from(now_ms()) + leads_ms[leads_ms.len() - 2] + counted_on_ms as i64 + ROUNDING_MS
}
