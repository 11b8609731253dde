//! Starts tiered clusters, and drives them with the command line.

use crate::support::{Cluster, Finished, HIGHWATER, metrics, shell, wait_for};
use serde_json::Value;
use std::fs;
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

pub const DEADLINE: Duration = Duration::from_secs(120);
/// A topic whose records leave the disks as soon as they are uploaded.
pub const TIERED: [&str; 3] = ["remote.storage.enable=true", "internal.segment.bytes=2048", "local.retention.bytes=1"];
pub const SHORT_INTERVALS: [&str; 8] = [
    "highwater.tier.checkpoint.interval.ms=200",
    "highwater.tier.checkpoint.retention.ms=1000",
    "highwater.tier.segment.bytes=4096",
    "highwater.tier.upload.interval.ms=200",
    "log.retention.check.interval.ms=200",
    "offsets.topic.num.partitions=2",
    "remote.log.manager.task.interval.ms=50",
    "transaction.state.log.num.partitions=1",
];

/// Later settings replace earlier ones.
pub fn start(name: &str, nodes: u16, location: &[String], more: &[&str]) -> Cluster {
    let location: Vec<&str> = location.iter().map(String::as_str).collect();
    Cluster::start(name, nodes, &[&SHORT_INTERVALS[..], &location, more].concat())
}

/// Runs a command whose words have no blanks, through node 1.
pub fn cli(cluster: &Cluster, command: &str) -> Finished {
    cluster.cli(1, &command.split(' ').collect::<Vec<_>>())
}

#[track_caller]
pub fn json(cluster: &Cluster, command: &str) -> Value {
    serde_json::from_str(&cli(cluster, &format!("{command} -o json")).assert_ok(command).stdout()).expect("JSON")
}

#[track_caller]
pub fn assert_refused(cluster: &Cluster, command: &str, advice: &str) {
    let finished = cli(cluster, command);
    assert!(
        !finished.ok() && finished.stderr().contains(advice),
        "{command}: {}{}",
        finished.stdout(),
        finished.stderr()
    );
}

/// Waits until `tier status` shows this state, and a problem that contains `problem`.
pub fn wait_for_state(cluster: &Cluster, state: &str, problem: &str) -> Value {
    wait_for(&format!("the state is {state}, with the problem '{problem}'"), DEADLINE, || {
        let status = json(cluster, "tier status");
        (status["state"] == state && status["problem"].as_str()?.contains(problem)).then_some(status)
    })
}

/// Returns an offset or size of partition 0 from `tier status`, or −1 while it is not known.
pub fn first_partition(cluster: &Cluster, topic: &str, key: &str) -> i64 {
    json(cluster, &format!("tier status {topic}"))["topics"][0]["partitions"][0][key].as_i64().unwrap_or(-1)
}

pub fn metric(cluster: &Cluster, name: &str) -> f64 {
    wait_for(name, DEADLINE, || metrics::sum(cluster, &[1], name))
}

/// Writes the numbers as keys, and as values of a hundred digits.
pub fn produce(cluster: &Cluster, topic: &str, numbers: Range<u64>) {
    let script = r#"for n in $(seq "$4" "$5"); do printf '%d:%0100d\n' "$n" "$n"; done | "$1" produce "$2" -k : --bootstrap "$3""#;
    let (first, last) = (numbers.start.to_string(), (numbers.end - 1).to_string());
    shell(script, &[HIGHWATER, topic, &cluster.bootstrap(), &first, &last]).assert_ok("produce");
}

/// Returns the sorted numbers that `highwater consume` prints up to the end.
pub fn consume(cluster: &Cluster, arguments: &str) -> Vec<u64> {
    let printed = cli(cluster, &format!("consume {arguments} --until-end")).assert_ok("consume").stdout();
    let mut numbers: Vec<u64> = printed.lines().map(|line| line.parse().expect("a number")).collect();
    numbers.sort_unstable();
    numbers
}

/// Moves a bucket back to its path. A write that was under way when the bucket left may have recreated the directory.
/// Such files disappear, as they do below a mount.
pub fn remount(away: &Path, bucket: &Path) {
    let hidden = tempfile::tempdir_in(bucket.parent().unwrap()).unwrap();
    let mut attempts = 0..;
    wait_for("the bucket is back", DEADLINE, || {
        let _missing = fs::rename(bucket, hidden.path().join(attempts.next()?.to_string()));
        fs::rename(away, bucket).ok()
    });
}
