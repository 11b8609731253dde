//! Checks for consumer groups that stand still, and for transactions that hang.

use crate::doctor::facts::Facts;
use highwater_config::share::LOCK_DURATION;
use highwater_metadata::image::groups::Group;
use highwater_proto::admin::Severity::{Critical, Note, Warning};
use highwater_proto::admin::{Finding, LedQueue, StallKind, StalledGroup};
use highwater_text::quoting::{operand, option};
use highwater_text::words::{counted, duration, listed};

/// A stall is a warning from Kafka's default `max.poll.interval.ms` on. Until then the consumer may only be slow.
const STALL_WARNING_MS: u64 = 300_000;
/// A group is restless if it has rebalanced this often within this time.
const RESTLESS_REBALANCES: usize = 10;
const RESTLESS_WITHIN_MS: i64 = 600_000;
/// A restless group counts as calm once its last rebalance is this old.
const CALM_AFTER_MS: i64 = 120_000;

pub(crate) fn groups(facts: &Facts) -> Vec<Finding> {
    let describe = |name: &str| format!("highwater group describe {}", operand(name));
    let (mut found, mut abandoned) = (Vec::new(), Vec::new());
    for stalled in facts.of_nodes().flat_map(|node| &node.stalled_groups) {
        let StalledGroup { name, partition, records, for_ms, .. } = stalled;
        let (time, severity) = (duration(*for_ms), if *for_ms >= STALL_WARNING_MS { Warning } else { Note });
        let finding = match stalled.kind() {
            StallKind::NotCommitting if waits_by_design(facts, stalled) => continue,
            StallKind::NotCommitting => {
                Finding::new(severity, format!("The group '{name}' has not moved on in {partition} for {time}."))
                    .because(format!("It lags by {} in the partitions that stand still.", counted(*records, "record")))
                    .mend("Look at the member that owns the partition. It may hang, fail on one record, or wait behind an open transaction.")
            }
            StallKind::Rebalancing => Finding::new(severity, format!("The group '{name}' has been rebalancing for {time}."))
                .because("Partitions that change their owner are not consumed meanwhile.")
                .mend("Restart the member that no longer polls. The group waits for it until its max.poll.interval.ms."),
            StallKind::NoMembers => {
                abandoned.push(name);
                continue;
            }
            StallKind::Unspecified => continue,
        };
        found.push(finding.run(describe(name)));
    }
    for (name, _) in facts.image.groups.groups.iter().filter(|(_, group)| is_restless(group, facts.now_ms)) {
        let within = duration(RESTLESS_WITHIN_MS.unsigned_abs());
        found.push(
            Finding::new(
                Warning,
                format!("The group '{name}' has rebalanced {RESTLESS_REBALANCES} times within {within}."),
            )
            .because("Each rebalance interrupts its consumers.")
            .mend("Read the reasons. Members may crash, or take longer than their max.poll.interval.ms.")
            .run(describe(name)),
        );
    }
    let blocked: u64 = facts.of_nodes().map(|node| node.blocked_dead_letters).sum();
    found.extend((blocked > 0).then(|| {
        Finding::new(Critical, format!("Share groups cannot write {}.", counted(blocked, "dead letter")))
            .because("Their queues stop once the records behind these fill the window.")
            .mend("`highwater group describe` of a share group gives the reason.")
            .run("highwater group list")
    }));
    let lost = facts.image.history.lost_progress.iter().filter(|(_, resumed_ms)| **resumed_ms == 0);
    let lost: Vec<&String> = lost.map(|(name, _)| name).collect();
    if let Some(first) = lost.first() {
        let names = listed(lost.iter().map(|name| format!("'{name}'")));
        found.push(
            Finding::new(Note, format!("Groups may have lost their progress: {names}."))
                .because("__consumer_offsets has lost records. Where such a group has no offset, it begins at the oldest record.")
                .mend("Start the consumers. To repeat fewer records, first use `highwater group reset-offsets`.")
                .run(describe(first)),
        );
    }
    if let Some(first) = abandoned.first() {
        let names = listed(abandoned.iter().map(|name| format!("'{name}'")));
        found.push(
            Finding::new(Note, format!("Records wait for groups without members: {names}."))
                .because("Retention may delete the records before they are consumed.")
                .mend("Start the consumers, or remove a group that is not needed with `highwater group delete`.")
                .run(describe(first)),
        );
    }
    found
}

/// The start of a share group stands still while a record is deferred, and for as long as the group lets a job take.
fn waits_by_design(facts: &Facts, stalled: &StalledGroup) -> bool {
    let lock_ms = LOCK_DURATION.stored(facts.image.configs.own_of_group(&stalled.name)).unwrap_or(0);
    let mut held = facts.of_nodes().flat_map(|node| &node.held_queues).filter(|led| led.group == stalled.name);
    let is_deferred = |led: &LedQueue| led.counts.as_ref().is_some_and(|it| it.deferred > 0 && it.waiting == 0);
    let is_share = facts.image.share_group(&stalled.name).is_some();
    is_share && (stalled.for_ms < u64::from(lock_ms.unsigned_abs()) || held.any(is_deferred))
}

/// A group that starts or stops rebalances for each member, so only one that keeps about its size counts.
fn is_restless(group: &Group, now_ms: i64) -> bool {
    let oldest = group.history.len().checked_sub(RESTLESS_REBALANCES).and_then(|place| group.history.get(place));
    oldest.zip(group.history.last()).is_some_and(|(oldest, newest)| {
        now_ms.saturating_sub(oldest.at_ms) <= RESTLESS_WITHIN_MS
            && now_ms.saturating_sub(newest.at_ms) <= CALM_AFTER_MS
            && oldest.members.abs_diff(newest.members) <= 2
    })
}

pub(crate) fn transactions(facts: &Facts) -> Vec<Finding> {
    let hanging = |problem: String| {
        Finding::new(Critical, problem)
            .because("No coordinator will end it. Consumers with read_committed stop before it.")
    };
    let mut found = Vec::new();
    for node in facts.of_nodes() {
        found.extend(node.hanging.iter().map(|one| {
            let (topic, partition, offset) = (&one.topic, one.partition, one.start_offset);
            hanging(format!(
                "A transaction of producer {} hangs in {topic}-{partition} at offset {offset}.",
                one.producer_id
            ))
            .mend("Abort it. Those consumers then skip its records.")
            .run(format!(
                "highwater txn abort {} --partition {partition} --start-offset {offset}",
                option("--topic", topic)
            ))
        }));
        if node.hanging.is_empty() && node.hanging_count > 0 {
            found.push(
                hanging(format!(
                    "Broker {} has found {}.",
                    node.node,
                    counted(node.hanging_count, "hanging transaction")
                ))
                .mend("List them, and run the commands that the list shows.")
                .run("highwater txn find-hanging"),
            );
        }
    }
    found
}
