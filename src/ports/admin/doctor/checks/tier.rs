//! Checks that every node can use the bucket of tiered storage, and that replicas are whole without it.

use crate::doctor::facts::Facts;
use highwater_proto::admin::Finding;
use highwater_proto::admin::Severity::{Critical, Warning};
use highwater_text::words::{first_listed, named};

const NAMED_MAX: usize = 5;

pub(crate) fn bucket(facts: &Facts) -> Vec<Finding> {
    let mut findings = Vec::new();
    let failing = facts.of_nodes().filter(|node| !node.tier_problem.is_empty());
    let (outages, blocked): (Vec<_>, Vec<_>) = failing.partition(|node| node.has_tier_outage);
    for node in outages {
        findings.push(
            Finding::new(Critical, format!("On node {}, {}.", node.node, node.tier_problem))
                .because("Clients can neither write nor read these partitions.")
                .mend("Bring the bucket back, or repair it. The elected replicas then lead by themselves.")
                .run("highwater tier status"),
        );
    }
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
    findings.extend(ending(facts).into_iter().chain(without_head(facts)));
    findings
}

fn ending(facts: &Facts) -> Option<Finding> {
    let image = &facts.image;
    let ending = image.tiers.partitions.keys().filter(|id| image.tier_ending(**id).is_some());
    let names: Vec<_> =
        ending.filter_map(|id| Some(format!("{}-{}", image.topic(id.topic)?.name, id.partition))).collect();
    (!names.is_empty()).then(|| {
        let names = first_listed(names, NAMED_MAX);
        Finding::new(Warning, format!("Tiering is off, but replicas of {names} may lack the oldest records."))
            .because("Until all replicas have them, those records stay in the bucket, and nothing is compacted.")
            .mend("The replicas copy them by themselves. Leave room on the disks. Start brokers that are down, or move their replicas away with `highwater topic reassign`.")
            .run("highwater tier status")
    })
}

fn without_head(facts: &Facts) -> Option<Finding> {
    let names: Vec<_> = facts.of_nodes().flat_map(|node| node.replicas_without_head.clone()).collect();
    (!names.is_empty()).then(|| {
        Finding::new(Warning, format!("These replicas lack the oldest records: {}.", first_listed(names, NAMED_MAX)))
            .because("Their topic is no longer tiered, so those records are lost if such a replica leads.")
            .mend("Keep the leaders running. Replicas of release 0.6 or later copy the records by themselves.")
    })
}
