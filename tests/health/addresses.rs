//! Runs commands beside a node with the listeners of Kafka's compose files, in a network namespace of their own.

use crate::support::{Finished, HIGHWATER, have, run};

/// Starts a node, and runs the commands with its variables, as `docker exec` does.
fn beside_node(listeners: &str, controller_port: &str, commands: &str) -> Option<Finished> {
    let (directory, can_isolate) = (tempfile::tempdir().unwrap(), have("unshare", &["-rn", "ip", "link"]));
    let script = format!(
        r#"set -e; cd "$1"; ip link set lo up
        export KAFKA_NODE_ID=1 KAFKA_PROCESS_ROLES=broker,controller KAFKA_LOG_DIRS="$1/data"
        export KAFKA_LISTENERS={listeners},CONTROLLER://:{controller_port}
        export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://127.0.0.2:19092,PLAINTEXT_HOST://localhost:29092
        export KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
        export KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER KAFKA_CONTROLLER_QUORUM_VOTERS=1@localhost:{controller_port}
        mkfifo ready
        timeout 90 "$0" serve --ready-line ready >ready &
        trap "kill $!; wait" EXIT
        read -r line <ready
        {commands}"#
    );
    can_isolate.then(|| run("unshare", &["-rn", "sh", "-c", &script, HIGHWATER, directory.path().to_str().unwrap()]))
}

#[test]
fn a_port_that_only_the_containers_host_publishes_is_a_note() {
    let doctor = r#""$0" doctor --fail-on critical"#;
    let Some(finished) = beside_node("PLAINTEXT://:19092,PLAINTEXT_HOST://:9092", "9093", doctor) else { return };
    let report = finished.assert_ok("doctor").stdout();
    assert!(report.contains("NOTE      addresses: From here") && !report.contains("Set listeners"), "{report}");
}

#[test]
fn commands_find_the_admin_port_if_another_listener_has_9094() {
    let commands = r#""$0" cluster status; ! "$0" cluster status --admin localhost:9094"#;
    let Some(finished) = beside_node("PLAINTEXT://:19092,PLAINTEXT_HOST://:9092", "9094", commands) else { return };
    let complaint = finished.assert_ok("with a controller on 9094").stderr();
    assert!(complaint.contains("this is a port between nodes; the node's admin port is "), "{complaint}");
    beside_node("PLAINTEXT://:19092,PLAINTEXT_HOST://:9094", "9093", commands)
        .unwrap()
        .assert_ok("with clients on 9094");
}
