//! Checks the quorum, the nodes and their versions.

use crate::doctor::facts::{Facts, NodeState};
use highwater_ids::BrokerId;
use highwater_metadata::levels::{FINALIZE_COMMAND, Level};
use highwater_metadata::raft::types::RaftNodeId;
use highwater_metadata::voters::rules::{REACHABLE_WITHIN, even_number_warning};
use highwater_proto::admin::Finding;
use highwater_proto::admin::Severity::{Critical, Note, Warning};
use highwater_text::quoting::option;
use highwater_text::words::{duration, joined, listed, named};
use std::collections::BTreeMap;
use std::time::Duration;

/// A voter whose admin port is silent counts as up only if the controller has heard of it within this time.
const JUST_HEARD: Duration = Duration::from_millis(500);
/// A broker that is merely down or cut off is fenced before this time.
const DEAF_AFTER_MS: i64 = 10_000;

pub(crate) fn quorum(facts: &Facts) -> Vec<Finding> {
    let voters: Vec<RaftNodeId> =
        facts.members.iter().filter(|member| member.voter).map(|member| member.node).collect();
    let down: Vec<BrokerId> = voters.iter().filter(|voter| is_down(facts, **voter)).map(|voter| voter.node).collect();
    let (count, majority) = (voters.len(), voters.len() / 2 + 1);
    let up = count - down.len();
    let mut found = Vec::new();
    if facts.is_recovering {
        return vec![
            Finding::new(Critical, format!("Node {} takes part in a recovery from a lost majority.", facts.me))
                .because("It serves no clients until all survivors have reported their logs.")
                .mend("If this lasts, look at what the recovery waits for.")
                .run("highwater cluster recover --last"),
        ];
    } else if facts.stale_ms.is_some() || up < majority {
        found.push(no_quorum(facts, &down, up, count));
    } else if let Some(first) = down.first() {
        let problem = format!("The quorum lacks {}: {up} of {count} voters are up.", named("voter", &down));
        let consequence = match up - majority {
            0 => "If one more voter fails, no leader can be elected and no metadata can change.".to_string(),
            spare => format!("The cluster survives the loss of only {spare} more."),
        };
        let remedy = "Start the missing voters. If one is gone for good, give its vote to another node with `highwater \
                      quorum add` and `highwater quorum remove`.";
        let command = dev_start(facts, *first).unwrap_or_else(|| "highwater quorum describe".into());
        found.push(Finding::new(Warning, problem).because(consequence).mend(remedy).run(command));
    } else if facts.report.is_none() {
        found.push(
            Finding::new(Warning, "The controller did not respond in time.")
                .because("An election is under way, or the controller is overloaded. Failovers wait for it.")
                .mend("Look again in some seconds. If it lasts, read the logs of the voters.")
                .run("highwater quorum describe"),
        );
    }
    let spare =
        facts.image.brokers.keys().find(|id| facts.responds(**id) && voters.iter().all(|voter| voter.node != **id));
    let add = spare.map_or_else(|| "highwater quorum describe".into(), |node| format!("highwater quorum add {node}"));
    if let awaited @ [first, ..] = &facts.image.recoveries.awaited_voters[..] {
        let absent = awaited.iter().find(|node| !facts.responds(BrokerId(**node))).unwrap_or(first);
        found.push(
            Finding::new(Warning, format!("The quorum waits for {}.", named("voter", awaited)))
                .because("Until then it survives fewer failures. They get their votes in pairs, to keep the number odd.")
                .mend(format!(
                    "Start the missing ones with empty data directories. If one will never come, give another node a vote \
                     with `highwater quorum add`, and then run `highwater quorum remove {absent}` with its id."
                ))
                .run("highwater quorum describe"),
        );
    } else if even_number_warning(count).is_some() {
        found.push(
            Finding::new(Note, format!("The quorum has an even number of voters: {count}."))
                .because(format!("It survives no more failures than one of {} would.", count - 1))
                .mend("Add or remove one voter.")
                .run(add),
        );
    } else if count == 1 && facts.image.brokers.len() >= 3 {
        found.push(
            Finding::new(facts.warning_unless_local(), "The quorum has only one voter.")
                .because("If that node fails, no leader can be elected. If its disk is lost, so is the metadata.")
                .mend("Add two more voters, one after the other.")
                .run(add),
        );
    }
    found
}

fn no_quorum(facts: &Facts, down: &[BrokerId], up: usize, count: usize) -> Finding {
    let mut consequence =
        "Without a quorum, no leader can be elected, no group can rebalance and no metadata can change.".to_string();
    if let Some(stale_ms) = facts.stale_ms {
        consequence += &format!(" The other findings rest on metadata that is at least {} old.", duration(stale_ms));
    }
    let (problem, remedy) = match up > count / 2 {
        true => (
            format!("Node {} has no quorum, although {up} of {count} voters respond on their admin ports.", facts.me),
            "Check that the voters reach each other's cluster ports, and read their logs. The others may have a quorum \
             without this node: ask one with --admin."
                .to_string(),
        ),
        false => (
            format!("The cluster has no quorum: {up} of {count} voters are up, without {}.", named("node", down)),
            format!(
                "Start the missing voters with their data directories. If they run, this node is cut off: ask another \
                 one with --admin. Only if their directories are lost for good, `highwater cluster recover --lost {}` \
                 shows a plan to go on without them. Never use it for nodes that are merely down or cut off, because \
                 they cannot return with their data afterwards.",
                joined(down, ",")
            ),
        ),
    };
    let command = down.first().and_then(|node| dev_start(facts, *node));
    Finding::new(Critical, problem)
        .because(consequence)
        .mend(remedy)
        .run(command.unwrap_or("highwater cluster status".into()))
}

fn is_down(facts: &Facts, voter: RaftNodeId) -> bool {
    let responds = facts.responds(voter.node);
    let Some(report) = &facts.report else { return !responds };
    let heard_ms = report.members.iter().find(|member| member.node == voter).and_then(|member| member.last_fetch_ms);
    let within = if responds { REACHABLE_WITHIN } else { JUST_HEARD };
    let is_heard = heard_ms.is_some_and(|at| i128::from(report.now_ms - at) <= within.as_millis() as i128);
    voter != report.leader && !is_heard
}

pub(crate) fn nodes(facts: &Facts) -> Vec<Finding> {
    let mut found = Vec::new();
    for (id, state) in &facts.nodes {
        let broker = facts.image.brokers.get(id);
        let command = || dev_start(facts, *id).unwrap_or_else(|| "highwater cluster status".into());
        match (broker, state) {
            (Some(_), _) if was_called_lost(facts, *id) => found.push(
                Finding::new(Warning, format!("Broker {id} was called lost in a recovery, and has not joined again."))
                    .because("Its replicas are missing. It cannot return with its old data directory.")
                    .mend(format!(
                        "Stop it if it runs, move its data directory aside, and start it with this release. If it is gone \
                         for good, run `highwater broker remove {id}`."
                    ))
                    .run("highwater cluster recover --last"),
            ),
            (Some(broker), _) if broker.fenced || matches!(state, NodeState::Fenced) => found.push(
                Finding::new(
                    Warning,
                    format!("Broker {id} is fenced: it is down, starting, or cut off from the controller."),
                )
                .because("It serves no clients, and its replicas fall behind.")
                .mend(format!(
                    "Start it, or read the end of its log. If it is gone for good, run `highwater broker remove {id}`."
                ))
                .run(command()),
            ),
            (_, NodeState::Blocked) => found.push(
                Finding::new(if facts.leads(*id) { Critical } else { Warning }, format!("Broker {id} runs, but serves no requests."))
                    .because("Its threads are blocked. Clients of the partitions that it still leads fail.")
                    .mend("Look for a disk that hangs there, in the kernel's log."),
            ),
            (_, NodeState::Silent { reason }) => found.push(
                Finding::new(Warning, format!("Node {id} could not be examined: {reason}."))
                    .because(
                        "Its clock, disks, groups and certificates are not checked. Calls that it must serve fail.",
                    )
                    .mend("Check that it runs, that none of its disks hangs, and that other nodes reach its admin_listener.advertised.")
                    .run(command()),
            ),
            (Some(_), _) if is_deaf(facts, *id) => found.push(
                Finding::new(Critical, format!("Broker {id} serves clients, but takes no metadata from the controller."))
                    .because("It does not learn of new topics and leaders, so their clients fail there.")
                    .mend("Check whether the disk of its data_dir hangs, and its cluster port. Stop it until that is mended.")
                    .run("highwater quorum describe"),
            ),
            (Some(broker), _) if broker.draining => found.push(
                Finding::new(Note, format!("Broker {id} is drained."))
                    .because("It gets no new replicas, and the other brokers lead its partitions.")
                    .mend("End that when the work on it is done.")
                    .run(format!("highwater broker undrain {id}")),
            ),
            _ => {}
        }
    }
    found.extend(facts.examined().filter_map(|node| {
        let problem = format!("Node {} cannot use the admin port of node {}: {}.", facts.me, node.facts.node, node.admin_failure.as_ref()?);
        Some(
            Finding::new(if node.facts.is_admin_port_local { Note } else { Warning }, problem)
                .because("Commands and the console lack that node's records, groups and figures. Kafka clients are not affected.")
                .mend("Check its admin_listener.bind and admin_listener.advertised. Protect the port before you open it."),
        )
    }));
    found
}

fn was_called_lost(facts: &Facts, broker: BrokerId) -> bool {
    let is_lost = facts.image.last_recovery().is_some_and(|last| last.lost.iter().any(|node| node.id == broker.0));
    is_lost && facts.image.is_registered_before_recovery(broker)
}

/// Tells whether the node has not responded to Raft for a long time.
fn is_deaf(facts: &Facts, node: BrokerId) -> bool {
    facts.report.as_ref().is_some_and(|report| {
        let heard_ms = report
            .members
            .iter()
            .filter(|member| member.node.node == node)
            .filter_map(|member| member.last_fetch_ms)
            .max();
        report.leader.node != node && heard_ms.is_some_and(|at_ms| report.now_ms - at_ms > DEAF_AFTER_MS)
    })
}

/// Returns the command that starts a node, if the data directories are laid out as `highwater dev` does it.
fn dev_start(facts: &Facts, node: BrokerId) -> Option<String> {
    let running = facts.of_nodes().next().filter(|_| facts.is_local())?;
    let root = running.directories.first()?.path.strip_suffix(&format!("/node-{}/data", running.node))?;
    Some(format!("highwater dev start {node} {}", option("--dir", root)))
}

pub(crate) fn versions(facts: &Facts) -> Vec<Finding> {
    let mut by_version: BTreeMap<&str, Vec<BrokerId>> = BTreeMap::new();
    for (id, state) in &facts.nodes {
        let version = match (state, facts.image.brokers.get(id)) {
            (NodeState::Examined(examined), _) => examined.facts.version.as_str(),
            _ if was_called_lost(facts, *id) => continue,
            (_, Some(broker)) => broker.registration.version.as_str(),
            (_, None) => continue,
        };
        by_version.entry(version).or_default().push(*id);
    }
    let level = facts.image.level();
    if by_version.len() < 2 {
        let is_open = level < Level::newest() && by_version.keys().all(|version| Level::of_release(version) > level);
        let reminder =
            Finding::new(Note, format!("The upgrade is not finalized: the cluster is at feature level {level}."))
                .because(format!(
                    "Every node can still return to release {}, but new features are refused.",
                    level.first_release()
                ))
                .mend("Finalize the upgrade when you need no rollback any more, unless a timer is set to do that.")
                .run(FINALIZE_COMMAND);
        return Vec::from_iter(is_open.then_some(reminder));
    }
    let versions = listed(by_version.iter().map(|(version, nodes)| format!("{version} on {}", named("node", nodes))));
    vec![
        Finding::new(Warning, format!("The nodes run different versions: {versions}."))
            .because("New features wait until the upgrade is finalized.")
            .mend("Finish the upgrade, one node at a time.")
            .run("highwater cluster upgrade status"),
    ]
}
