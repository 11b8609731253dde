//! Runs a program that keeps schemas in a compacted topic, in the way of a schema registry.

use super::topics::{EAGER_COMPACTION, wait_compacted};
use crate::support::leaders::wait_in_sync;
use crate::support::process::Process;
use crate::support::{Cluster, programs, wait_for};
use serde_json::{Value, json};
use std::time::Duration;

const TOPIC: &str = "_schemas";

#[test]
fn a_schema_registry_keeps_its_schemas_through_compaction_and_restarts() {
    let program = || programs::python("schema_registry.py", "confluent_kafka");
    if program().is_none() {
        return;
    }
    let cluster = Cluster::start("registry", 3, EAGER_COMPACTION);
    cluster.create_topic(TOPIC, 1, 3, &["cleanup.policy=compact", "delete.retention.ms=3000", "retention.ms=1"]);
    let start = || {
        wait_in_sync(&cluster, TOPIC);
        let mut command = program().expect("the program was available a moment ago");
        command.arg(cluster.bootstrap());
        Process::start("registry", command, cluster.dir.join("registry.log"))
    };
    let mut registry = start();
    assert_eq!(registry.ask("register orders int"), "1");
    assert_eq!(registry.ask("register drafts bytes"), "2");
    assert_eq!(registry.ask("register orders long"), "3");
    registry.perform(&["compatibility orders NONE", "compatibility orders FULL", "delete drafts"]);
    wait_for("the tombstones are gone", Duration::from_secs(120), || {
        // A new record makes the log due for another pass.
        registry.perform(&["compatibility orders FULL"]);
        (wait_compacted(&cluster, TOPIC, 1).len() == 3).then_some(())
    });

    registry.kill();
    cluster.kill_and_start_all();
    let mut registry = start();
    let expected = json!({
        "config/orders": "FULL",
        "schema/orders/1": {"id": 1, "schema": "int"},
        "schema/orders/2": {"id": 3, "schema": "long"},
    });
    assert_eq!(serde_json::from_str::<Value>(&registry.ask("list")).expect("JSON"), expected);
    assert_eq!(registry.ask("register payments int"), "1", "a known schema keeps its id");
    assert_eq!(registry.ask("register payments string"), "4", "a new schema gets a new id");
}
