//! Checks that partitions have leaders, and that their replicas are in sync and whole.

use crate::doctor::facts::Facts;
use highwater_ids::BrokerId;
use highwater_metadata::image::topics::Partition;
use highwater_proto::admin::Severity::{Critical, Note, Warning};
use highwater_proto::admin::{Finding, SlowFollower};
use highwater_text::quoting::operand;
use highwater_text::words::{counted, listed, named};
use std::collections::BTreeSet;
use std::fmt;

/// Partitions with the same problem, and the brokers that they lack.
#[derive(Default)]
struct Affected<'a> {
    partitions: BTreeSet<(&'a str, usize)>,
    brokers: BTreeSet<BrokerId>,
}

pub(crate) fn replicas(facts: &Facts) -> Vec<Finding> {
    let image = &facts.image;
    let [mut offline, mut lost, mut below_min, mut behind, mut single]: [Affected<'_>; 5] = Default::default();
    let slow = facts.slow_brokers();
    for topic in image.topics.values() {
        for (number, partition) in topic.partitions.iter().enumerate() {
            let name = (topic.name.as_str(), number);
            let out_of_sync = || out_of_sync(partition);
            if partition.leader.is_none() {
                // These have all acknowledged records, so any of them may lead when it is back.
                let candidates = || partition.isr.iter().chain(&partition.elr).copied();
                if candidates().next().is_some() {
                    offline.add(name, candidates())
                } else {
                    lost.add(name, out_of_sync())
                }
            } else if partition.is_under_replicated() {
                let is_enough =
                    partition.isr.len() >= image.effective_min_isr(&topic.name, partition.counted_replicas());
                if !is_enough {
                    below_min.add(name, out_of_sync())
                } else if !out_of_sync().all(|broker| slow.contains_key(&broker)) {
                    behind.add(name, out_of_sync())
                }
            } else if partition.replicas.len() == 1 && image.brokers.len() >= 3 {
                single.add(name, std::iter::empty());
            }
        }
    }
    let catch_up = |affected: &Affected<'_>| {
        format!("Start {}, or check disks and network there. Replicas catch up by themselves.", affected.brokers())
    };
    let findings = [
        lost.finding(|lost| {
            Finding::new(Critical, format!("No leader, and no replica with all acknowledged records: {lost}."))
                .because("These partitions can be neither read nor written, and no leader is elected by itself.")
                .mend("Start all their replicas. Then accept the loss with `highwater topic elect TOPIC --unclean`.")
        }),
        offline.finding(|offline| {
            let brokers = offline.brokers();
            Finding::new(Critical, format!("No leader: {offline}."))
                .because("These partitions can be neither read nor written.")
                .mend(format!(
                    "Start {brokers}. `highwater topic elect TOPIC --unclean` does without, but may lose records."
                ))
        }),
        below_min.finding(|below| {
            Finding::new(Critical, format!("Fewer replicas in sync than min.insync.replicas: {below}."))
                .because("Producers with acks=all are refused.")
                .mend(catch_up(below))
        }),
        behind.finding(|behind| {
            Finding::new(Warning, format!("Replicas on {} are out of sync: {behind}.", behind.brokers()))
                .because("Their records have fewer copies, so the next failure may stop producers.")
                .mend(catch_up(behind))
        }),
        single.finding(|single| {
            Finding::new(Note, format!("Only one replica: {single}."))
                .because(
                    "These partitions are offline during each restart of their broker, and are lost with its disk.",
                )
                .mend("Add replicas with `highwater topic reassign TOPIC --replication-factor 3`.")
        }),
    ];
    let damaged = facts.of_nodes().filter(|node| node.damaged_replicas > 0).map(|node| {
        Finding::new(
            Warning,
            format!("Node {} has damaged records in {}.", node.node, counted(node.damaged_replicas, "replica")),
        )
        .because("It repairs them from other replicas. Without another replica in sync, the records are lost.")
        .mend("Test that disk. If the finding stays for minutes, the node's log says what is missing.")
        .run("highwater broker disks")
    });
    let slow = slow.values().map(|slow| of_slow_broker(facts, slow));
    slow.chain(findings.into_iter().flatten()).chain(damaged).collect()
}

fn of_slow_broker(facts: &Facts, slow: &SlowFollower) -> Finding {
    let SlowFollower { broker, cause, remedy } = slow;
    let hosted = || facts.image.partitions_on(BrokerId(*broker)).filter_map(|id| facts.image.partition(id));
    let out = hosted().filter(|partition| !partition.isr.contains(&BrokerId(*broker))).count();
    let effect = match (counted(out as u64, "partition"), hosted().count() - out) {
        (out, 0) => format!("It is kept out of the in-sync replicas of {out}, which have one copy fewer."),
        (out, needed) => format!(
            "It is kept out of the in-sync replicas of {out}. Producers with acks=all wait for it in {needed} more."
        ),
    };
    Finding::new(Warning, format!("Broker {broker} is slow: it {cause}.")).because(effect).mend(format!(
        "{remedy} It returns by itself once it is well. Until then, drain any other broker before you stop it."
    ))
}

fn out_of_sync(partition: &Partition) -> impl Iterator<Item = BrokerId> {
    partition
        .replicas
        .iter()
        .copied()
        .filter(|broker| !partition.isr.contains(broker) && !partition.adding().contains(broker))
}

impl<'a> Affected<'a> {
    fn add(&mut self, partition: (&'a str, usize), brokers: impl Iterator<Item = BrokerId>) {
        self.partitions.insert(partition);
        self.brokers.extend(brokers);
    }

    /// Returns the partitions, those of users' topics first.
    fn users_first(&self) -> impl Iterator<Item = &(&'a str, usize)> {
        let of = |is_internal| self.partitions.iter().filter(move |(topic, _)| topic.starts_with("__") == is_internal);
        of(false).chain(of(true))
    }

    fn brokers(&self) -> String {
        named("broker", &Vec::from_iter(&self.brokers))
    }

    /// Returns the finding if any partition is affected. Its command describes the first topic.
    fn finding(&self, word: impl FnOnce(&Self) -> Finding) -> Option<Finding> {
        let (topic, _) = self.users_first().next()?;
        Some(word(self).run(format!("highwater topic describe {}", operand(topic))))
    }
}

impl fmt::Display for Affected<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&listed(self.users_first().map(|(topic, number)| format!("{topic}-{number}"))))
    }
}
