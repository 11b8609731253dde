//! `highwater dev --demo`: puts load on a cluster, and prints a line each second that shows the cost of a failure.
//!
//! Every record carries a running number of its partition, so the consumer notices each one that is missing or comes
//! twice. No record is given up. While a partition has no leader, its records wait, and the gap between its acks grows.

use bytes::Bytes;
use highwater_cli::cluster_access::{ClusterAccess, call_error};
use highwater_cli::events;
use highwater_cli::events::watcher::Watcher;
use highwater_cli::output::{self, Format};
use highwater_client::consumer::{Fetched, Start, read_partition, start_offset};
use highwater_client::metadata::{ClusterView, Metadata};
use highwater_client::producer::{Acked, Acks, Options, Producer, Queued, RecordToSend};
use highwater_platform::{clock, random};
use highwater_proto::admin::event::Kind;
use highwater_proto::admin::{CreateTopicRequest, ElectionReason, Event, WatchResponse};
use highwater_text::amounts::thousands;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, sleep};

const TOPIC: &str = "demo";
const PARTITIONS: i32 = 6;
const RECORDS_PER_SECOND: u64 = 5_000;
const RECORD_BYTES: usize = 100;
/// Time between two small bursts to one partition.
const BURST_EVERY: Duration = Duration::from_millis(12);
const DEADLINE: Duration = Duration::from_secs(30);

/// The figures of the line. Pure: the caller supplies the times.
struct Tally {
    acked: u64,
    consumed: u64,
    acked_before: u64,
    consumed_before: u64,
    /// When the last ack of each partition came.
    last_ack: Vec<Instant>,
    gap: Duration,
    /// The number that the next record of each partition must carry.
    expected: Vec<u64>,
    missing: u64,
    twice: u64,
    elections: u64,
}

impl Tally {
    fn new(partitions: usize, now: Instant) -> Tally {
        Tally {
            acked: 0,
            consumed: 0,
            acked_before: 0,
            consumed_before: 0,
            last_ack: vec![now; partitions],
            gap: Duration::ZERO,
            expected: vec![0; partitions],
            missing: 0,
            twice: 0,
            elections: 0,
        }
    }

    fn acked(&mut self, acked: Acked) {
        self.acked += acked.records;
        let last = &mut self.last_ack[acked.partition];
        self.gap = self.gap.max(acked.at.saturating_duration_since(*last));
        *last = acked.at;
    }

    /// Counts a consumed record of this run by its running number.
    fn consumed(&mut self, partition: usize, number: u64) {
        self.consumed += 1;
        let expected = &mut self.expected[partition];
        if number < *expected {
            self.twice += 1;
        } else {
            self.missing += number - *expected;
            *expected = number + 1;
        }
    }

    /// Counts elections that moved a leader; those of a new topic do not.
    fn count_election(&mut self, event: &Event) {
        if let Some(Kind::LeaderElected(elected)) = &event.kind
            && elected.topic == TOPIC
            && elected.reason() != ElectionReason::Created
        {
            self.elections += 1;
        }
    }

    /// Returns the line for the second that ends now, and begins the next one.
    fn line(&mut self, view: &ClusterView, now: Instant) -> String {
        let open = self.last_ack.iter().map(|last| now.saturating_duration_since(*last)).max().unwrap_or_default();
        let gap = self.gap.max(open);
        let mut leaders: BTreeMap<i32, usize> = view.brokers.keys().map(|broker| (*broker, 0)).collect();
        let mut without = 0;
        for partition in &view.topic.partitions {
            match partition.leader {
                Some(leader) => *leaders.entry(leader).or_default() += 1,
                None => without += 1,
            }
        }
        let mut line = format!(
            "in {:>5}/s  out {:>5}/s  lag {}  leaders",
            thousands(self.acked - self.acked_before),
            thousands(self.consumed - self.consumed_before),
            thousands(self.acked.saturating_sub(self.consumed)),
        );
        for (broker, count) in leaders {
            let _ = write!(line, " {broker}:{count}");
        }
        if without > 0 {
            let _ = write!(line, " none:{without}");
        }
        let _ = write!(line, "  elections {}  max ack gap {} ms", self.elections, gap.as_millis());
        if self.missing + self.twice > 0 {
            let _ = write!(line, "  MISSING {}  TWICE {}", self.missing, self.twice);
        }
        self.acked_before = self.acked;
        self.consumed_before = self.consumed;
        self.gap = Duration::ZERO;
        line
    }
}

/// Builds a record's value: the id of the run, which tells it from earlier runs, and the running number.
fn value(run: u64, number: u64) -> Bytes {
    let mut text = format!("{run:016x} {number} ");
    while text.len() < RECORD_BYTES {
        text.push('.');
    }
    Bytes::from(text)
}

/// Returns the running number, if the record belongs to this run.
fn number(run: u64, value: &[u8]) -> Option<u64> {
    let mut words = std::str::from_utf8(value).ok()?.split(' ');
    let of_run = u64::from_str_radix(words.next()?, 16).ok()? == run;
    words.next()?.parse().ok().filter(|_| of_run)
}

async fn create_topic(access: &ClusterAccess) -> anyhow::Result<()> {
    let began = clock::now();
    loop {
        let request = CreateTopicRequest {
            name: TOPIC.to_string(),
            partitions: Some(PARTITIONS),
            ..CreateTopicRequest::default()
        };
        match access.topics().await?.create(request).await {
            Ok(_) => return Ok(()),
            Err(status) if status.code() == tonic::Code::AlreadyExists => return Ok(()),
            Err(status) if began.elapsed() > DEADLINE => return Err(call_error(status)),
            Err(_) => sleep(Duration::from_millis(200)).await,
        }
    }
}

/// Sends records to one partition at its share of the rate, and waits while the partition cannot take them.
async fn generate(queue: mpsc::Sender<Queued>, run: u64, per_second: u64) {
    let mut ticks = interval(BURST_EVERY);
    // Do not make up for missed ticks: the rate after a failure is the same as before.
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let begun = clock::now();
    let mut paused = Duration::ZERO;
    let mut sent = 0;
    loop {
        ticks.tick().await;
        let running = begun.elapsed().saturating_sub(paused);
        let due = u64::try_from(running.as_millis()).unwrap_or(u64::MAX).saturating_mul(per_second) / 1_000;
        while sent < due {
            let waiting = clock::now();
            if queue.send(RecordToSend::new(None, value(run, sent)).into()).await.is_err() {
                // The producer gave up on this partition and reports the reason itself.
                return std::future::pending().await;
            }
            paused += waiting.elapsed();
            sent += 1;
        }
    }
}

/// Loads the cluster until it is dropped. Returns only errors that no retry would cure.
pub(crate) async fn run(access: ClusterAccess, format: Format) -> anyhow::Result<()> {
    create_topic(&access).await?;
    let metadata = Metadata::open(access.bootstrap.clone(), access.settings.clone(), TOPIC);
    let partitions = metadata.partitions(DEADLINE).await?;
    let run = random::between(0..u64::MAX);
    let (fetched_out, mut fetched) = mpsc::channel::<Fetched>(64);
    let mut tasks = JoinSet::new();
    for partition in 0..partitions {
        // Find the offset before the first record is sent, so that the count of consumed records begins with this run.
        let offset = start_offset(&metadata, partition, Start::Latest, DEADLINE).await?;
        tasks.spawn(read_partition(metadata.clone(), partition, offset, fetched_out.clone()));
    }
    let (acked_out, mut acked) = mpsc::channel::<Acked>(1_024);
    let options = Options { acks: Acks::All, linger: Duration::ZERO, deadline: None };
    let producer = Producer::start(&metadata, partitions, options, acked_out).await?;
    let share = RECORDS_PER_SECOND / u64::try_from(partitions).expect("few partitions").max(1);
    for partition in 0..partitions {
        let queue = producer.queue(partition);
        tasks.spawn(async move {
            generate(queue, run, share).await;
            Ok(())
        });
    }
    // Resolves early if a partition's task gives up.
    let failed = producer.finish();
    tokio::pin!(failed);
    let mut watcher = Watcher::connect(access.clone(), None).await?;
    let mut tally = Tally::new(partitions, clock::now());
    let mut ticks = interval(Duration::from_secs(1));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks.tick().await;
    loop {
        tokio::select! {
            Some(acked) = acked.recv() => tally.acked(acked),
            Some(fetched) = fetched.recv() => {
                for record in &fetched.records {
                    if let Some(number) = record.value.as_deref().and_then(|value| number(run, value)) {
                        tally.consumed(fetched.partition, number);
                    }
                }
            }
            message = watcher.next(|_| ()) => match message {
                Ok(message) => {
                    message.events.iter().for_each(|event| tally.count_election(event));
                    for line in event_lines(&message) {
                        print(&line, format)?;
                    }
                }
                Err(status) if status.code() != tonic::Code::OutOfRange => return Err(call_error(status)),
                Err(_) => watcher.skip_to_now(),
            },
            _ = ticks.tick() => print(&tally.line(&metadata.view(), clock::now()), format)?,
            ended = &mut failed => {
                ended?;
                anyhow::bail!("the demo's producer ended");
            }
            Some(ended) = tasks.join_next() => {
                ended??;
                anyhow::bail!("a task of the demo ended");
            }
        }
    }
}

/// Prints a line with the time. A program that asked for JSON must find nothing else on standard output.
fn print(text: &str, format: Format) -> anyhow::Result<()> {
    let line = format!("{}  {text}", output::time_of_day());
    match format {
        Format::Table => output::line(line)?,
        Format::Json => output::note(&line),
    }
    Ok(())
}

/// Returns the news for a person: changes of nodes and of the controller, and the number of elections.
fn event_lines(message: &WatchResponse) -> Vec<String> {
    let mut lines: Vec<String> = message
        .events
        .iter()
        .filter(|event| {
            matches!(
                event.kind,
                Some(
                    Kind::BrokerRegistered(_)
                        | Kind::BrokerFenced(_)
                        | Kind::BrokerUnfenced(_)
                        | Kind::BrokerShuttingDown(_)
                        | Kind::ControllerElected(_)
                )
            )
        })
        .map(|event| format!("· {}", events::words(event)))
        .collect();
    let moved = message
        .events
        .iter()
        .filter(|event| {
            matches!(&event.kind, Some(Kind::LeaderElected(elected)) if elected.reason() != ElectionReason::Created)
        })
        .count();
    if moved > 0 {
        lines.push(format!("· {moved} leaders elected"));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_client::metadata::{PartitionView, TopicView};

    fn view(leaders: &[Option<i32>]) -> ClusterView {
        let partitions = leaders.iter().map(|leader| PartitionView { leader: *leader, epoch: 1 }).collect();
        ClusterView {
            version: 1,
            brokers: BTreeMap::from([(1, "a:1".to_string()), (2, "a:2".to_string())]),
            topic: TopicView { error: 0, partitions },
        }
    }

    #[test]
    fn the_line_shows_rates_lag_leaders_and_the_longest_gap() {
        let start = clock::now();
        let at = |ms: u64| start + Duration::from_millis(ms);
        let mut tally = Tally::new(2, start);
        tally.acked(Acked { partition: 0, records: 3_000, at: at(10), end: None });
        tally.acked(Acked { partition: 1, records: 2_000, at: at(995), end: None });
        tally.acked(Acked { partition: 0, records: 1, at: at(990), end: None });
        for number in 0..4 {
            tally.consumed(0, number);
        }
        let line = tally.line(&view(&[Some(1), None]), at(1_000));
        assert_eq!(line, "in 5,001/s  out     4/s  lag 4,997  leaders 1:1 2:0 none:1  elections 0  max ack gap 995 ms");
        let next = tally.line(&view(&[Some(1), Some(2)]), at(2_000));
        assert!(next.starts_with("in     0/s"), "{next}");
        assert!(next.ends_with("max ack gap 1010 ms"), "a gap that is still open counts: {next}");
    }

    #[test]
    fn missing_and_repeated_records_are_counted() {
        let mut tally = Tally::new(1, clock::now());
        for number in [0, 1, 1, 4, 5] {
            tally.consumed(0, number);
        }
        assert_eq!((tally.missing, tally.twice), (2, 1));
        assert!(tally.line(&view(&[Some(1)]), clock::now()).ends_with("MISSING 2  TWICE 1"));
    }

    #[test]
    fn records_of_other_runs_are_not_counted() {
        assert_eq!(number(7, &value(7, 42)), Some(42));
        assert_eq!(number(8, &value(7, 42)), None);
        assert_eq!(number(7, b"something else"), None);
        assert_eq!(value(7, 42).len(), RECORD_BYTES);
    }
}
