//! Tests the deliberate bugs of `--features chaos-bugs`: a binary with bugs says so, and the tests notice them.

use crate::support::load::{Load, read_all};
use crate::support::powered::{PowerCutCluster, Under};
use crate::support::{HIGHWATER, run};
use powercut::Policy;
use std::collections::BTreeSet;
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(90);

#[test]
fn a_binary_with_bugs_says_so_and_needs_an_extra_flag_to_serve() {
    assert!(run(HIGHWATER, &["--version"]).stdout().contains("chaos-bugs"));
    let refused = run(HIGHWATER, &["serve"]);
    assert_eq!(refused.output.status.code(), Some(2));
    assert!(refused.stderr().contains("--i-want-chaos-bugs"), "{}", refused.stderr());
}

/// Cuts the power of all nodes. Returns the number of acknowledged records that are lost.
fn records_lost(name: &str, bug: &str) -> usize {
    let mut powered = PowerCutCluster::new(name, 3);
    powered.bug = bug.to_string();
    powered.start_all(Under::Shim);
    powered.create_topic("t", 3);
    let mut load = Load::start(&powered.cluster.bootstrap(), "t", 3);
    load.wait_acked(300, DEADLINE);
    load.finish();
    (1..=3).for_each(|node| powered.kill(node));
    for node in 1..=3 {
        powered.cut(node, Policy::DropAll);
    }
    powered.start_all(Under::Shim);
    powered.wait_in_sync("t");
    let found: BTreeSet<Vec<u8>> =
        read_all(&powered.cluster.bootstrap(), "t", 3).into_iter().map(|(_, _, _, value)| value).collect();
    let acked = load.acks.acked.lock().unwrap();
    acked.keys().filter(|value| !found.contains(value.to_string().as_bytes())).count()
}

#[test]
fn without_a_bug_nothing_is_lost() {
    assert_eq!(records_lost("sound", ""), 0);
}

#[test]
fn a_missing_fsync_is_caught() {
    assert!(records_lost("unsynced", "no-fsync") > 0);
}
