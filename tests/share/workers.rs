//! Runs the workers and senders of docs/develop/workers.md against slow jobs, back-off, revival, delays and order by key.
//!
//! Three workers of one client append to one log, so it orders their lines `TIME_MS started|finished JOB`. A job is
//! `NAME MILLISECONDS`, and fails if the second word is no number.
//!
//! A reader is a plain consumer. Its arguments are the bootstrap address and topics. It prints
//! `read TOPIC OFFSET VALUE` for each record.

use super::queue::Queue;
use crate::security::fixture::{DEADLINE, produce_request, text};
use crate::support::process::Process;
use crate::support::{Cluster, HIGHWATER, leaders, programs, shell, wait_for};
use crate::transactions::wire::{Recipient, Wire};
use bytes::Bytes;
use highwater::platform::clock::wall_ms;
use highwater::records::builder::BatchBuilder;
use highwater::records::compression::Compression;
use kafka_protocol::messages::ProduceResponse;
use std::process::Command;
use uuid::Uuid;

const WORKERS: usize = 3;
const PARTITIONS: i32 = 3;
const SHORT_LOCK_MS: i64 = 3_000;
const LONGEST_LOCK_MS: i64 = 12 * 3_600_000;
const DELIVERIES: usize = 4;
const SETTINGS: [&str; 6] = [
    "group.share.heartbeat.interval.ms=500",
    "group.share.min.heartbeat.interval.ms=500",
    "group.share.min.record.lock.duration.ms=1000",
    "group.consumer.heartbeat.interval.ms=1000",
    "group.consumer.min.heartbeat.interval.ms=1000",
    "offsets.topic.num.partitions=1",
];

const JAVA: Client = Client {
    name: "java",
    program: programs::java,
    worker: "JobWorker",
    sender: "JobSender",
    reader: "PlainReader",
    renews: true,
};
const GO: Client = Client {
    name: "go",
    program: programs::go,
    worker: "job-worker",
    sender: "job-sender",
    reader: "reader",
    renews: true,
};
const PYTHON: Client = Client {
    name: "python",
    program: |script| programs::python(script, "confluent_kafka; confluent_kafka.ShareConsumer"),
    worker: "../../docs/examples/python/job_worker.py",
    sender: "../../docs/examples/python/job_sender.py",
    reader: "reader_librdkafka.py",
    renews: false,
};

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn java() {
    run(JAVA);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn java_keeps_its_keys() {
    change_leaders(Client { name: "java-keys", ..JAVA });
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn franz_go() {
    run(GO);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn franz_go_keeps_its_keys() {
    change_leaders(Client { name: "go-keys", ..GO });
}

#[test]
fn librdkafka() {
    run(PYTHON);
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn librdkafka_keeps_its_keys() {
    change_leaders(Client { name: "python-keys", ..PYTHON });
}

struct Client {
    name: &'static str,
    program: fn(&str) -> Option<Command>,
    worker: &'static str,
    sender: &'static str,
    reader: &'static str,
    renews: bool,
}

fn run(client: Client) {
    let Some(worker) = (client.program)(client.worker) else { return };
    let mut site = Site::start(client, &worker);
    slow_jobs_run_once(&mut site);
    waits_grow(&mut site);
    a_delayed_job_arrives_once(&mut site);
    each_key_keeps_its_order(&mut site);
    a_slow_worker_holds_up_no_other(&mut site);
    dead_jobs_are_revived(&mut site);
    a_plain_consumer_reads_both_topics(&mut site);
}

/// Two keys are at work during a rolling restart, and again during a kill. The third worker would take any free record.
fn change_leaders(client: Client) {
    let Some(worker) = (client.program)(client.worker) else { return };
    let mut site = Site::start(client, &worker);
    site.queue.configure("highwater.share.order=key");
    site.queue.configure("share.delivery.count.limit=2");
    site.set_lock(if site.client.renews { 2 * SHORT_LOCK_MS } else { LONGEST_LOCK_MS });
    for (keys, end) in [(["a", "b"], Cluster::stop as fn(&Cluster, u16)), (["c", "d"], Cluster::kill)] {
        let jobs = keys.map(|key| [format!("{key}/slow {}", 6 * SHORT_LOCK_MS), format!("{key}/next 0")]);
        for ((key, jobs), partition) in keys.iter().zip(&jobs).zip(0..) {
            let mut batch = BatchBuilder::new();
            for job in jobs {
                batch.append(wall_ms(), Some(key.as_bytes()), Some(job.as_bytes()), &[]);
                site.jobs += 1;
            }
            site.produce("jobs", partition, batch.build().expect("a batch"));
            site.wait_for("the key is at work", |site| !site.starts(&jobs[0]).is_empty());
        }
        for node in 1..=3 {
            end(&site.cluster, node);
            site.cluster.start_node(node);
            ["jobs", "__consumer_offsets"].iter().for_each(|topic| leaders::wait_in_sync(&site.cluster, topic));
        }
        site.wait_until_drained();
        for (key, [_, next]) in keys.iter().zip(&jobs) {
            let events = site.events().into_iter().map(|(_, event)| event);
            let seen = Vec::from_iter(events.filter(|event| event.contains(&format!(" {key}/"))));
            let is_alone = |run: &[String]| run.len() == 2 && run[0].replace("started", "finished") == run[1];
            assert!(seen.chunks(2).all(|run| run[0].starts_with("started") && is_alone(run)), "{seen:?}");
            assert!(seen.is_sorted_by_key(|event| event.ends_with(next)) && !site.starts(next).is_empty(), "{seen:?}");
        }
    }
    let read = "\"$1\" consume dlq.jobs --from-beginning --until-end -o json --bootstrap \"$2\"";
    assert_eq!(shell(read, &[HIGHWATER, &site.cluster.bootstrap()]).assert_ok(read).stdout(), "", "a job died");
}

/// Each batch outlasts its lock if one worker runs its jobs in turn.
fn slow_jobs_run_once(site: &mut Site) {
    site.set_lock(SHORT_LOCK_MS);
    let mut jobs: Vec<String> = (0..60).map(|number| format!("slow-{number} {}", SHORT_LOCK_MS / 15)).collect();
    jobs.chunks(20).zip(0..PARTITIONS).for_each(|(batch, partition)| site.send(partition, batch));
    if site.client.renews {
        jobs.push(format!("longer-than-its-lock {}", SHORT_LOCK_MS * 4 / 3));
        site.send(1, &jobs[60..]);
    }
    site.wait_until_drained();
    jobs.iter().for_each(|job| assert_eq!(site.starts(job).len(), 1, "the runs of {job}"));
    // Java and franz-go may fetch one job ahead, which then waits until its lock expires.
    site.set_lock(if site.client.renews { 5 * SHORT_LOCK_MS } else { LONGEST_LOCK_MS });
}

fn waits_grow(site: &mut Site) {
    const BACKOFF_MS: i64 = 300;
    let (broken, sound) = ("broken never", "behind-broken 0");
    site.queue.configure(&format!("highwater.share.backoff.ms={BACKOFF_MS}"));
    site.send(0, &[broken, sound]);
    site.wait_until_drained();
    let starts = site.starts(broken);
    assert_eq!(starts.len(), DELIVERIES);
    // Jitter takes off up to half of a wait. A busy machine adds any time, so there is no upper bound.
    for (retry, pair) in starts.windows(2).enumerate() {
        assert!(pair[1] - pair[0] >= (BACKOFF_MS << retry) / 2, "retry {retry} came early: {starts:?}");
    }
    assert!(matches!(site.starts(sound)[..], [start] if start < starts[DELIVERIES - 1]), "{sound} had to wait");
    site.queue.configure("highwater.share.backoff.ms=20");
}

fn a_delayed_job_arrives_once(site: &mut Site) {
    const DELAY_MS: i64 = 1_500;
    // A pending record keeps the leader from deleting the later ones before the reader has seen them.
    site.schedule_in_each_partition("tomorrow 0", wall_ms() + 86_400_000);
    let sender = (site.client.program)(site.client.sender).expect("the client is installed");
    let send = |job, delay: &str| site.command(&sender).args([job, delay]).output().expect("the sender starts");

    let refused = send("refused 0", "soon");
    let message = String::from_utf8_lossy(&refused.stderr).to_lowercase();
    let names_the_cause = ["must hold milliseconds", "invalid_record"].iter().any(|cause| message.contains(cause));
    assert!(!refused.status.success() && names_the_cause, "a bad header: {refused:?}");

    let (due_ms, sent) = (wall_ms() + DELAY_MS, send("delayed 0", &DELAY_MS.to_string()));
    assert!(sent.status.success(), "{sent:?}");
    site.jobs += 1;
    site.wait_until_drained();
    let starts = site.starts("delayed 0");
    assert!(matches!(starts[..], [start] if start >= due_ms), "due at {due_ms}, started at {starts:?}");
}

/// Each codec has one batch of three keys. A fetch acquires few of its records, so the leader cuts it.
fn each_key_keeps_its_order(site: &mut Site) {
    site.queue.configure("highwater.share.order=key");
    let job = |key: &str, number: usize| match (key, number) {
        ("gzip-0", 0) => format!("{key}/{number} 1000"),
        ("zstd-1", 2) => format!("{key}/{number} never"),
        _ => format!("{key}/{number} 5"),
    };
    let (numbers, mut all_keys) = (0..4, Vec::new());
    for (codec, partition) in Compression::ALL.into_iter().zip((0..PARTITIONS).cycle()) {
        let keys = [0, 1, 2].map(|key| format!("{}-{key}", codec.name()));
        let mut batch = BatchBuilder::new().compression(codec);
        for (number, key) in numbers.clone().flat_map(|number| keys.iter().map(move |key| (number, key))) {
            // Random bytes keep the compressed batch above the size from which batches are cut.
            let padding: Vec<u8> = (0..128).flat_map(|_| Uuid::new_v4().into_bytes()).collect();
            let (job, headers) = (job(key, number), [("padding", Some(&padding[..]))]);
            batch.append(wall_ms(), Some(key.as_bytes()), Some(job.as_bytes()), &headers);
            site.jobs += 1;
        }
        site.produce("jobs", partition, batch.build().expect("a batch"));
        all_keys.extend(keys);
    }
    site.wait_until_drained();

    let events: Vec<String> = site.events().into_iter().map(|(_, event)| event).collect();
    for key in all_keys {
        let runs = |job: String| match job.ends_with("never") {
            true => vec![format!("started {job}"); DELIVERIES],
            false => vec![format!("started {job}"), format!("finished {job}")],
        };
        let wanted: Vec<String> = numbers.clone().flat_map(|number| runs(job(&key, number))).collect();
        let seen: Vec<String> = events.iter().filter(|event| event.contains(&format!(" {key}/"))).cloned().collect();
        assert_eq!(seen, wanted);
    }
    let mut after_slow_start = events.iter().skip_while(|event| !event.contains(" gzip-0/0 ")).skip(1);
    assert!(after_slow_start.next().is_some_and(|event| !event.contains(" gzip-0/0 ")), "no key ran beside another");
    site.queue.configure("highwater.share.order=none");
}

fn a_slow_worker_holds_up_no_other(site: &mut Site) {
    let endless = "endless 3600000";
    site.send(0, &[endless]);
    site.wait_for("a worker takes the endless job", |site| !site.starts(endless).is_empty());
    let jobs: Vec<String> = (0..12).map(|number| format!("quick-{number} 0")).collect();
    for (job, partition) in jobs.iter().zip((0..PARTITIONS).cycle()) {
        site.send(partition, &[job]);
    }
    site.wait_for("the other workers run all other jobs", |site| jobs.iter().all(|job| !site.starts(job).is_empty()));
    assert_eq!(site.starts(endless).len(), 1);
}

/// Earlier steps have left these two jobs dead.
fn dead_jobs_are_revived(site: &mut Site) {
    let dead = ["broken never", "zstd-1/2 never"];
    site.cluster.cli(1, &["group", "redrive", "workers", "--revive", "--execute"]).assert_ok("revive");
    site.wait_for("the revived jobs use their deliveries again", |site| {
        dead.iter().all(|job| site.starts(job).len() == 2 * DELIVERIES)
    });
    assert_eq!(site.starts("behind-broken 0").len(), 1, "a finished job of the same batch came again");
}

/// The delivery of the delayed job has left control records in the schedule topic, which the reader must pass.
fn a_plain_consumer_reads_both_topics(site: &mut Site) {
    site.schedule_in_each_partition("last 0", wall_ms());
    let mut command = (site.client.program)(site.client.reader).expect("the client is installed");
    command.args([&site.cluster.bootstrap(), "jobs", "jobs.later"]);
    let mut reader = Process::start("reader", command, site.cluster.dir.join("reader.log"));
    wait_for("the reader gets the last records of both topics", DEADLINE, || {
        reader.assert_runs();
        ["jobs", "jobs.later"].iter().all(|topic| offsets(&reader, topic, "last 0").len() >= 3).then_some(())
    });
    let jobs = ["tomorrow 0", "delayed 0", "refused 0", "last 0", "broken never"];
    let counts = |topic| jobs.map(|job| offsets(&reader, topic, job).len());
    assert_eq!((counts("jobs"), counts("jobs.later")), ([0, 1, 0, 3, 1], [3, 1, 0, 3, 0]), "{jobs:?}");
    assert_eq!(reader.log().matches("read jobs.later ").count(), 7, "the reader shows control records");
    assert!(offsets(&reader, "jobs.later", "last 0").iter().any(|offset| *offset > 2), "no control record was passed");
}

/// Returns the offsets at which the reader has found this job.
fn offsets(reader: &Process, topic: &str, job: &str) -> Vec<i64> {
    let (prefix, suffix) = (format!("read {topic} "), format!(" {job}"));
    reader.log().lines().filter_map(|line| line.strip_prefix(&prefix)?.strip_suffix(&suffix)?.parse().ok()).collect()
}

/// A cluster with the manual's topics, and three workers of one client.
struct Site {
    client: Client,
    workers: Vec<Process>,
    queue: Queue,
    /// The number of records that the topic `jobs` has got, or is about to get.
    jobs: i64,
    cluster: Cluster,
}

impl Site {
    fn start(client: Client, worker: &Command) -> Site {
        let cluster = Cluster::start(&format!("workers-{}", client.name), 3, &SETTINGS);
        cluster.create_topic("jobs", PARTITIONS, 3, &[]);
        cluster.create_topic("jobs.later", PARTITIONS, 3, &["highwater.schedule.target=jobs"]);
        cluster.create_topic("dlq.jobs", 1, 3, &["errors.deadletterqueue.group.enable=true"]);
        let queue = Queue::open(&cluster.bootstrap(), "jobs").for_group("workers");
        queue.configure("errors.deadletterqueue.topic.name=dlq.jobs");
        queue.configure(&format!("share.delivery.count.limit={DELIVERIES}"));
        let mut site = Site { client, workers: Vec::new(), queue, jobs: 0, cluster };
        let start = |_| Process::start("worker", site.command(worker), site.cluster.dir.join("workers.log"));
        site.workers = (0..WORKERS).map(start).collect();
        site.wait_for("all workers join", |site| site.queue.describe().is_ok_and(|it| it.members.len() == WORKERS));
        site
    }

    fn command(&self, program: &Command) -> Command {
        let mut command = Command::new(program.get_program());
        command.args(program.get_args()).env("BOOTSTRAP_SERVERS", self.cluster.bootstrap());
        command
    }

    fn set_lock(&self, duration_ms: i64) {
        self.queue.configure(&format!("share.record.lock.duration.ms={duration_ms}"));
    }

    /// Writes the jobs as one batch, without keys.
    fn send(&mut self, partition: i32, jobs: &[impl AsRef<str>]) {
        let mut batch = BatchBuilder::new();
        for job in jobs {
            batch.append(wall_ms(), None, Some(job.as_ref().as_bytes()), &[]);
            self.jobs += 1;
        }
        self.produce("jobs", partition, batch.build().expect("a batch"));
    }

    fn schedule_in_each_partition(&self, job: &str, due_ms: i64) {
        let (mut batch, due_ms) = (BatchBuilder::new(), due_ms.to_string());
        batch.append(wall_ms(), None, Some(job.as_bytes()), &[("highwater.deliver.at", Some(due_ms.as_bytes()))]);
        let batch = batch.build().expect("a batch");
        (0..PARTITIONS).for_each(|partition| self.produce("jobs.later", partition, batch.clone()));
    }

    fn produce(&self, topic: &str, partition: i32, batch: Bytes) {
        let mut request = produce_request(topic, batch);
        request.topic_data[0].partition_data[0].index = partition;
        let code = |response: &ProduceResponse| response.responses[0].partition_responses[0].error_code;
        let wire = Wire { bootstrap: self.queue.broker.clone(), name: text(topic) };
        wire.call(Recipient::Leader { partition }, 9, &request, code).expect("written");
    }

    /// Returns the workers' lines, as the time and the rest.
    fn events(&self) -> Vec<(i64, String)> {
        let parse = |line: &str| line.split_once(' ').and_then(|(time, rest)| Some((time.parse().ok()?, rest.into())));
        self.workers[0].log().lines().filter_map(parse).collect()
    }

    /// Returns the times at which workers have started this job.
    fn starts(&self, job: &str) -> Vec<i64> {
        let started = format!("started {job}");
        self.events().into_iter().filter(|(_, event)| *event == started).map(|(time_ms, _)| time_ms).collect()
    }

    fn wait_for(&mut self, what: &str, condition: impl Fn(&Site) -> bool) {
        wait_for(what, DEADLINE, || {
            self.workers.iter_mut().for_each(Process::assert_runs);
            condition(self).then_some(())
        });
    }

    /// Waits until each job is accepted or dead, so that none can run again.
    fn wait_until_drained(&mut self) {
        let finished = |site: &Site| site.queue.starts().iter().map(|start| start.max(&0)).sum::<i64>();
        self.wait_for("the group finishes all jobs", |site| finished(site) == site.jobs);
    }
}
