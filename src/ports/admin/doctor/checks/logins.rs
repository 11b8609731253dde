//! Checks that denials for groups count, and that all nodes take the same logins.

use crate::doctor::facts::Facts;
use highwater_admin_api::access::group_acls;
use highwater_config::sign_on::{ADMIN_LOGINS, GROUPS_CLAIM};
use highwater_metadata::command::ConfigResource;
use highwater_metadata::levels::{FINALIZE_COMMAND, Feature};
use highwater_proto::admin::Severity::{Note, Warning};
use highwater_proto::admin::{ClaimCounts, Finding, LoginFacts};
use highwater_text::words::{counted, joined, named};
use std::collections::BTreeMap;

pub(crate) fn logins(facts: &Facts) -> Vec<Finding> {
    let nodes = Vec::from_iter(facts.of_nodes().filter_map(|node| Some((node.node, node.logins.as_ref()?))));
    let first = [
        idle_denials(facts, &nodes),
        unseen_claim(facts, "access token", nodes.iter().filter_map(|(_, it)| it.token_logins)),
        unseen_claim(facts, "sign-on to the console", nodes.iter().filter_map(|(_, it)| it.sign_ons)),
        waiting_settings(facts, &nodes),
    ];
    first.into_iter().flatten().chain(unusable(&nodes)).chain(differences(&nodes)).collect()
}

fn idle_denials(facts: &Facts, nodes: &[(i32, &LoginFacts)]) -> Option<Finding> {
    let image = &facts.image;
    // Only a node that has a use for the claim compares it.
    let lacks_claim = |it: &LoginFacts| it.file_groups_claim.is_empty() && it.checks.contains_key(GROUPS_CLAIM.name());
    let lacking = Vec::from_iter(nodes.iter().filter(|(_, it)| lacks_claim(it)).map(|(id, _)| id));
    let set = format!("highwater broker config set default {GROUPS_CLAIM}=/groups");
    let (cause, command) = match image.configs.own(&ConfigResource::BrokerDefault)(GROUPS_CLAIM.name()) {
        _ if !image.allows(Feature::SignOn) => ("the upgrade is not finalized".into(), FINALIZE_COMMAND.into()),
        Some("") => (format!("{GROUPS_CLAIM} is empty"), set),
        None if !lacking.is_empty() => (format!("{GROUPS_CLAIM} is not set on {}", named("node", &lacking)), set),
        _ => return None,
    };
    let denials = Some(group_acls::denials(&image.access)).filter(|denials| !denials.is_empty())?;
    let count = counted(denials.len() as u64, "denial");
    let finding = Finding::new(
        Warning,
        format!("No login has groups, which disables {count}: {}.", group_acls::quoted(&denials)),
    )
    .because(format!("Members of these groups keep all that other ACLs allow them, because {cause}."))
    .mend(format!(
        "Set {GROUPS_CLAIM} to the claim that lists the groups, once the upgrade is finalized. Or remove these \
                 ACLs."
    ));
    Some(finding.run(command))
}

/// Only a note, because the tokens of services often lack the claim, and no person may have logged in yet.
fn unseen_claim(facts: &Facts, noun: &str, counts: impl Iterator<Item = ClaimCounts> + Clone) -> Option<Finding> {
    let without = counts.clone().fold(0, |sum: u64, it| sum.saturating_add(it.without_claim));
    let is_unseen = without > 0 && counts.into_iter().all(|it| it.with_claim == 0);
    (is_unseen && !group_acls::denials(&facts.image.access).is_empty()).then(|| {
        Finding::new(Note, format!("No {noun} has had the claim that {GROUPS_CLAIM} names; {without} lacked it."))
            .because("If the name is wrong, or a client at the issuer does not send it, no denial of a group counts.")
            .mend("As a member of a group, check that the console and `highwater whoami` both show the group.")
    })
}

fn waiting_settings(facts: &Facts, nodes: &[(i32, &LoginFacts)]) -> Option<Finding> {
    let waiting = nodes.iter().filter(|(_, it)| it.has_logins_in_file || !it.file_groups_claim.is_empty());
    let waiting = Vec::from_iter(waiting.map(|(id, _)| id));
    (!waiting.is_empty() && !facts.image.allows(Feature::SignOn)).then(|| {
        let nodes = named("node", &waiting);
        Finding::new(Note, format!("{ADMIN_LOGINS} or {GROUPS_CLAIM} is set on {nodes}, and has no effect yet."))
            .because("Both take effect when the upgrade is finalized. All stored ACLs for groups then count.")
            .mend("Read the ACLs for groups, and then finalize the upgrade.")
            .run("highwater acl list")
    })
}

fn unusable(nodes: &[(i32, &LoginFacts)]) -> Vec<Finding> {
    let mut by_problem = BTreeMap::<&str, Vec<i32>>::new();
    for (id, facts) in nodes {
        facts.problems.iter().for_each(|problem| by_problem.entry(problem).or_default().push(*id));
    }
    let finding = |(problem, ids): (&str, Vec<i32>)| {
        Finding::new(Warning, format!("Logins are on, but cannot all work on {}: {problem}.", named("node", &ids)))
            .because("People cannot sign in there in every way that the configs ask for.")
            .mend("Correct the setting. A change of a node's file needs a restart.")
    };
    by_problem.into_iter().map(finding).collect()
}

fn differences(nodes: &[(i32, &LoginFacts)]) -> Vec<Finding> {
    let mut by_name = BTreeMap::<&str, BTreeMap<u32, Vec<i32>>>::new();
    for (id, facts) in nodes {
        for (name, check) in &facts.checks {
            by_name.entry(name).or_default().entry(*check).or_default().push(*id);
        }
    }
    let finding = |(name, by_check): (&str, BTreeMap<u32, Vec<i32>>)| {
        let mut sides = Vec::from_iter(by_check.into_values());
        sides.sort();
        let sides = joined(sides.iter().take(5).map(|ids| named("node", ids)), " against ");
        Finding::new(Warning, format!("The nodes' files differ in {name}: {sides}."))
            .because("The same login or session may count on one node, and be refused or get other ACLs on the next.")
            .mend("Put the same value into all files, and restart the nodes.")
    };
    by_name.into_iter().filter(|(_, by_check)| by_check.len() > 1).map(finding).collect()
}
