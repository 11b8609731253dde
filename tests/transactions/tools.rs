//! Looks at transactions with Kafka's admin client, its command `kafka-transactions`, and its formatter of the log.

use super::librdkafka::*;
use crate::support::{Cluster, Finished, programs};
use rdkafka::producer::Producer;

/// Runs a Java class, and returns its output. `arguments` are separated by spaces.
fn run(class: &str, arguments: &str) -> String {
    let mut java = programs::java(class).expect("the Java programs are built");
    let output = java.args(arguments.split(' ')).output().expect("java starts");
    Finished { command: format!("{class} {arguments}"), output }.assert_ok(class).stdout()
}

#[track_caller]
fn assert_row(table: &str, cells: &[&str]) {
    let has_cells = |row: &str| cells.iter().all(|cell| row.split_whitespace().any(|word| word == *cell));
    assert!(table.lines().any(has_cells), "no row has {cells:?}:\n{table}");
}

#[test]
fn kafkas_tools_list_describe_and_terminate_transactions() {
    if programs::java("TransactionAdmin").is_none() {
        return;
    }
    let cluster = Cluster::start("transactions-tools", 3, &["group.initial.rebalance.delay.ms=0"]);
    let bootstrap = cluster.bootstrap();
    cluster.create_topic("out", 1, 3, &[]);
    let [done, open] = ["done", "open"].map(|id| transactional_producer(&bootstrap, id, NEVER_MS));
    begin_with(&done, "done");
    done.commit_transaction(DEADLINE).expect("committed");
    assert_reads(&bootstrap, ("out", 0), COMMITTED, "done");
    begin_with(&open, "open");
    run("TransactionAdmin", &bootstrap);

    let tool = |class: &str, arguments: &str| {
        run(&format!("org.apache.kafka.tools.{class}"), &format!("--bootstrap-server {bootstrap} {arguments}"))
    };
    let command = |arguments| tool("TransactionsCommand", arguments);
    assert_row(&command("list"), &["done", "CompleteCommit"]);
    assert_row(&command("describe --transactional-id open"), &["open", "Ongoing", "600000", "out-0"]);
    let hanging = command("find-hanging --topic out --max-transaction-timeout 0");
    assert_eq!(hanging.lines().count(), 1, "a transaction that its coordinator knows does not hang:\n{hanging}");

    // "done" has written four records, and "open" two.
    let formatter = "org.apache.kafka.tools.consumer.TransactionLogMessageFormatter";
    let records = "--topic __transaction_state --from-beginning --max-messages 6 --timeout-ms 60000";
    let log = tool("consumer.ConsoleConsumer", &format!("{records} --formatter {formatter}"));
    assert!(log.contains(r#""transactionalId":"open""#) && log.contains(r#""topic":"out""#), "{log}");

    command("forceTerminateTransaction --transactionalId open");
    send(&plain_producer(&bootstrap), "out", "behind");
    assert_reads(&bootstrap, ("out", 0), COMMITTED, "done behind");
    open.commit_transaction(DEADLINE).expect_err("the producer is fenced");
}
