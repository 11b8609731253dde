//! The things that must outlast a cut-over, and the warnings around it.

use super::batches::run_words;
use super::commands::{commit, group_state, wait_committed};
use super::support::*;
use crate::share::member::{ACCEPT, Member, deliveries};
use crate::share::queue::Queue;
use crate::support::process::Process;
use crate::support::{Cluster, HIGHWATER, wait_for};
use rdkafka::consumer::Consumer;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::process::Command;
use std::time::Duration;

/// Returns a source whose topic `jobs` has three records, and a cluster that has copied them by the link `old`.
fn linked(name: &str, settings: &[&str]) -> (Cluster, Cluster) {
    let source = Cluster::start(name, 1, &SMALL);
    let here = Cluster::start(&format!("{name}-here"), 1, &[&SMALL[..], settings].concat());
    source.create_topic("jobs", 1, 1, &[]);
    write(&source, "jobs", 1..=3);
    create_link(&here, &source.bootstrap(), "old", "jobs");
    wait_status(&here, "old", "the records are copied", |status| copied(status, "jobs") == 3);
    (source, here)
}

fn described(cluster: &Cluster, kind: &str, name: &str) -> Value {
    serde_json::from_str(&cluster.cli(1, &[kind, "describe", name, "-o", "json"]).stdout()).unwrap_or_default()
}

#[test]
fn a_share_group_skips_nothing_in_a_partition_that_it_has_not_begun() {
    let (source, here) = linked("link-unbegun", &[]);
    run_words(&source, "topic grow jobs --partitions 2");
    let there = Queue::open(&source.bootstrap(), "jobs");
    there.reset(3).expect("a start offset in the first partition");
    wait_status(&here, "old", "the group is copied", |status| group_state(status, &there.group) == "copied");
    mirror(&here, &["promote", "old", "--timeout", "90s"]).assert_ok("promote");
    assert_eq!(Queue::open(&here.bootstrap(), "jobs").starts(), [3, 0]);
}

#[test]
fn a_copy_does_not_depend_on_the_retention_in_a_nodes_file() {
    let (_source, here) = linked("link-own-retention", &[]);
    let configs = &described(&here, "topic", "jobs")["configs"];
    let values = ["retention.ms", "retention.bytes", "cleanup.policy"].map(|name| &configs[name]);
    assert_eq!(values, ["604800000", "-1", "delete"]);
}

#[test]
fn an_unchanged_offset_is_renewed_before_it_expires() {
    let (source, here) = linked("link-renewal", &["offsets.retention.minutes=1"]);
    commit(&source, "idle", "jobs", 2);
    wait_committed(&here, "idle", "jobs", 2);
    let commit_ms = || described(&here, "group", "idle")["partitions"][0]["committed_at_ms"].as_i64();
    let first = commit_ms().expect("a time");
    wait_for("the offset is written again", DEADLINE, || commit_ms().filter(|ms| *ms > first));
}

#[test]
fn a_failover_and_deletions_name_the_differences_from_the_source() {
    let (source, here) = linked("link-warnings", &[]);
    commit(&source, "tried", "jobs", 1);
    wait_committed(&here, "tried", "jobs", 1);
    run_words(&here, "consume jobs --group tried --max 2");
    wait_status(&here, "old", "the group is ahead", |status| status["groups"].to_string().contains("ahead"));
    mirror(&here, &["pause", "old"]).assert_ok("pause");
    assert_refused(&here.cli(1, &["topic", "delete", "jobs"]), "may be the only copy");
    mirror(&here, &["resume", "old"]).assert_ok("resume");
    let told = mirror(&here, &["failover", "old", "--yes"]).assert_ok("failover").stderr();
    assert!(told.contains("group tried: it is ahead of the source"), "{told}");

    write(&source, "jobs", 4..=8);
    wait_status(&here, "old", "the link sees the records", |status| {
        status["topics"][0]["partitions"][0]["source_end"] == 8
    });
    let told = mirror(&here, &["delete", "old"]).assert_ok("delete").stderr();
    assert!(told.contains("5 more offsets of topic jobs"), "{told}");
}

#[test]
fn an_interrupted_promotion_says_that_it_goes_on() {
    let (source, here) = linked("link-interrupted", &[]);
    source.kill(1);
    let mut command = Command::new(HIGHWATER);
    command.args(["mirror", "promote", "old", "--timeout", "90s", "--admin", &here.admin(1)]);
    let mut promote = Process::start("promote", command, here.dir.join("promote.log"));
    wait_for("the command waits", DEADLINE, || promote.log().contains("waiting for the source").then_some(()));
    kill_process(Pid::from_raw(promote.pid().try_into().unwrap()).unwrap(), Signal::INT).expect("signalled");
    assert!(!promote.wait().success() && promote.log().contains("goes on with the promotion"));
}

#[test]
fn a_share_group_forgets_the_records_that_it_has_finished_behind_a_cut() {
    let (former, other) = linked("link-share-cut", &[]);
    mirror(&other, &["failover", "old", "--yes"]).assert_ok("failover");
    write(&former, "jobs", 101..=103);
    write(&other, "jobs", 4..=6);
    let queue = Queue::open(&former.bootstrap(), "jobs");
    queue.reset(0).expect("a start offset");
    let mut worker = Member::join(&queue, "worker");
    assert_eq!(worker.take_all(6), deliveries(0..6, 1));
    worker.settle(3..6, ACCEPT);
    worker.leave();
    run_words(
        &former,
        "group config set blocked share.auto.offset.reset=earliest errors.deadletterqueue.topic.name=dlq.x",
    );
    run_words(&former, "consume jobs --share blocked --max 6 --ack reject");

    let reverse = || mirror(&former, &["reverse", "back", "--source", &other.bootstrap(), "--cut-tail"]);
    assert_refused(&reverse(), "6 dead records in jobs-0");
    run_words(&former, "group delete blocked --yes");
    reverse().assert_ok("reverse");
    wait_status(&former, "back", "the records are copied", |status| copied(status, "jobs") == 6);
    assert_eq!(Member::join(&queue, "next").take_all(6), deliveries(0..6, 1));
}

#[test]
#[ignore = "slow: .ci/slow runs it"]
fn a_cut_waits_for_a_member_that_has_committed_none_of_the_tail() {
    let (former, other) = linked("link-lagging-cut", &[]);
    mirror(&other, &["failover", "old", "--yes"]).assert_ok("failover");
    write(&former, "jobs", 101..=103);
    let member = consumer(&former.bootstrap(), "lagging");
    member.subscribe(&["jobs"]).expect("subscribed");
    wait_for("the first record arrives", DEADLINE, || member.poll(Duration::from_millis(100))?.ok().map(drop));

    let reverse = || mirror(&former, &["reverse", "back", "--source", &other.bootstrap(), "--cut-tail"]);
    let refused = reverse();
    assert_refused(&refused, "group lagging: It has members here");
    assert!(!refused.stdout().contains("are deleted"));
    drop(member);
    wait_for("the tail is cut", DEADLINE, || reverse().ok().then_some(()));
}
