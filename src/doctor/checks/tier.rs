//! Checks that every node can use the bucket of tiered storage.

use crate::facts::Facts;
use highwater_proto::admin::Finding;
use highwater_proto::admin::Severity::Warning;
use highwater_text::words::named;

pub(crate) fn bucket(facts: &Facts) -> Vec<Finding> {
    let mut findings = Vec::new();
    let blocked: Vec<_> = facts.of_nodes().filter(|node| !node.tier_problem.is_empty()).collect();
    let controller = facts.report.as_ref().map(|report| report.leader.node.0);
    if let Some(first) = blocked.iter().find(|node| Some(node.node) == controller).or(blocked.first()) {
        let nodes = named("node", &Vec::from_iter(blocked.iter().map(|node| node.node)));
        findings.push(
            Finding::new(Warning, format!("Tiered storage fails on {nodes}: {}.", first.tier_problem))
                .because("Records stay on the disks, which fill, and a restore would lack them.")
                .mend("Remove the cause. Uploads then continue by themselves.")
                .run("highwater tier status"),
        );
    }
    let finders: Vec<i32> = facts.of_nodes().filter(|node| node.has_tier_damage).map(|node| node.node).collect();
    if !finders.is_empty() {
        findings.push(
            Finding::new(
                Warning,
                format!(
                    "In the last hour, {} found missing or damaged objects in the bucket.",
                    named("node", &finders)
                ),
            )
            .because("Consumers cannot read the records in those objects.")
            .mend("List the objects, and write them again with `highwater tier repair --deep`.")
            .run("highwater tier verify --deep"),
        );
    }
    findings
}
