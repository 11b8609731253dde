//! The data that format 4 added, which is that of feature level 5: a recovery, [`schemas`], [`jobs`], a restored topic,
//! and new configs.

use super::cluster::{DEADLINE, FixedNodes};
use super::format_three::{cli, json, records_of};
use super::{format_three, jobs, schemas};
use crate::support::wait_for;
use std::collections::BTreeSet;

/// Commands with JSON output that need this data.
pub const COMMANDS: [&[&str]; 8] = [
    &["cluster", "recover", "--last"],
    &["cluster", "upgrade", "status"],
    &["schema", "list"],
    &["schema", "show", "avro-value"],
    &["schema", "config", "list"],
    &["topic", "config", "list", "reminders.later"],
    &["topic", "describe", "reminders.later"],
    &["group", "redrive", "failing:workers", "--status"],
];

/// The recovery writes a snapshot of all earlier metadata. Later changes stay in the Raft log.
pub fn create_data(nodes: &mut FixedNodes) {
    cli(nodes, "broker undrain 3");
    schemas::create_data(nodes);
    cli(nodes, "tier sync");
    recover(nodes);
    // A recovery removes the members of all groups.
    format_three::join_streams_group(nodes);
    schemas::create_later_data(nodes);
    jobs::create_data(nodes);
    cli(nodes, "tier sync");
    cli(nodes, "cluster restore --topic archive --as restored --yes");
    cli(nodes, "topic config set restored highwater.tier.download=true");
    cli(nodes, "group config set stock consumer.assignment.interval.ms=100");
    cli(nodes, "broker config set default max.connections.per.ip.overrides=localhost:5000");
    cli(nodes, "broker drain 3");
    cli(nodes, "tier sync");
}

/// Loses the disks of nodes 2 and 3, recovers with node 1, and brings the others back empty.
fn recover(nodes: &mut FixedNodes) {
    nodes.wait_whole();
    [2, 3].into_iter().for_each(|node| nodes.kill(node));
    [2, 3].into_iter().for_each(|node| nodes.wipe(node));
    wait_for("the recovery is done", DEADLINE, || {
        let plan = json(nodes, "cluster recover --lost 2,3");
        nodes.try_json(&["cluster", "recover", "--lost", "2,3", "--execute", plan["token"].as_str()?])
    });
    [2, 3].into_iter().for_each(|node| nodes.start(node));
    wait_for_three_voters(nodes);
}

fn wait_for_three_voters(nodes: &FixedNodes) {
    nodes.wait_whole();
    wait_for("all nodes vote", DEADLINE, || {
        let quorum = json(nodes, "quorum describe");
        (quorum["members"].as_array()?.iter().filter(|member| member["voter"] == true).count() == 3).then_some(())
    });
}

/// Describes this data as clients and operators see it.
pub fn state(nodes: &FixedNodes) -> BTreeSet<String> {
    let mut lines = records_of(nodes, "restored");
    lines.extend(schemas::state(nodes));
    lines.extend(jobs::state(nodes));
    lines.insert(format!("feature level = {}", json(nodes, "cluster upgrade status")["level"]));
    let recovery = json(nodes, "cluster recover --last");
    for key in ["state", "token", "lost", "survivors", "source", "last_contact_ms", "recovered_at_ms"] {
        lines.insert(format!("recovery {key} = {}", recovery.get(key).expect(key)));
    }
    for topic in recovery["topics"].as_array().expect("a list") {
        let verdicts = topic["partitions"].as_array().expect("a list").iter().map(|one| one["verdict"].to_string());
        lines.insert(format!("recovery of {} = {}", topic["name"], Vec::from_iter(verdicts).join(", ")));
    }
    lines
}

pub fn check_writes(nodes: &FixedNodes) {
    wait_for_three_voters(nodes);
    schemas::check_writes(nodes);
    jobs::check_writes(nodes);
    cli(nodes, "tier disable restored");
    assert_eq!(records_of(nodes, "restored").len(), 55, "the disks have the records of the bucket");
}

/// Checks that an emptied node finds the recovered history, and copies its replicas.
pub fn check_refill(nodes: &mut FixedNodes) {
    nodes.stop(2);
    nodes.wipe(2);
    nodes.start(2);
    nodes.wait_whole();
}
