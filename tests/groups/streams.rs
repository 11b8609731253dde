//! Runs a Kafka Streams application that counts words. Its state is kept only in the changelog topic.

use super::topics::{EAGER_COMPACTION, wait_compacted, wait_in_transaction};
use crate::support::leaders::{coordinator, wait_in_sync};
use crate::support::load::read_all;
use crate::support::process::Process;
use crate::support::programs;
use crate::support::{Cluster, wait_for};
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::message::Message;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use std::collections::BTreeMap;
use std::time::Duration;

pub const PARTITIONS: i32 = 4;
const DEADLINE: Duration = Duration::from_secs(120);
pub const APPLICATION: &str = "word-count";
const CHANGELOG: &str = "word-count-counts-changelog";
const AT_LEAST_ONCE: &str = "at_least_once";
pub const EXACTLY_ONCE: &str = "exactly_once_v2";

/// Writes lines to the input topic, and counts their words for comparison.
pub struct Lines {
    producer: BaseProducer,
    written: u64,
    pub words: BTreeMap<String, u64>,
}

impl Lines {
    pub fn new(cluster: &Cluster) -> Lines {
        let producer = ClientConfig::new()
            .set("bootstrap.servers", cluster.bootstrap())
            .set("enable.idempotence", "true")
            .set("message.timeout.ms", "120000")
            .set("reconnect.backoff.max.ms", "300")
            .create()
            .expect("a producer");
        Lines { producer, written: 0, words: BTreeMap::new() }
    }

    /// Writes `count` lines of two words each, and waits until they are acked.
    pub fn write(&mut self, count: u64, prefix: &str) {
        for _ in 0..count {
            let n = self.written;
            let words = [format!("{prefix}-{}", n % 7), format!("{prefix}-{}", 10 + n % 11)];
            let (key, line) = (n.to_string(), words.join(" "));
            let partition = i32::try_from(n % 4).expect("below four");
            let record = BaseRecord::to("lines").key(&key).payload(&line).partition(partition);
            self.producer.send(record).map_err(|(error, _)| error).expect("queued");
            words.into_iter().for_each(|word| *self.words.entry(word).or_default() += 1);
            self.written += 1;
        }
        self.producer.flush(DEADLINE).expect("acked");
    }

    /// Writes the line at which an instance fails, and asks all others to stop.
    pub fn write_fatal_line(&self) {
        let record = BaseRecord::to("lines").key("fatal").payload("fatal");
        self.producer.send(record).map_err(|(error, _)| error).expect("queued");
        self.producer.flush(DEADLINE).expect("acked");
    }
}

fn text(bytes: Option<&[u8]>) -> String {
    String::from_utf8(bytes.expect("there").to_vec()).expect("utf-8")
}

/// Reads the topic in which the application writes its counts.
pub struct Counts {
    consumer: BaseConsumer,
    latest: BTreeMap<String, u64>,
}

impl Counts {
    pub fn new(cluster: &Cluster) -> Counts {
        let consumer: BaseConsumer = ClientConfig::new()
            .set("bootstrap.servers", cluster.bootstrap())
            .set("group.id", "counts-reader")
            .set("enable.auto.commit", "false")
            .set("reconnect.backoff.max.ms", "300")
            .set("log_level", "0")
            .create()
            .expect("a consumer");
        let mut assignment = TopicPartitionList::new();
        for partition in 0..PARTITIONS {
            assignment.add_partition_offset("counts", partition, Offset::Beginning).expect("an offset");
        }
        consumer.assign(&assignment).expect("assigned");
        Counts { consumer, latest: BTreeMap::new() }
    }

    pub fn wait_at_least(&mut self, words: &BTreeMap<String, u64>, app: &mut Process, what: &str) {
        wait_for(what, DEADLINE, || {
            app.assert_runs();
            while let Some(polled) = self.consumer.poll(Duration::from_millis(20)) {
                let Ok(message) = polled else { continue };
                let count = text(message.payload()).parse().expect("a count");
                self.latest.insert(text(message.key()), count);
            }
            words.iter().all(|(word, count)| self.latest.get(word).is_some_and(|seen| seen >= count)).then_some(())
        });
        eprintln!("word-count: {what}");
    }
}

/// Waits until Streams has deleted the processed records of the repartition topic, which would otherwise grow for ever.
fn wait_purged(consumer: &BaseConsumer, app: &mut Process) {
    let topic = format!("{APPLICATION}-words-repartition");
    wait_for("the repartition topic is purged", DEADLINE, || {
        app.assert_runs();
        let range = |partition| consumer.fetch_watermarks(&topic, partition, Duration::from_secs(5)).ok();
        let ranges = (0..PARTITIONS).map(range).collect::<Option<Vec<_>>>()?;
        (ranges.iter().any(|(_, end)| *end > 0) && ranges.iter().all(|(start, end)| start == end)).then_some(())
    });
}

fn start_cluster(name: &str) -> Cluster {
    let cluster = Cluster::start(name, 3, EAGER_COMPACTION);
    cluster.create_topic("lines", PARTITIONS, 3, &[]);
    cluster.create_topic("counts", PARTITIONS, 3, &[]);
    wait_in_sync(&cluster, "counts");
    cluster
}

fn start(cluster: &Cluster, guarantee: &str) -> Process {
    let mut command = programs::java("WordCount").expect("the Java programs are built");
    let state = cluster.dir.join("streams-state");
    command.args([&cluster.bootstrap(), "lines", "counts"]).arg(state).arg(guarantee);
    Process::start("word-count", command, cluster.dir.join("word-count.log"))
}

fn wait_running(app: &mut Process, times: usize) {
    wait_for("the application runs", DEADLINE, || {
        app.assert_runs();
        (app.log().lines().filter(|line| *line == "state RUNNING").count() >= times).then_some(())
    });
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn kafka_streams_counts_words_at_least_once_and_restores_its_state_from_a_compacted_changelog() {
    if programs::java("WordCount").is_none() {
        return;
    }
    let cluster = start_cluster("streams");
    let (mut lines, mut counts) = (Lines::new(&cluster), Counts::new(&cluster));
    let mut app = start(&cluster, AT_LEAST_ONCE);
    lines.write(500, "first");
    counts.wait_at_least(&lines.words, &mut app, "the first lines are counted");

    app.kill();
    lines.write(500, "first");
    let mut app = start(&cluster, AT_LEAST_ONCE);
    lines.write(500, "second");
    counts.wait_at_least(&lines.words, &mut app, "the application was killed and restarted, and all words are counted");

    let victim = coordinator(&cluster, APPLICATION);
    cluster.kill(victim);
    lines.write(500, "second");
    counts.wait_at_least(&lines.words, &mut app, "the coordinator was killed, and all words are counted");
    cluster.start_node(victim);
    wait_in_sync(&cluster, "counts");
    app.close();
    assert_eq!(wait_compacted(&cluster, CHANGELOG, PARTITIONS).len(), lines.words.len());

    // Nothing is killed from here on, so these words must be counted exactly once. The other counts come from the
    // changelog.
    let before = counts.latest.clone();
    let mut app = start(&cluster, AT_LEAST_ONCE);
    wait_running(&mut app, 1);
    lines.write(300, "first");
    lines.write(300, "second");
    lines.write(300, "quiet");
    counts.wait_at_least(&lines.words, &mut app, "without a fault, all words are counted");
    wait_purged(&counts.consumer, &mut app);
    app.close();
    app.complaints().iter().for_each(|line| eprintln!("word-count says: {line}"));
    let mut counts = counts.latest;
    for (_, _, word, count) in read_all(&cluster.bootstrap(), "counts", PARTITIONS) {
        counts.insert(text(word.as_deref()), text(Some(&count)).parse().expect("a count"));
    }
    for (word, count) in &lines.words {
        let seen = counts[word];
        if word.starts_with("quiet") {
            assert_eq!(seen, *count, "{word}");
        } else {
            assert!(seen >= *count && seen >= before[word], "{word}: {seen} of {count}, {} before", before[word]);
        }
    }
    let repeated: u64 = lines.words.iter().map(|(word, count)| counts[word] - count).sum();
    eprintln!("word-count: {} lines, {repeated} words counted twice", lines.written);
}

#[test]
fn kafka_streams_counts_words_exactly_once_while_brokers_and_the_application_are_killed() {
    if programs::java("WordCount").is_none() {
        return;
    }
    let cluster = start_cluster("streams-once");
    let (mut lines, mut counts) = (Lines::new(&cluster), Counts::new(&cluster));
    let mut app = start(&cluster, EXACTLY_ONCE);
    lines.write(200, "word");
    counts.wait_at_least(&lines.words, &mut app, "the first lines are counted");

    // Each broker dies once, so the coordinators of the group and of the transactions die too.
    for node in 1..=3 {
        wait_in_transaction(&cluster, CHANGELOG, PARTITIONS, || lines.write(20, "word"));
        cluster.kill(node);
        lines.write(200, "word");
        counts.wait_at_least(&lines.words, &mut app, "a broker was killed, and all words are counted");
        cluster.start_node(node);
        for topic in [CHANGELOG, "__consumer_offsets", "__transaction_state"] {
            wait_in_sync(&cluster, topic);
        }
    }

    wait_in_transaction(&cluster, CHANGELOG, PARTITIONS, || lines.write(20, "word"));
    app.kill();
    cluster.kill_and_start_all();
    assert_eq!(wait_compacted(&cluster, CHANGELOG, PARTITIONS).len(), lines.words.len());
    let mut app = start(&cluster, EXACTLY_ONCE);
    lines.write(200, "word");
    counts.wait_at_least(&lines.words, &mut app, "everything was killed and restarted, and all words are counted");
    app.close();
    assert_counted_once(&cluster, &lines);
}

/// The application has no cache, so it writes each count of a word: 1, 2, 3 …
pub fn assert_counted_once(cluster: &Cluster, lines: &Lines) {
    let mut latest = BTreeMap::new();
    for (partition, offset, word, count) in read_all(&cluster.bootstrap(), "counts", PARTITIONS) {
        let (word, count): (_, u64) = (text(word.as_deref()), text(Some(&count)).parse().expect("a count"));
        let before = latest.insert(word.clone(), count).unwrap_or(0);
        assert_eq!(count, before + 1, "the count of {word} at offset {offset} of counts-{partition}");
    }
    assert_eq!(latest, lines.words);
}
