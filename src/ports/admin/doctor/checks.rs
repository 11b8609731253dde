//! The checks: pure functions from the facts of a cluster to findings.

use super::facts::{Facts, NodeState};
use highwater_proto::admin::{DirectoryFacts, FindProblemsResponse, Finding, LogFolderState, Severity};
use highwater_proto::finding;

mod addresses;
mod balance;
mod canary;
mod clients;
mod failures;
mod hold;
mod jobs;
mod logins;
mod machines;
mod members;
mod memory;
mod mirrors;
mod racks;
mod refusals;
mod replicas;
#[cfg(test)]
mod tests;
mod tier;

type Check = fn(&Facts) -> Vec<Finding>;

/// The facts without which a check may miss a problem.
#[derive(Clone, Copy)]
enum Needs {
    Nothing,
    CurrentImage,
    AllNodes,
    Both,
}

/// In the order in which findings of equal severity are shown: causes before their effects.
const CHECKS: [(&str, Needs, Check); 25] = [
    ("quorum", Needs::Nothing, members::quorum),
    ("nodes", Needs::CurrentImage, members::nodes),
    ("addresses", Needs::Both, addresses::advertised),
    ("clocks", Needs::AllNodes, machines::clocks),
    ("disks", Needs::AllNodes, machines::disks),
    ("hold", Needs::CurrentImage, hold::hold),
    ("canary", Needs::AllNodes, canary::canary),
    ("memory", Needs::AllNodes, memory::memory),
    ("crashes", Needs::Both, failures::crashes),
    ("file-systems", Needs::AllNodes, machines::file_systems),
    ("open-files", Needs::AllNodes, machines::open_files),
    ("replicas", Needs::Both, replicas::replicas),
    ("elections", Needs::CurrentImage, failures::unclean_elections),
    ("tiered-storage", Needs::AllNodes, tier::bucket),
    ("racks", Needs::CurrentImage, racks::racks),
    ("balance", Needs::Both, balance::balance),
    ("groups", Needs::Both, clients::groups),
    ("queues", Needs::Both, jobs::queues),
    ("schedules", Needs::Both, jobs::schedules),
    ("transactions", Needs::AllNodes, clients::transactions),
    ("clients", Needs::AllNodes, refusals::refused_clients),
    ("links", Needs::Both, mirrors::links),
    ("versions", Needs::CurrentImage, members::versions),
    ("certificates", Needs::AllNodes, machines::certificates),
    ("logins", Needs::Both, logins::logins),
];

/// The most findings of one check. A last one counts the others.
const FINDINGS_MAX: usize = 10;

pub(crate) fn examine(facts: &Facts) -> FindProblemsResponse {
    let silent = facts.nodes.iter().filter(|(_, state)| matches!(state, NodeState::Silent { .. } | NodeState::Blocked));
    let refuses = |one: &DirectoryFacts| one.refuses_records() || one.may_hang();
    let refusing = || {
        let is_online = |one: &&DirectoryFacts| one.state() != LogFolderState::Offline;
        facts.of_nodes().filter(move |node| node.directories.iter().filter(is_online).any(refuses))
    };
    let wholly_refusing = refusing().filter(|node| node.directories.iter().filter(|one| one.holds_logs).all(refuses));
    let blocked = facts.nodes.iter().filter(|(_, state)| matches!(state, NodeState::Blocked)).map(|(id, _)| id.0);
    let mut response = FindProblemsResponse {
        checks: CHECKS.iter().map(|(name, ..)| name.to_string()).collect(),
        cluster_id: facts.image.cluster_id.to_string(),
        refusing_brokers: refusing().map(|node| node.node).chain(blocked.clone()).collect(),
        wholly_refusing_brokers: wholly_refusing.map(|node| node.node).chain(blocked).collect(),
        sound_brokers: facts.image.brokers.keys().filter(|id| facts.is_sound(**id)).map(|id| id.0).collect(),
        memory: facts.of_nodes().filter_map(|node| node.memory.clone()).collect(),
        slow_brokers: facts.slow_brokers().into_keys().map(|broker| broker.0).collect(),
        has_silent_leader: silent.clone().any(|(id, _)| facts.leads(*id)),
        silent_nodes: silent.map(|(id, _)| id.0).collect(),
        ..FindProblemsResponse::default()
    };
    match &facts.unsettled {
        Some(state) => {
            let finding =
                Finding::new(Severity::Warning, format!("Node {} cannot judge, because it is {state}.", facts.me));
            let finding =
                finding.because("Nothing was checked.").mend("Ask another node, or ask again in some seconds.");
            (response.findings, response.incomplete_checks) =
                (vec![finding.of_check("nodes")], response.checks.clone());
        }
        None => {
            (response.findings, response.incomplete_checks) = (findings(facts), incomplete_checks(facts));
            response.listeners = addresses::of_running_brokers(facts);
        }
    }
    response.conclude();
    response
}

fn incomplete_checks(facts: &Facts) -> Vec<String> {
    let is_old =
        facts.stale_ms.is_some() || facts.report.as_ref().is_none_or(|report| facts.image.index < report.committed);
    let lacks_nodes = facts.nodes.values().any(|state| matches!(state, NodeState::Silent { .. } | NodeState::Blocked));
    let incomplete = CHECKS.iter().filter(|(_, needs, _)| match needs {
        Needs::Nothing => false,
        Needs::CurrentImage => is_old,
        Needs::AllNodes => lacks_nodes,
        Needs::Both => is_old || lacks_nodes,
    });
    incomplete.map(|(name, ..)| name.to_string()).collect()
}

fn findings(facts: &Facts) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (name, _, check) in CHECKS {
        let mut found = check(facts);
        finding::sort(&mut found);
        if found.len() > FINDINGS_MAX + 1 {
            let others = found.split_off(FINDINGS_MAX);
            let rest = Finding::new(others[0].severity(), format!("This check has {} more findings.", others.len()));
            found
                .push(rest.because("They are no worse than those that are shown.").mend("Mend those, and look again."));
        }
        findings.extend(found.into_iter().map(|finding| finding.of_check(name)));
    }
    findings
}
