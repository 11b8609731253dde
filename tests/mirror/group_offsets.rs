//! The offsets of groups while a link is paused or behind, and at its cut-over.

use super::commands::{commit, group_state, wait_committed};
use super::support::*;
use crate::support::{Cluster, wait_for};
use rdkafka::config::ClientConfig;
use rdkafka::consumer::Consumer;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use std::ops::Range;

fn sites(name: &str, topics: &[&str]) -> (Cluster, Cluster) {
    let (source, here) = (Cluster::start(name, 1, &SMALL), Cluster::start(&format!("{name}-here"), 1, &SMALL));
    for topic in topics {
        source.create_topic(topic, 1, 1, &[]);
    }
    (source, here)
}

#[test]
fn a_group_is_copied_only_while_its_offsets_here_are_the_sources() {
    let (source, here) = sites("link-states", &["orders", "payments"]);
    for topic in ["orders", "payments"] {
        write(&source, topic, 1..=20);
        commit(&source, "both", topic, 5);
    }
    create_link(&here, &source.bootstrap(), "old", ".*");
    let wait_state = |state: &str, remark: &str| {
        wait_status(&here, "old", &format!("the group is {state}: {remark}"), |status| {
            group_state(status, "both") == state && named(&status["groups"], "both").to_string().contains(remark)
        })
    };
    wait_state("copied", "");

    mirror(&here, &["pause", "old", "payments"]).assert_ok("pause");
    write(&source, "payments", 21..=30);
    commit(&source, "both", "payments", 9);
    commit(&source, "single", "orders", 3);
    let status = wait_status(&here, "old", "a group of another topic is copied", |status| {
        group_state(status, "single") == "copied"
    });
    assert_eq!(group_state(&status, "both"), "behind");
    wait_state("behind", "topic payments is paused");
    mirror(&here, &["resume", "old"]).assert_ok("resume");
    wait_state("copied", "");

    mirror(&here, &["pause", "old"]).assert_ok("pause");
    commit(&source, "both", "orders", 7);
    wait_state("behind", "the link is paused");
    assert_eq!(committed(&here.bootstrap(), "both", "orders").map(|found| found.0), Some(5));
    assert!(mirror(&here, &["resume", "old", "orders"]).stdout().contains("the link itself stays paused"));
    mirror(&here, &["resume", "old"]).assert_ok("resume");
    wait_state("copied", "");
}

#[test]
fn a_promotion_names_the_groups_that_are_ahead_of_the_source() {
    let (source, here) = sites("link-ahead", &["orders"]);
    write(&source, "orders", 1..=20);
    commit(&source, "tried", "orders", 5);
    commit(&source, "beyond", "orders", 500);
    commit(&source, "equal", "orders", 8);
    create_link(&here, &source.bootstrap(), "old", ".*");
    wait_committed(&here, "tried", "orders", 5);
    here.cli(1, &["consume", "orders", "--group", "tried", "--max", "10"]).assert_ok("a trial");

    let warnings = mirror_json(&here, &["promote", "old", "--timeout", "90s"])["warnings"].to_string();
    assert!(warnings.contains("group tried: it is ahead of the source, at 15 in orders-0 here and at 5"), "{warnings}");
    assert!(warnings.contains("group beyond: its offset 500") && !warnings.contains("equal"), "{warnings}");
}

#[test]
fn after_a_failover_an_exactly_once_job_skips_no_input_whose_result_is_missing() {
    let (source, here) = sites("link-once", &["inputs", "results", "other"]);
    write(&source, "inputs", 1..=30);
    let job: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", source.bootstrap())
        .set("transactional.id", "job")
        .set("log_level", "0")
        .create()
        .expect("a producer");
    job.init_transactions(DEADLINE).expect("initialised");
    let process = |group: &str, inputs: Range<i64>| {
        let mut offsets = TopicPartitionList::new();
        offsets.add_partition_offset("inputs", 0, Offset::Offset(inputs.end)).expect("an offset");
        job.begin_transaction().expect("begun");
        for input in inputs {
            job.send(BaseRecord::<(), str>::to("results").payload(&input.to_string())).expect("sent");
        }
        let group = consumer(&source.bootstrap(), group).group_metadata().expect("a group");
        job.send_offsets_to_transaction(&offsets, &group, DEADLINE).expect("offsets");
        job.commit_transaction(DEADLINE).expect("committed");
    };
    let offset_here = |group: &str| committed(&here.bootstrap(), group, "inputs").map(|found| found.0);
    process("job", 0..10);
    create_link(&here, &source.bootstrap(), "old", ".*");
    wait_for("the first offset is copied", DEADLINE, || offset_here("job").filter(|offset| *offset == 10));

    // The results fall behind the inputs.
    mirror(&here, &["pause", "old", "results"]).assert_ok("pause");
    process("job", 10..20);
    process("new-job", 0..5);
    wait_status(&here, "old", "the link has seen both commits", |status| !group_state(status, "new-job").is_null());
    assert_eq!((offset_here("job"), offset_here("new-job")), (Some(10), Some(0)));
    // A topic without transactions holds nothing back for long.
    mirror(&here, &["pause", "old", "other"]).assert_ok("pause");
    write(&source, "other", 1..=5);
    mirror(&here, &["resume", "old", "results"]).assert_ok("resume");
    wait_for("the offset follows the results", DEADLINE, || offset_here("job").filter(|offset| *offset == 20));

    mirror(&here, &["pause", "old", "results"]).assert_ok("pause");
    process("job", 20..30);
    wait_status(&here, "old", "the status says why the offset waits", |status| {
        group_state(status, "job") == "behind"
            && named(&status["groups"], "job").to_string().contains("wait for results-0")
    });
    source.kill(1);
    let warnings = mirror_json(&here, &["failover", "old", "--yes"])["warnings"].to_string();
    assert!(warnings.contains("may repeat work"), "{warnings}");
    assert_eq!((offset_here("job"), read(&here, "results").len()), (Some(20), 25));
}
