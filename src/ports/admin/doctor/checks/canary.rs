//! Checks whether each broker serves: by its canary, and by the outcome of clients' requests.

use crate::doctor::facts::Facts;
use highwater_ids::BrokerId;
use highwater_proto::admin::Severity::{Critical, Note, Warning};
use highwater_proto::admin::{DirectoryFacts, Finding, LogFolderState, NodeFacts};
use highwater_text::words::{counted, duration, named};
use std::collections::BTreeSet;

pub(crate) fn canary(facts: &Facts) -> Vec<Finding> {
    let mut found = Vec::new();
    for node in facts.of_nodes() {
        let online = node.directories.iter().filter(|directory| directory.state() == LogFolderState::Online);
        found.extend(online.filter_map(|directory| of_directory(facts, node.node, directory)));
        found.extend(of_requests(node));
    }
    let ids = |is_it: fn(&NodeFacts) -> bool| {
        Vec::from_iter(facts.of_nodes().filter(|node| is_it(node)).map(|node| node.node))
    };
    let (untested, sidelined) = (ids(|node| node.is_canary_off), ids(|node| node.avoids_leading));
    found.extend((!untested.is_empty()).then(|| {
        Finding::new(Note, format!("The canary is off on {}.", named("broker", &untested)))
            .because("A slow or hanging disk goes unnoticed there.")
            .mend("Set highwater.canary.interval.ms above 0, and restart.")
    }));
    found.extend((!sidelined.is_empty()).then(|| {
        Finding::new(
            Note,
            format!("Fitter replicas lead instead of {}, where there are any.", named("broker", &sidelined)),
        )
        .because("A disk there is or was in trouble, or the process kept crashing.")
        .mend("Remove the cause. The broker may lead again at most ten minutes later.")
    }));
    found
}

fn of_directory(facts: &Facts, node: i32, directory: &DirectoryFacts) -> Option<Finding> {
    let DirectoryFacts { path, canary_failure, .. } = directory;
    if !canary_failure.is_empty() {
        let problem = format!("A test record fails in {path} of node {node}: {canary_failure}.");
        let remedy = "Check the disk, its quota, its inodes and its permissions, and the node's open files.";
        return Some(refusal(facts, node, directory, problem).mend(remedy));
    }
    let time = duration(directory.canary_ms.filter(|_| directory.is_slow)?);
    Some(
        Finding::new(
            Warning,
            format!("A test record takes {time} in {path} of node {node}, far longer than elsewhere."),
        )
        .because("Producers with acks=all wait for this disk while its replicas are in sync.")
        .mend("Look for another program that uses the disk, or for a limit of the volume. Otherwise replace it."),
    )
}

/// Returns the finding for a directory that refuses records. It is critical unless other replicas stand in.
pub(crate) fn refusal(facts: &Facts, node: i32, directory: &DirectoryFacts, problem: String) -> Finding {
    let (image, node) = (&facts.image, BrokerId(node));
    let refuses = |node: &&NodeFacts| node.directories.iter().all(|one| !one.holds_logs || one.refuses_records());
    let refusing: BTreeSet<BrokerId> = facts.of_nodes().filter(refuses).map(|node| BrokerId(node.node)).collect();
    // An idle follower stays in sync until the next record shows that it cannot write.
    let lacks_writers = image.partitions_on(node).any(|id| {
        image.topic(id.topic).zip(image.partition(id)).is_some_and(|(topic, partition)| {
            let writers = partition.isr.iter().filter(|broker| !refusing.contains(broker)).count();
            writers < image.effective_min_isr(&topic.name, partition.counted_replicas())
        })
    });
    let has_writer = image.brokers.keys().any(|id| image.is_alive(*id) && !refusing.contains(id));
    let finding = match directory.refusing_leaders == Some(0) && has_writer && !lacks_writers {
        true => {
            Finding::new(Warning, problem).because("Other replicas take the records, so these have one copy fewer.")
        }
        false => Finding::new(Critical, problem).because("It refuses records, so producers of its partitions fail."),
    };
    let led = image.partitions_on(node).filter_map(|id| image.partition(id)).filter(|one| one.leader == Some(node));
    let drained = led
        .flat_map(|partition| partition.isr.iter().copied())
        .find(|id| image.is_draining(*id) && !refusing.contains(id));
    match drained.filter(|_| directory.refusing_leaders > Some(0)) {
        Some(id) => finding
            .because(format!("Producers of its partitions fail. Broker {id} could lead instead, but is drained."))
            .run(format!("highwater broker undrain {id}")),
        None => finding.run("highwater broker disks"),
    }
}

fn of_requests(node: &NodeFacts) -> Vec<Finding> {
    let (id, read_log) = (node.node, "Read the end of that broker's log.");
    let mut found = Vec::new();
    for (clients, _) in
        [("Producers", node.produces_fail), ("Consumers", node.fetches_fail)].iter().filter(|(_, fail)| *fail)
    {
        found.push(
            Finding::new(Critical, format!("{clients} keep getting storage or server errors from broker {id}."))
                .because("They cannot use at least one of its partitions.")
                .mend(read_log),
        );
    }
    found.extend(node.full_listeners.iter().map(|name| {
        Finding::new(Critical, format!("The listener '{name}' of broker {id} has reached max.connections."))
            .because("It refuses every new connection.")
            .mend(format!(
                "Look for a client that leaks connections, or raise the limit with `highwater broker config set {id}`."
            ))
            .run("highwater top")
    }));
    found.extend((node.refuses_connections && node.full_listeners.is_empty()).then(|| {
        Finding::new(Warning, format!("Broker {id} has refused connections in the last minute."))
            .because("Clients at an address that has reached its limit cannot use this broker.")
            .mend("Its log names the address and the limit. Mend a client that leaks connections, or raise the limit.")
    }));
    found.extend((!node.connection_failure.is_empty()).then(|| {
        Finding::new(Warning, format!("Broker {id} does not serve its own test request: {}.", node.connection_failure))
            .because("New connections of followers and clients may fail in the same way.")
            .mend("Check its open files, its certificate and the address of its replica listener.")
    }));
    found.extend((node.unopened_logs > 0).then(|| {
        Finding::new(
            if node.has_unopened_leader { Critical } else { Warning },
            format!("Broker {id} cannot open {}.", counted(node.unopened_logs, "log")),
        )
        .because("These replicas neither serve nor copy records.")
        .mend(read_log)
    }));
    found
}
