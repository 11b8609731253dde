//! Leads each client library through commits, aborts, a dead coordinator, fencing and consume-transform-produce.
//!
//! A program's arguments are the bootstrap servers, a name for its transactional id and its group, and the group
//! protocol. It reads one command a line, and prints `answer ok`, `answer fenced` or `answer` with an error.
//!
//! | command | the program |
//! |---|---|
//! | `init`, `begin`, `commit`, `abort` | makes this call of the producer |
//! | `send VALUE` | writes the value to each partition of `out`, and waits for the acks |
//! | `copy COUNT` | reads records of `in` in its group, sends them in capitals, and adds their offsets |
//! | `read LAST` | answers the committed values of out-0, up to this one |

use super::librdkafka::{COMMITTED, DEADLINE, UNCOMMITTED, assert_reads, plain_producer, send, stable_offset};
use crate::support::leaders::{coordinator, partitions, transaction_coordinator, wait_in_sync};
use crate::support::process::Process;
use crate::support::{Cluster, programs, wait_for};
use rdkafka::topic_partition_list::Offset;
use std::process::Command;

const PARTITIONS: i32 = 3;
const KAFKA_PYTHON: &str = "python";
const CONFIGS: &[&str] =
    &["group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3"];

fn play(name: &str, protocol: &str, program: impl Fn() -> Option<Command>) {
    if program().is_none() {
        return;
    }
    let cluster = Cluster::start(&format!("transactions-{name}"), 3, CONFIGS);
    let bootstrap = cluster.bootstrap();
    cluster.create_topic("in", 1, 3, &[]);
    cluster.create_topic("out", PARTITIONS, 3, &[]);
    send(&plain_producer(&bootstrap), "in", "a b c d e f");
    let start = |instance: &str| {
        let mut command = program().expect("the program was available a moment ago");
        command.args([&bootstrap, name, protocol]);
        let mut process = Process::start(instance, command, cluster.dir.join(format!("{instance}.log")));
        process.perform(&["init"]);
        process
    };
    let assert_output = |isolation, expected| {
        (0..PARTITIONS).for_each(|partition| assert_reads(&bootstrap, ("out", partition), isolation, expected));
    };

    let mut first = start("first");
    first.perform(&["begin", "send kept", "commit", "begin", "send aborted", "abort", "begin", "send open"]);
    assert_output(COMMITTED, "kept");

    // An open transaction outlives its coordinator.
    commit_after_kill(&cluster, transaction_coordinator(&cluster, name), name, &mut first);
    assert_output(COMMITTED, "kept open");

    // A second producer with the same id aborts the transaction of the first.
    first.perform(&["begin", "send zombie"]);
    let mut second = start("second");
    assert_eq!(first.ask("commit"), "fenced");
    first.kill();

    // Offsets count only with their transaction: neither after an abort, nor after the program's death.
    second.perform(&["begin", "copy 2", "commit", "begin", "copy 1", "abort", "begin", "copy 2"]);
    second.kill();
    let mut third = start("third");
    assert_eq!(stable_offset(&bootstrap, name, "in"), Offset::Offset(2));

    // The offsets of an open transaction outlive the group's coordinator.
    third.perform(&["begin", "copy 3"]);
    commit_after_kill(&cluster, coordinator(&cluster, name), name, &mut third);
    assert_eq!(stable_offset(&bootstrap, name, "in"), Offset::Offset(5));

    assert_eq!(third.ask("read E"), "kept open A B C D E");
    assert_output(COMMITTED, "kept open A B C D E");
    assert_output(UNCOMMITTED, "kept aborted open zombie A B C C D C D E");
}

/// Kills a node, lets the program commit, and starts the node again.
fn commit_after_kill(cluster: &Cluster, node: u16, name: &str, program: &mut Process) {
    for topic in ["out", "__consumer_offsets", "__transaction_state"] {
        wait_in_sync(cluster, topic);
    }
    cluster.kill(node);
    // kafka-python 3.0.13 drops its request if its known coordinator stays down, and then waits for ever.
    if name == KAFKA_PYTHON {
        cluster.start_node(node);
        program.perform(&["commit"]);
    } else {
        program.perform(&["commit"]);
        cluster.start_node(node);
    }
}

#[test]
fn java_with_the_classic_protocol() {
    play("java-classic", "classic", || programs::java("Transactor"));
}

#[test]
fn librdkafka_with_the_consumer_protocol() {
    play("rd-consumer", "consumer", || programs::python("transactor_librdkafka.py", "confluent_kafka"));
}

#[test]
fn kafka_python() {
    play(KAFKA_PYTHON, "classic", || programs::python("transactor_kafka_python.py", "kafka"));
}

#[test]
fn franz_go() {
    play("franz", "classic", || programs::go("franz"));
}

#[test]
fn sarama() {
    play("sarama", "classic", || programs::go("sarama"));
}

/// The client repeats its request at another node. The paused node finds the first copy during the next transaction.
#[test]
fn requests_that_waited_in_a_paused_node_do_not_touch_the_next_transaction() {
    let Some(mut command) = programs::java("Transactor") else { return };
    let cluster = Cluster::start_for_failover("transactions-paused", 3, CONFIGS);
    cluster.create_topic("out", PARTITIONS, 3, &[]);
    command.args([&cluster.bootstrap(), "paused", "classic"]);
    let mut program = Process::start("java", command, cluster.dir.join("java.log"));
    let wait_healthy = || ["out", "__transaction_state"].iter().for_each(|topic| wait_in_sync(&cluster, topic));
    let while_paused = |node: u16, program: &mut Process, commands: &[&str]| {
        wait_healthy();
        cluster.dev(&["pause", &node.to_string()]).assert_ok("dev pause");
        program.perform(commands);
        cluster.dev(&["resume", &node.to_string()]).assert_ok("dev resume");
        wait_healthy();
    };

    program.perform(&["init", "begin", "send first"]);
    while_paused(transaction_coordinator(&cluster, "paused"), &mut program, &["commit", "begin", "send second"]);
    program.perform(&["abort", "begin"]);
    let leader =
        wait_for("out-0 has a leader", DEADLINE, || u16::try_from(partitions(&cluster, "out")?.first()?.0).ok());
    while_paused(leader, &mut program, &["send third", "abort", "begin", "send fourth"]);
    program.perform(&["commit"]);
    for partition in 0..PARTITIONS {
        assert_reads(&cluster.bootstrap(), ("out", partition), COMMITTED, "first fourth");
        assert_reads(&cluster.bootstrap(), ("out", partition), UNCOMMITTED, "first second third fourth");
    }
}

/// The same stories with other protocols or clients.
mod variants {
    use super::*;

    #[test]
    #[ignore = "slow: .ci/slow runs it"]
    fn java_with_the_consumer_protocol() {
        play("java-consumer", "consumer", || programs::java("Transactor"));
    }

    #[test]
    #[ignore = "slow: .ci/slow runs it"]
    fn librdkafka_with_the_classic_protocol() {
        play("rd-classic", "classic", || programs::python("transactor_librdkafka.py", "confluent_kafka"));
    }
}
