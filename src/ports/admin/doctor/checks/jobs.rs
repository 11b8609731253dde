//! Checks for records of share groups that wait for a retry or for their key, and for schedules that do not deliver.

use crate::context::views::queues::partition_mismatch;
use crate::doctor::facts::Facts;
use highwater_config::schedule::PAUSED;
use highwater_proto::admin::Severity::{Critical, Note, Warning};
use highwater_proto::admin::{BlockingRecord, Finding, LedQueue, QueueCounts, Schedule};
use highwater_text::quoting::operand;
use highwater_text::words::{counted, duration};
use std::collections::BTreeMap;

/// A schedule catches up by itself after a failover or a burst, so only a longer delay is reported.
const LATE_WARNING_MS: u64 = 30_000;
/// Locks of the usual length end by themselves before anybody could act.
const ORPHANED_WARNING_MS: u64 = 60_000;

/// Names the worst partition of each share group.
pub(crate) fn queues(facts: &Facts) -> Vec<Finding> {
    let mut by_group: BTreeMap<&str, Vec<(&LedQueue, &QueueCounts)>> = BTreeMap::new();
    for led in facts.of_nodes().flat_map(|node| &node.held_queues) {
        by_group.entry(&led.group).or_default().extend(led.counts.as_ref().map(|counts| (led, counts)));
    }
    let finding = |(group, held): (&str, Vec<(&LedQueue, &QueueCounts)>)| {
        let is_failing = |counts: &QueueCounts| counts.blocker.as_ref().is_some_and(has_failed);
        let orphaned_ms =
            |counts: &QueueCounts| counts.blocker.as_ref()?.orphaned_lock_ms.filter(|ms| *ms > ORPHANED_WARNING_MS);
        let (led, worst) =
            held.iter().max_by_key(|(_, it)| (it.stalled_partitions, orphaned_ms(it), is_failing(it), it.blocked))?;
        let sum = |count: fn(&QueueCounts) -> u64| held.iter().map(|(_, counts)| count(counts)).sum::<u64>();
        let (deferred, blocked) = (sum(|counts| counts.deferred), sum(|counts| counts.blocked));
        let oldest =
            held.iter().flat_map(|(_, it)| it.oldest_deferred_ms.into_iter().chain(it.oldest_blocked_ms)).min();
        let oldest = oldest.map(|ms| {
            format!(" The oldest is {} old.", duration(facts.now_ms.saturating_sub(ms).max(0).unsigned_abs()))
        });
        let blocker =
            worst.blocker.as_ref().map(|BlockingRecord { topic, partition, offset, state, blocked, .. }| {
                format!(" The key of offset {offset} in {topic}-{partition} blocks {blocked}; that record is {state}.")
            });
        let details = oldest.into_iter().chain(blocker).collect::<String>();
        let waiting = format!(
            "{} for a retry, and {blocked} for an earlier record of their key.{details}",
            match deferred {
                1 => "1 record waits".to_string(),
                _ => format!("{deferred} records wait"),
            }
        );
        let finding = if worst.stalled_partitions > 0 {
            Finding::new(
                Warning,
                format!("The share group '{group}' takes no new records of {}-{}.", led.topic, led.partition),
            )
            .mend(match worst.key_problem {
                Some(_) => "Remove that cause. The partition then goes on by itself.",
                None => "Find out why its jobs fail or are slow, or raise the group's highwater.share.deferred.max.",
            })
        } else if let Some(left) = orphaned_ms(worst).map(duration) {
            Finding::new(Warning, format!("A key of the share group '{group}' is locked for {left} without a worker."))
                .mend("Once its job no longer runs, lower the group's share.record.lock.duration.ms for a moment.")
        } else if deferred > 0 || is_failing(worst) {
            Finding::new(Note, format!("Jobs of the share group '{group}' have failed, and are not finished yet."))
                .mend("Look at the workers' logs. A record that keeps failing dies at share.delivery.count.limit.")
        } else {
            return None;
        };
        let reason = worst.key_problem.as_ref().map_or(waiting, |problem| format!("The reason: {problem}."));
        Some(finding.because(reason).run(format!("highwater group describe {}", operand(group))))
    };
    let redrives =
        Vec::from_iter(by_group.values().filter_map(|held| held.iter().find_map(|it| waiting_redrive(it.0))));
    by_group.into_iter().filter_map(finding).chain(redrives).collect()
}

fn waiting_redrive(led: &LedQueue) -> Option<Finding> {
    let problem = led.redrive_problem.as_ref()?;
    let finding = Finding::new(Note, format!("The redrive of the share group '{}' waits.", led.group))
        .because(format!("The reason: {problem}."))
        .mend("Remove that cause, or end the redrive with --cancel.");
    Some(finding.run(format!("highwater group redrive {} --status", operand(&led.group))))
}

fn has_failed(blocker: &BlockingRecord) -> bool {
    blocker.delivery_count > 1 || matches!(blocker.state.as_str(), "deferred" | "dead")
}

pub(crate) fn schedules(facts: &Facts) -> Vec<Finding> {
    let mut found = Vec::new();
    for (topic, target) in facts.image.schedules() {
        let (name, describe) = (&topic.name, format!("highwater topic describe {}", operand(&topic.name)));
        let all = facts.of_nodes().flat_map(|node| &node.troubled_schedules);
        let troubled: Vec<&Schedule> = all.filter(|led| led.topic == *name).collect();
        let kept = counted(troubled.iter().map(|led| led.scheduled).sum(), "scheduled record");
        let refusal =
            facts.image.check_target(name, topic.partitions.len(), target).err().map(|error| error.to_string());
        let late_ms = troubled.iter().map(|led| led.late_ms).max().unwrap_or(0);
        if let Some(problem) = refusal.or_else(|| troubled.iter().find_map(|led| led.problem.clone())) {
            found.push(
                Finding::new(Critical, format!("The schedule topic '{name}' cannot deliver its records."))
                    .because(format!("The reason: {problem}."))
                    .mend("Remove that cause. The topic keeps its records, and then delivers those that are due.")
                    .run(&describe),
            );
        } else if facts.image.configs.is_on(name, PAUSED) {
            found.push(
                Finding::new(Note, format!("The schedule topic '{name}' is paused."))
                    .because(format!("Topic '{target}' gets none of its records."))
                    .mend("Let it go on, unless another cluster has taken over its records.")
                    .run(format!("highwater topic config set {} {PAUSED}=false", operand(name))),
            );
        } else if late_ms >= LATE_WARNING_MS {
            found.push(
                Finding::new(Warning, format!("The schedule topic '{name}' is {} late.", duration(late_ms)))
                    .because(format!(
                        "Records become due faster than they are delivered. Its late partitions have {kept}."
                    ))
                    .mend("Spread the due times, or give the schedule topic and its target more partitions.")
                    .run(&describe),
            );
        } else if let Some(held) = troubled.iter().find_map(|led| led.warning.clone()) {
            found.push(
                Finding::new(Note, format!("The schedule topic '{name}' waits for a transaction."))
                    .because(held)
                    .mend("The records go on when the transaction ends, or reaches its timeout.")
                    .run("highwater txn list"),
            );
        }
        found.extend(partition_mismatch(&facts.image, name, target).map(|problem| {
            Finding::new(Warning, format!("The schedule topic '{name}' does not fit its target."))
                .because(problem)
                .mend("Add partitions to the smaller topic with `highwater topic grow`.")
                .run(&describe)
        }));
    }
    found
}
