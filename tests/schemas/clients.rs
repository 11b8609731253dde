//! Clients that nobody here wrote.

use crate::support::{Cluster, programs};
use std::process::Command;

fn run(name: &str, program: Option<Command>) {
    let Some(mut program) = program else { return };
    let cluster = Cluster::start(name, 2, &[]);
    for topic in ["avro", "json", "protobuf"] {
        cluster.create_topic(topic, 2, 1, &["highwater.value.schema.validation=full"]);
    }
    let [first, second] = [1, 2].map(|node| format!("http://127.0.0.1:{}", cluster.kafka_port(node) + 4));
    let output = program.args([cluster.bootstrap(), first, second]).env("NO_PROXY", "*").output().expect("it starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let decoded = cluster.cli(1, &["consume", "avro", "--from-beginning", "--until-end", "--decode"]).stdout();
    assert!(
        decoded.lines().count() > 0 && decoded.lines().all(|line| line == r#"{"name":"ada lovelace"}"#),
        "{decoded}"
    );
}

#[test]
fn the_serializers_of_confluent_for_python_write_and_read_all_formats() {
    run("schemas-python", programs::in_environment("schemas", "serializers.py"));
}

#[test]
fn the_registry_client_of_franz_go_uses_the_whole_api() {
    run("schemas-franz", programs::go("registry"));
}
