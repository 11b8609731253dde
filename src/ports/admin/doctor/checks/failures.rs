//! Checks for recent failures that the present state no longer shows.

use crate::doctor::facts::Facts;
use highwater_metadata::event::Event;
use highwater_proto::admin::Finding;
use highwater_proto::admin::Severity::Warning;
use highwater_replica::canary::judge::{CRASH_WINDOW_MS, CRASHES_MIN, count_recent};
use highwater_text::words::{duration, listed};
use std::collections::BTreeSet;

/// A node counts its own crashes. The fences also show one that is down just now, or that hangs again and again.
pub(crate) fn crashes(facts: &Facts) -> Vec<Finding> {
    let findings = facts.nodes.keys().filter_map(|id| {
        let crashes = facts.of_nodes().find(|node| node.node == id.0).map_or(0, |node| node.recent_crashes as usize);
        let fences = recent(facts).filter(|event| matches!(event, Event::BrokerFenced { broker, .. } if broker == id)).count();
        let happened = match (crashes, fences) {
            (CRASHES_MIN.., _) => format!("has crashed {crashes} times"),
            (_, CRASHES_MIN..) => format!("has crashed, hung or been cut off {fences} times"),
            _ => return None,
        };
        Some(
            Finding::new(Warning, format!("Node {id} {happened} in the last {}.", window()))
                .because("Each time, its clients are interrupted and its partitions lack a replica.")
                .mend("Read its log from before the last start. Check for kills by the kernel for want of memory, and by a liveness probe."),
        )
    });
    findings.collect()
}

pub(crate) fn unclean_elections(facts: &Facts) -> Vec<Finding> {
    let partitions = BTreeSet::from_iter(recent(facts).filter_map(|event| match event {
        Event::LeaderElected { topic, partition, .. } => Some(format!("{topic}-{}", partition.partition)),
        _ => None,
    }));
    Vec::from_iter((!partitions.is_empty()).then(|| {
        Finding::new(Warning, format!("Unclean elections in the last {}: {}.", window(), listed(&partitions)))
            .because("Acknowledged records may be lost, and their offsets given to other records.")
            .mend("Tell the owners of these topics.")
    }))
}

fn recent(facts: &Facts) -> impl Iterator<Item = &Event> {
    facts.failures.iter().filter(|kept| count_recent(kept.at_ms.as_slice(), facts.now_ms) > 0).map(|kept| &kept.event)
}

fn window() -> String {
    duration(CRASH_WINDOW_MS.unsigned_abs())
}
