//! Runs an idempotent librdkafka producer as load, and checks afterwards that each acked record exists exactly once.

use super::pace::{Pace, TRICKLE_PAUSE};
use super::wait_for;
use rdkafka::client::ClientContext;
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaError;
use rdkafka::message::{DeliveryResult, Message};
use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::{BaseRecord, Producer, ProducerContext, ThreadedProducer};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// The results that the producer got.
#[derive(Default)]
pub struct Acks {
    /// Acked records: value → (partition, offset). The offset is negative if librdkafka took the answer to a later
    /// batch as the ack.
    pub acked: Mutex<BTreeMap<u64, (i32, i64)>>,
    pub failed: Mutex<Vec<String>>,
    last: Mutex<Option<Instant>>,
    /// The longest time between two acks.
    longest_gap: Mutex<Duration>,
}

impl Acks {
    pub fn count(&self) -> usize {
        self.acked.lock().unwrap().len()
    }

    pub fn longest_gap(&self) -> Duration {
        *self.longest_gap.lock().unwrap()
    }
}

#[derive(Clone)]
struct Context(Arc<Acks>);

impl ClientContext for Context {}

impl ProducerContext for Context {
    type DeliveryOpaque = Box<u64>;

    fn delivery(&self, result: &DeliveryResult<'_>, value: Box<u64>) {
        match result {
            Ok(message) => {
                self.0.acked.lock().unwrap().insert(*value, (message.partition(), message.offset()));
                let now = Instant::now();
                if let Some(before) = self.0.last.lock().unwrap().replace(now) {
                    let mut longest = self.0.longest_gap.lock().unwrap();
                    *longest = (*longest).max(now - before);
                }
            }
            Err((error, _)) => self.0.failed.lock().unwrap().push(format!("{value}: {error}")),
        }
    }
}

/// A producer that writes 0, 1, 2 … to the partitions in turn, until it is stopped. It trickles between the waits for
/// its acks; see [`Pace`].
pub struct Load {
    pub acks: Arc<Acks>,
    pace: Arc<Pace>,
    stop: Arc<AtomicBool>,
    /// The test has failed, so the producer gives up its records.
    is_abandoned: Arc<AtomicBool>,
    sent: Arc<AtomicU64>,
    thread: Option<JoinHandle<()>>,
}

impl Load {
    pub fn start(bootstrap: &str, topic: &str, partitions: i32) -> Load {
        Load::start_slow(bootstrap, topic, partitions, Duration::from_millis(1))
    }

    /// Starts a load that pauses after every twenty records.
    pub fn start_slow(bootstrap: &str, topic: &str, partitions: i32, pause: Duration) -> Load {
        Load::start_with(Load::quick_client(), bootstrap, topic, partitions, pause, None, 0)
    }

    /// Starts a load with the client's default settings, except for idempotence.
    pub fn start_with_defaults(bootstrap: &str, topic: &str, partitions: i32) -> Load {
        Load::start_with(ClientConfig::new(), bootstrap, topic, partitions, Duration::from_millis(1), None, 0)
    }

    /// Starts a load on one partition that gives its records this many keys in turn.
    pub fn start_with_keys(bootstrap: &str, topic: &str, keys: u64) -> Load {
        Load::start_with(Load::quick_client(), bootstrap, topic, 1, Duration::from_millis(1), Some(keys), 0)
    }

    /// Each record is too large for the journal.
    pub fn start_with_large_records(bootstrap: &str, topic: &str, partitions: i32) -> Load {
        Load::start_with(Load::quick_client(), bootstrap, topic, partitions, Duration::from_millis(200), None, 70_000)
    }

    /// Starts a load on one partition whose batches stay below one page, however long the producer is held up.
    pub fn start_with_small_batches(bootstrap: &str, topic: &str) -> Load {
        Load::start_with(Load::client_with_small_batches(), bootstrap, topic, 1, Duration::from_millis(1), None, 0)
    }

    /// Starts a slow load whose appends fit into the journal, however long the producer is held up.
    pub fn start_for_journal(bootstrap: &str, topic: &str, partitions: i32) -> Load {
        let pause = Duration::from_millis(10);
        Load::start_with(Load::client_with_small_batches(), bootstrap, topic, partitions, pause, None, 0)
    }

    fn client_with_small_batches() -> ClientConfig {
        let mut config = Load::quick_client();
        config.set("batch.num.messages", "100");
        config
    }

    /// A client that soon finds a node again.
    fn quick_client() -> ClientConfig {
        let mut config = ClientConfig::new();
        config
            .set("acks", "all")
            .set("linger.ms", "1")
            .set("message.timeout.ms", "120000")
            .set("retry.backoff.ms", "20")
            .set("reconnect.backoff.ms", "20")
            .set("reconnect.backoff.max.ms", "200")
            .set("topic.metadata.refresh.fast.interval.ms", "50");
        config
    }

    fn start_with(
        mut config: ClientConfig,
        bootstrap: &str,
        topic: &str,
        partitions: i32,
        pause: Duration,
        keys: Option<u64>,
        header_bytes: usize,
    ) -> Load {
        let acks = Arc::new(Acks::default());
        let (stop, sent) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
        config.set("bootstrap.servers", bootstrap).set("enable.idempotence", "true");
        let producer: ThreadedProducer<Context> =
            config.create_with_context(Context(acks.clone())).expect("a producer");
        let (topic, stopped, counter) = (topic.to_string(), stop.clone(), sent.clone());
        let is_abandoned = Arc::new(AtomicBool::new(false));
        let abandoned = is_abandoned.clone();
        // Keys and padding serve tests that wait for compaction or for new segments.
        let pace = Arc::new(if keys.is_some() || header_bytes > 0 { Pace::steady() } else { Pace::on_demand() });
        let own_pace = pace.clone();
        let thread = std::thread::spawn(move || {
            let mut next = 0u64;
            while !stopped.load(Ordering::SeqCst) {
                let value = next.to_string();
                let partition = i32::try_from(next % u64::try_from(partitions).unwrap()).unwrap();
                let mut record =
                    BaseRecord::with_opaque_to(&topic, Box::new(next)).payload(&value).partition(partition);
                let key = keys.map(|keys| (next % keys).to_string());
                if let Some(key) = &key {
                    record = record.key(key);
                }
                if header_bytes > 0 {
                    let header = Header { key: "padding", value: Some(&vec![b'x'; header_bytes]) };
                    record = record.headers(OwnedHeaders::new().insert(header));
                }
                match producer.send(record) {
                    Ok(()) => {
                        next += 1;
                        counter.store(next, Ordering::Relaxed);
                    }
                    Err((KafkaError::MessageProduction(_), _)) => std::thread::park_timeout(Duration::from_millis(5)),
                    Err((error, _)) => panic!("send: {error}"),
                }
                if !own_pace.is_full(producer.in_flight_count()) {
                    std::thread::park_timeout(TRICKLE_PAUSE);
                } else if next.is_multiple_of(20) {
                    std::thread::park_timeout(pause);
                }
            }
            if !abandoned.load(Ordering::SeqCst) {
                producer.flush(Duration::from_secs(90)).expect("everything sent is acked or failed within 90 s");
            }
        });
        Load { acks, pace, stop, is_abandoned, sent, thread: Some(thread) }
    }

    /// Waits until `more` additional records are acked.
    pub fn wait_acked(&self, more: usize, deadline: Duration) {
        let target = self.acks.count() + more;
        self.wait_until(&format!("{more} more acks"), deadline, || self.acks.count() >= target);
    }

    /// Waits until each of the topic's partitions has an acked record. One partition's first batch can hold thousands.
    pub fn wait_acked_in(&self, partitions: i32, deadline: Duration) {
        self.wait_until(&format!("acks of {partitions} partitions"), deadline, || {
            let acked = self.acks.acked.lock().unwrap();
            (0..partitions).all(|wanted| acked.values().any(|(partition, _)| *partition == wanted))
        });
    }

    /// Runs at the full rate until the condition holds. Use it for every condition that needs many records.
    pub fn wait_until(&self, what: &str, deadline: Duration, mut condition: impl FnMut() -> bool) {
        self.pace.full_during(|| wait_for(what, deadline, || condition().then_some(())));
    }

    /// Stops the load and waits for all outstanding acks. Returns the number of sent records.
    pub fn finish(&mut self) -> u64 {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.take().expect("finished once").join().expect("the load thread");
        self.sent.load(Ordering::Relaxed)
    }
}

impl Drop for Load {
    /// The producer of a failed test ends here, because the next test may have the same addresses.
    fn drop(&mut self) {
        let has_failed = std::thread::panicking();
        self.is_abandoned.store(has_failed, Ordering::SeqCst);
        self.stop.store(true, Ordering::SeqCst);
        if let Some(thread) = self.thread.take().filter(|_| has_failed) {
            let _already_failing = thread.join();
        }
    }
}

/// A record that was read: partition, offset, key, value.
pub type ReadRecord = (i32, i64, Option<Vec<u8>>, Vec<u8>);

/// Reads all records of a topic.
pub fn read_all(bootstrap: &str, topic: &str, partitions: i32) -> Vec<ReadRecord> {
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .set("group.id", "read-all")
        .set("enable.auto.commit", "false")
        .set("enable.partition.eof", "true")
        .set("reconnect.backoff.ms", "20")
        .set("reconnect.backoff.max.ms", "200")
        .create()
        .expect("a consumer");
    let mut assignment = TopicPartitionList::new();
    for partition in 0..partitions {
        assignment.add_partition_offset(topic, partition, Offset::Beginning).expect("an offset");
    }
    consumer.assign(&assignment).expect("assigned");
    let (mut records, mut ended) = (Vec::new(), vec![false; usize::try_from(partitions).unwrap()]);
    let start = Instant::now();
    while !ended.iter().all(|end| *end) {
        assert!(
            start.elapsed() < Duration::from_secs(90),
            "{} records were read in time; partitions read to their end: {ended:?}",
            records.len()
        );
        match consumer.poll(Duration::from_millis(200)) {
            Some(Ok(message)) => records.push((
                message.partition(),
                message.offset(),
                message.key().map(<[u8]>::to_vec),
                message.payload().unwrap_or_default().to_vec(),
            )),
            Some(Err(KafkaError::PartitionEOF(partition))) => ended[usize::try_from(partition).unwrap()] = true,
            Some(Err(_)) | None => {}
        }
    }
    records
}

/// Checks that every acked value exists once, at the acked offset, and that the values of each partition are in order.
pub fn assert_exactly_once(acks: &Acks, records: &[ReadRecord]) {
    let failed = acks.failed.lock().unwrap();
    assert!(failed.is_empty(), "{} deliveries failed, first: {}", failed.len(), failed[0]);
    let mut seen: BTreeMap<u64, Vec<(i32, i64)>> = BTreeMap::new();
    let mut newest: BTreeMap<i32, u64> = BTreeMap::new();
    for (partition, offset, _, value) in records {
        let value: u64 = String::from_utf8_lossy(value).parse().expect("values are numbers");
        seen.entry(value).or_default().push((*partition, *offset));
        if let Some(before) = newest.insert(*partition, value) {
            assert!(before < value, "partition {partition} has {value} at {offset}, after {before}");
        }
    }
    let acked = acks.acked.lock().unwrap();
    assert!(!acked.is_empty(), "no record was acked");
    for (value, place) in acked.iter() {
        match seen.get(value).map(Vec::as_slice) {
            None => panic!("LOST: {value}, acked at {place:?}"),
            Some([found]) if place.1 < 0 => assert_eq!(found.0, place.0, "{value} is not in its partition"),
            Some([found]) => assert_eq!(found, place, "{value} is not at the offset that was acked"),
            Some(many) => panic!("DUPLICATE: {value} is at {many:?}"),
        }
    }
}
