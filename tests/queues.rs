//! Dead letters, `group redrive`, delays, order by key, `consume --share`, and the numbers that operators see of them.

use crate::support::metrics::{scrape, sum};
use crate::support::{Cluster, Finished, HIGHWATER, leaders, shell, wait_for};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::time::Duration;

mod delays;
mod flags;
pub mod large_batches;
mod losses;
mod lost_output;
mod order;
mod reads;
mod redrive;
mod revive;

const DEADLINE: Duration = Duration::from_secs(90);
/// No session or lock ends because the machine stalls, or because a restarted node gets its leaderships back.
const SETTINGS: [&str; 6] = [
    "auto.leader.rebalance.enable=false",
    "group.share.session.timeout.ms=600000",
    "group.share.max.session.timeout.ms=600000",
    "group.share.record.lock.duration.ms=600000",
    "group.share.max.record.lock.duration.ms=600000",
    "offsets.topic.num.partitions=1",
];
const ACCEPTS_LETTERS: &str = "errors.deadletterqueue.group.enable=true";
const COPY: &str = "errors.deadletterqueue.copy.record.enable=true";

/// Runs a script in which `highwater` is this build, and knows the cluster.
pub fn try_run(cluster: &Cluster, script: &str) -> Finished {
    let admin: Vec<String> = (1..=cluster.nodes).map(|node| cluster.admin(node)).collect();
    let script = format!("set -e; export PATH=\"${{1%/*}}:$PATH\" HIGHWATER_ADMIN=$2 HIGHWATER_BOOTSTRAP=$3; {script}");
    shell(&script, &[HIGHWATER, &admin.join(","), &cluster.bootstrap()])
}

#[track_caller]
pub fn run(cluster: &Cluster, script: &str) -> String {
    try_run(cluster, script).assert_ok(script).stdout()
}

#[track_caller]
pub fn json_of(cluster: &Cluster, command: &str) -> Value {
    serde_json::from_str(&run(cluster, &format!("highwater {command} -o json"))).expect("JSON")
}

#[track_caller]
pub fn records(cluster: &Cluster, arguments: &str) -> Vec<Value> {
    let printed = run(cluster, &format!("timeout 90 highwater consume {arguments} -o json"));
    printed.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

#[track_caller]
fn assert_refused(cluster: &Cluster, command: &str, words: &str) {
    let finished = try_run(cluster, &format!("highwater {command}"));
    assert!(!finished.ok() && finished.stderr().contains(words), "{command}: {}", finished.stderr());
}

fn header<'a>(record: &'a Value, key: &str) -> &'a str {
    let found = record["headers"].as_array().expect("headers").iter().find(|header| header["key"] == key);
    found.and_then(|header| header["value"].as_str()).unwrap_or_else(|| panic!("{record} has no {key}"))
}

pub fn configure(cluster: &Cluster, group: &str, configs: &str) {
    run(cluster, &format!("highwater group config set {group} share.auto.offset.reset=earliest {configs}"));
}

pub fn wait_described(cluster: &Cluster, group: &str, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
    wait_for(what, DEADLINE, || {
        let described = try_run(cluster, &format!("highwater group describe {group} -o json")).stdout();
        serde_json::from_str(&described).ok().filter(&holds)
    })
}

fn wait_for_problem(cluster: &Cluster, group: &str, words: &str) -> Value {
    wait_described(cluster, group, words, |group| {
        let has_problem = group["dead_letters"]["problem"].as_str().is_some_and(|problem| problem.contains(words));
        has_problem && group["queue"]["archiving"] != 0
    })
}

pub fn wait_for_letters(cluster: &Cluster, group: &str, count: u64) {
    wait_described(cluster, group, "the letters are written", |group| {
        group["dead_letters"]["records"].as_u64() >= Some(count) && group["queue"]["archiving"] == 0
    });
}

/// Reads the live stream of a page, because the page itself leaves out the parts that are slow.
fn wait_for_console(cluster: &Cluster, page: &str, html: &str) {
    let mut stream = TcpStream::connect(cluster.admin(1)).expect("the admin port is open");
    stream.set_read_timeout(Some(DEADLINE)).expect("a timeout");
    write!(stream, "GET /console/live/{page} HTTP/1.0\r\nHost: {}\r\n\r\n", cluster.admin(1)).expect("sent");
    let mut lines = BufReader::new(stream).lines();
    wait_for(html, DEADLINE, || {
        lines.next().expect("the stream goes on").expect("a line").contains(html).then_some(())
    });
}

/// Waits until the doctor has a finding with these words.
pub fn wait_for_finding(cluster: &Cluster, words: &str) {
    wait_for(words, DEADLINE, || try_run(cluster, "highwater doctor -o json").stdout().contains(words).then_some(()));
}

fn wait_for_metric(cluster: &Cluster, name: &str, value: f64) {
    wait_for(&format!("{name} is {value}"), DEADLINE, || {
        let pages: Vec<_> = (1..=cluster.nodes).map(|node| scrape(cluster, node)).collect::<Option<_>>()?;
        let samples = pages.into_iter().flatten().filter(|(sample, _)| sample.split('{').next() == Some(name));
        (samples.map(|(_, value)| value).sum::<f64>() == value).then_some(())
    });
}

#[test]
fn operators_see_records_that_wait_are_locked_come_again_and_die() {
    let cluster = Cluster::start("queue-counts", 1, &SETTINGS);
    cluster.create_topic("jobs", 1, 1, &[]);
    configure(&cluster, "workers", "share.delivery.count.limit=2");
    assert_refused(&cluster, "group config set workers share.delivery.count.limit=0", "share.delivery.count.limit");
    assert_refused(&cluster, "consume jobs --share workers -b", "share.auto.offset.reset=earliest");
    assert_refused(&cluster, "consume jobs --group workers --ack release -e", "cannot be used with");
    assert_refused(&cluster, "group redrive workers", "has no errors.deadletterqueue.topic.name");
    // The records are an hour old, and the last four do not fit into a pipe.
    let time_ms = highwater::platform::clock::wall_ms() - 3_600_000;
    let line = format!(r#"printf '{{"value":"%0*d","timestamp_ms":{time_ms}}}\n' $width 0"#);
    run(
        &cluster,
        &format!("for width in 1 1 200000 200000 200000 200000; do {line}; done | highwater produce jobs --json"),
    );

    let take = |ack: &str| {
        let taken = records(&cluster, &format!("jobs --share workers --max 1 --ack {ack}"));
        (taken[0]["offset"].as_i64().unwrap(), taken[0]["delivery_count"].as_i64().unwrap())
    };
    assert_eq!([take("release"), take("release"), take("accept")], [(0, 1), (0, 2), (1, 1)]);

    let mut blocked = Command::new(HIGHWATER);
    blocked.args(["consume", "jobs", "--share", "workers", "--max", "3", "--bootstrap", &cluster.bootstrap()]);
    let mut blocked = blocked.stdout(Stdio::piped()).spawn().expect("the command starts");
    // Each of these records is a batch, and one fetch takes at least the first.
    let group =
        wait_described(&cluster, "workers", "records are locked", |group| group["queue"]["locked"].as_u64() > Some(0));
    let locked = group["queue"]["locked"].as_u64().unwrap();
    assert_eq!((&group["type"], &group["lag"]["records"]), (&json!("share"), &json!(4)));
    assert_eq!(group["queue"]["waiting"], 4 - locked);
    assert!(group["lag"]["age_ms"].as_u64() >= Some(3_600_000), "{group}");
    assert_eq!(group["partitions"][0]["queue"], group["queue"]);
    assert_eq!(json_of(&cluster, "group list --type share")["groups"][0]["queue"]["locked"], locked);
    let samples = scrape(&cluster, 1).expect("metrics");
    assert_eq!(samples[r#"highwater_share_locked_records{group="workers",topic="jobs",partition="0"}"#], locked as f64);
    assert_eq!(samples["highwater_share_deaths_total"], 1.0);
    assert_eq!(samples[r#"highwater_share_deliveries_total{outcome="accepted"}"#], 1.0);
    assert_eq!((&group["queue"]["redelivered"], &group["queue"]["dead"]), (&json!(1), &json!(1)));
    wait_for_console(&cluster, "group?group=workers", &format!("<dt>Locked</dt><dd>{locked}<"));
    assert_refused(&cluster, "group reset-offsets workers --topic jobs --to-earliest --execute", "has members");

    assert_eq!(BufReader::new(blocked.stdout.take().expect("a pipe")).lines().count(), 3);
    assert!(blocked.wait().expect("the command ends").success());
    assert_eq!(take("accept"), (5, 1));
    run(&cluster, "highwater group reset-offsets workers --all-topics --shift-by -5 --execute");
    assert_eq!(take("accept"), (1, 1));
}

#[test]
fn letters_wait_for_a_fit_topic_and_redrive_sends_each_record_once() {
    let bucket = tempfile::tempdir().expect("a directory");
    let url = format!("highwater.tier.url={}", bucket.path().display());
    let tier = [url.as_str(), "highwater.tier.upload.interval.ms=100", "remote.log.manager.task.interval.ms=50"];
    let settings = [&SETTINGS[..], &tier, &["log.retention.check.interval.ms=100"]].concat();
    let cluster = Cluster::start("redrive", 1, &settings);
    cluster.create_topic(
        "jobs",
        1,
        1,
        &["remote.storage.enable=true", "internal.segment.bytes=2048", "local.retention.bytes=1"],
    );
    let line = r#"{"key":"k%d","value":"%01500d","headers":[{"key":"trace","value":"t%d"}]}\n"#;
    run(&cluster, &format!("for n in 0 1 2 3 4 5; do printf '{line}' $n $n $n | highwater produce jobs --json; done"));
    wait_for("only the bucket has the first records", DEADLINE, || {
        let status = json_of(&cluster, "tier status jobs");
        (status["topics"][0]["partitions"][0]["local_start"].as_i64() >= Some(4)).then_some(())
    });

    configure(&cluster, "workers", &format!("{COPY} errors.deadletterqueue.topic.name=jobs.dead"));
    let originals = records(&cluster, "jobs --share workers --max 4 --ack reject");
    wait_for_problem(&cluster, "workers", "must begin with 'dlq.'");
    configure(&cluster, "workers", "errors.deadletterqueue.topic.name=dlq.jobs");
    wait_for_problem(&cluster, "workers", "does not exist");
    cluster.create_topic("dlq.jobs", 1, 1, &["cleanup.policy=compact"]);
    wait_for_problem(&cluster, "workers", "does not accept dead letters");
    run(&cluster, &format!("highwater topic config set dlq.jobs {ACCEPTS_LETTERS}"));
    assert_eq!(wait_for_problem(&cluster, "workers", "is compacted")["queue"]["archiving"], 4);
    wait_for("a metric shows it", DEADLINE, || {
        (sum(&cluster, &[1], "highwater_share_dead_letters_blocked")? == 4.0).then_some(())
    });
    run(&cluster, "highwater topic config unset dlq.jobs cleanup.policy");
    wait_for_letters(&cluster, "workers", 4);
    for (letter, original) in records(&cluster, "dlq.jobs -b --max 4").iter().zip(&originals) {
        assert_eq!((&letter["key"], &letter["value"]), (&original["key"], &original["value"]));
        assert_eq!(header(letter, "__dlq.errors.offset"), original["offset"].to_string());
        assert_eq!(header(letter, "__dlq.errors.message"), "Offset rejected by client.");
    }

    // The topic also gets a repeated letter, and a record that is no letter. The first source record is deleted.
    run(&cluster, "highwater consume dlq.jobs -e --last 1 -o json | highwater produce dlq.jobs --json");
    run(
        &cluster,
        "echo stray | highwater produce dlq.jobs; highwater topic purge jobs --partition 0 --before-offset 1",
    );
    assert!(
        run(&cluster, "highwater group redrive workers").contains("every other consumer of jobs would get them too")
    );
    assert_refused(&cluster, "group redrive workers --to nowhere --execute", "does not exist");
    let counts = |arguments: &str| {
        let report = json_of(&cluster, &format!("group redrive workers {arguments}"));
        ["sent", "duplicates", "foreign", "missing"].map(|key| report[key].as_u64().expect("a count"))
    };
    assert_eq!(
        [counts("--max 1 --execute"), counts("--execute"), counts("--execute")],
        [[1, 0, 0, 0], [3, 1, 1, 0], [0; 4]]
    );
    let again = records(&cluster, "jobs -p 0 --offset 6 --until-end");
    assert_eq!(
        again.iter().map(|record| header(record, "__dlq.redrive.offset")).collect::<Vec<_>>(),
        ["0", "1", "2", "3"]
    );
    assert!(again.iter().zip(&originals).all(|(again, original)| again["value"] == original["value"]));
    assert_eq!(header(&again[1], "trace"), "t1");
}

#[test]
fn redrive_fits_its_batches_to_the_limit_of_the_topic() {
    let cluster = Cluster::start("redrive-limit", 1, &SETTINGS);
    cluster.create_topic("jobs", 1, 1, &["max.message.bytes=2000"]);
    cluster.create_topic("dlq.jobs", 1, 1, &[ACCEPTS_LETTERS]);
    configure(&cluster, "workers", "errors.deadletterqueue.topic.name=dlq.jobs");
    run(&cluster, r"printf '%01200d\n' 1 2 3 4 5 | highwater produce jobs");
    let dead = records(&cluster, "jobs --share workers --max 5 --ack reject");
    wait_for_letters(&cluster, "workers", 5);
    assert_eq!(json_of(&cluster, "group redrive workers --execute")["sent"], 5);
    let again = records(&cluster, "jobs -p 0 --offset 5 --until-end");
    assert!(again.iter().map(|record| &record["value"]).eq(dead.iter().map(|record| &record["value"])));
}

#[test]
fn a_new_leader_writes_the_letters_that_a_killed_one_owed() {
    let auto_create = "errors.deadletterqueue.auto.create.topics.enable=true";
    let cluster = Cluster::start("letters-failover", 3, &[&SETTINGS[..], &[auto_create, "num.partitions=1"]].concat());
    cluster.create_topic("jobs", 3, 3, &[]);
    configure(&cluster, "workers", "errors.deadletterqueue.topic.name=dlq.jobs");
    let line = r#"{"value":"%d","partition":%d}\n"#;
    run(
        &cluster,
        &format!(
            "for n in $(seq 0 29); do printf '{line}' $n $((n % 3)); done | highwater produce jobs --json --keep-partitions"
        ),
    );
    // Letters of three leaders reach the one partition of a topic that they create.
    let mut dead = records(&cluster, "jobs --share workers --max 25 --ack reject");
    wait_for_letters(&cluster, "workers", 25);

    run(&cluster, "highwater topic config unset dlq.jobs errors.deadletterqueue.group.enable");
    let owed = records(&cluster, "jobs --share workers --max 5 --ack reject");
    wait_for_problem(&cluster, "workers", "does not accept dead letters");
    for topic in ["jobs", "dlq.jobs", "__consumer_offsets"] {
        leaders::wait_in_sync(&cluster, topic);
    }
    let partition = usize::try_from(owed[0]["partition"].as_u64().expect("a number")).unwrap();
    let leader =
        wait_for("a leader", DEADLINE, || u16::try_from(leaders::partitions(&cluster, "jobs")?[partition].0).ok());
    cluster.kill(leader);
    wait_for("the config is set", DEADLINE, || {
        try_run(&cluster, &format!("highwater topic config set dlq.jobs {ACCEPTS_LETTERS}")).ok().then_some(())
    });
    dead.extend(owed);
    wait_for("each dead record has a letter", DEADLINE, || {
        assert_eq!(records(&cluster, "jobs --share workers --until-end"), Vec::<Value>::new());
        let letters = records(&cluster, "dlq.jobs -b --until-end");
        assert!(letters.iter().all(|letter| letter["value"].is_null()), "the group asked for no copies");
        let has_letter = |record: &Value| {
            let is_same = |letter: &Value, key: &str| {
                header(letter, &format!("__dlq.errors.{key}")).parse::<i64>().ok() == record[key].as_i64()
            };
            letters.iter().any(|letter| is_same(letter, "partition") && is_same(letter, "offset"))
        };
        dead.iter().all(has_letter).then_some(())
    });
    assert_eq!(json_of(&cluster, "group redrive workers --execute")["sent"], 30);
    let again = records(&cluster, "jobs --share workers --max 30");
    let mut values: Vec<u32> = again.iter().map(|record| record["value"].as_str().unwrap().parse().unwrap()).collect();
    values.sort_unstable();
    assert_eq!(values, (0..30).collect::<Vec<_>>());
}
