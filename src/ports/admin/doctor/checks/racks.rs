//! Checks that the cluster survives the loss of a rack, as far as its racks allow that.

use crate::doctor::facts::Facts;
use highwater_ids::BrokerId;
use highwater_proto::admin::Finding;
use highwater_proto::admin::Severity::{Note, Warning};
use highwater_text::words::{counted, listed, named};
use std::collections::BTreeSet;

pub(crate) fn racks(facts: &Facts) -> Vec<Finding> {
    let image = &facts.image;
    let rack_of = |id: &BrokerId| image.brokers.get(id)?.registration.rack.as_deref();
    let racks: BTreeSet<&str> =
        image.brokers.keys().filter(|id| !image.is_draining(**id)).filter_map(rack_of).collect();
    if racks.len() < 2 {
        return Vec::new();
    }
    let in_rack = |nodes: &[BrokerId], rack: &str| nodes.iter().filter(|id| rack_of(id) == Some(rack)).count();
    let (mut in_one, mut crowded) = (BTreeSet::new(), BTreeSet::new());
    for topic in image.topics.values() {
        for (number, partition) in topic.partitions.iter().enumerate().filter(|(_, one)| one.reassignment.is_none()) {
            let counts = || racks.iter().map(|rack| in_rack(&partition.replicas, rack));
            match (counts().min(), counts().max()) {
                (_, Some(most @ 2..)) if most == partition.replicas.len() => in_one.insert((&topic.name, number)),
                (Some(0), Some(2..)) => crowded.insert((&topic.name, number)),
                _ => continue,
            };
        }
    }
    let mut found = Vec::new();
    for (partitions, problem, consequence) in [
        (in_one, "All replicas lie in one rack", "They are offline while that rack is, and are lost with it."),
        (
            crowded,
            "Replicas share a rack while another rack has none",
            "The loss of that rack may stop their producers.",
        ),
    ] {
        let names = listed(partitions.iter().map(|(topic, number)| format!("{topic}-{number}")));
        found.extend((!partitions.is_empty()).then(|| {
            Finding::new(Warning, format!("{problem} for {}: {names}.", counted(partitions.len() as u64, "partition")))
                .because(consequence)
                .mend("Look at the plan. `highwater balance apply` carries it out, except for pinned topics.")
                .run("highwater balance plan")
        }));
    }
    let voters = Vec::from_iter(facts.members.iter().filter(|member| member.voter).map(|member| member.node.node));
    let decisive = racks.iter().find(|rack| 2 * in_rack(&voters, rack) > voters.len());
    found.extend(decisive.filter(|_| racks.len() >= 3 && voters.len() >= 3).map(|rack| {
        Finding::new(Warning, format!("The majority of the voters is in the rack '{rack}'."))
            .because("Without that rack no leader can be elected.")
            .mend("Move votes to other racks with `highwater quorum add` and `highwater quorum remove`.")
            .run("highwater quorum describe")
    }));
    let without = Vec::from_iter(image.brokers.keys().filter(|id| rack_of(id).is_none()));
    found.extend((!without.is_empty()).then(|| {
        Finding::new(Note, format!("No rack is set on {}.", named("broker", &without)))
            .because("Replicas there may share a rack with others unnoticed.")
            .mend("Set `rack` in the node's configuration, and restart it.")
    }));
    found
}
