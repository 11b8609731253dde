//! Shows a share group as a queue, for `group list` and `group describe`.

use super::redrive::revive;
use crate::cluster_access::ClusterAccess;
use crate::output::{Table, or_dash};
use crate::{cells, group_lag, record_bytes};
use highwater_client::consumer::fetch;
use highwater_client::leader::Leader;
use highwater_client::metadata::Metadata;
use highwater_platform::clock;
use highwater_proto::admin::{DescribeGroupResponse, GroupPartition, GroupSummary, QueueCounts};
use highwater_text::amounts::{self, thousands};
use highwater_text::words::counted;
use std::time::Duration;

const KEY_DEADLINE: Duration = Duration::from_secs(2);
const KEY_CHARS_MAX: usize = 100;

/// Returns the table of the share groups among `groups`; `None` if there are none.
pub(crate) fn groups(groups: &[GroupSummary]) -> Option<Table> {
    let mut head = vec!["share group", "waiting", "locked", "redelivered", "dead", "letters to write"];
    let has_held = groups.iter().flat_map(|group| &group.queue).any(has_held_records);
    head.extend(if has_held { &["deferred", "blocked"][..] } else { &[] });
    let mut table = Table::new(&head);
    for group in groups {
        let Some(queue) = &group.queue else { continue };
        let counts = known(queue).map(or_dash);
        table.row([group.name.clone()].into_iter().chain(counts).chain(held(Some(queue), has_held)).collect());
    }
    groups.iter().any(|group| group.queue.is_some()).then_some(table)
}

/// Reads the key that blocks the most records. The admin API leaves it out, so it takes a consumer's permissions.
pub(crate) async fn blocking_key(group: &DescribeGroupResponse, access: &ClusterAccess) -> Option<String> {
    let blocker = group.queue.as_ref()?.blocker.as_ref()?;
    let metadata = Metadata::open(access.bootstrap.clone(), access.settings.clone(), &blocker.topic);
    metadata.partitions(KEY_DEADLINE).await.ok()?;
    let mut leader = Leader::new(metadata, usize::try_from(blocker.partition).ok()?);
    let fetched = tokio::time::timeout(KEY_DEADLINE, fetch(&mut leader, blocker.offset, 1)).await.ok()?.ok()??;
    let record = fetched.records.into_iter().find(|record| record.offset == blocker.offset)?;
    Some(record_bytes::shown(record.key.as_deref()).chars().take(KEY_CHARS_MAX).collect())
}

/// Returns the lines that follow the group's state in a description.
pub(crate) fn summary(group: &DescribeGroupResponse, queue: &QueueCounts, blocking_key: Option<&str>) -> Vec<String> {
    let [waiting, locked, redelivered, dead, archiving] =
        known(queue).map(|count| count.map_or_else(|| "unknown".to_string(), thousands));
    let oldest = group.lag.filter(|lag| lag.records > 0).as_ref().and_then(group_lag::age);
    let oldest = oldest.map(|age| format!("; the oldest was written {age} ago")).unwrap_or_default();
    let mut lines = vec![
        format!("records      {waiting} waiting, {locked} locked{oldest}"),
        match (queue.failures_unknown, queue.locked_unknown) {
            (true, true) => "failures     unknown: a partition has no leader, or its leader does not answer".into(),
            (true, false) => "failures     unknown: the leaders count them only while members fetch".into(),
            _ => {
                format!("failures     {redelivered} redelivered, {dead} dead, since the leaders loaded the partitions")
            }
        },
    ];
    lines.splice(1..1, held_lines(queue, blocking_key));
    lines.extend(group.redrive.iter().flat_map(|redrive| revive::lines(redrive, "redrive      ")));
    let Some(letters) = &group.dead_letters else {
        lines.push("dead letters off, so dead records are skipped; see errors.deadletterqueue.topic.name".into());
        return lines;
    };
    let content = if letters.copies_records { "with keys and values" } else { "headers only" };
    let size = letters.records.map(|records| format!(", {} in the topic", thousands(records))).unwrap_or_default();
    lines.push(format!("dead letters {}, {content}{size}", letters.topic));
    if let Some(problem) = &letters.problem {
        lines.push(format!("problem      {problem}"));
    }
    if letters.problem.is_some() || queue.archiving > 0 {
        lines.push(format!("             {archiving} dead records wait for their letters"));
    }
    lines
}

fn held_lines(queue: &QueueCounts, blocking_key: Option<&str>) -> Vec<String> {
    let oldest = |ms: Option<i64>| {
        let age = ms.map(|ms| amounts::ago(clock::wall_ms().saturating_sub(ms)));
        age.map(|age| format!("; the oldest was written {age}")).unwrap_or_default()
    };
    let (mut lines, more) = (Vec::new(), if queue.locked_unknown { " or more" } else { "" });
    if queue.deferred > 0 {
        let next =
            queue.next_retry_in_ms.map(|ms| format!(", the next in {}", amounts::duration(ms))).unwrap_or_default();
        let (count, oldest) = (thousands(queue.deferred), oldest(queue.oldest_deferred_ms));
        lines.push(format!("deferred     {count}{more} waiting for a retry{next}{oldest}"));
    }
    if queue.blocked > 0 {
        let (count, oldest) = (thousands(queue.blocked), oldest(queue.oldest_blocked_ms));
        lines.push(format!("blocked      {count}{more} waiting for an earlier record of the same key{oldest}"));
    }
    lines.extend(queue.blocker.as_ref().map(|blocker| {
        let key = blocking_key.map_or_else(|| "one key".to_string(), |key| format!("the key '{key}'"));
        format!(
            "             {key} blocks {}; its record at offset {} of {}-{} is {}, with delivery count {}",
            thousands(blocker.blocked),
            blocker.offset,
            blocker.topic,
            blocker.partition,
            blocker.state,
            blocker.delivery_count
        )
    }));
    lines.extend(queue.blocker.as_ref().and_then(|blocker| blocker.orphaned_lock_ms).map(|ms| {
        format!(
            "             no worker can acknowledge it; its lock ends in {}, or sooner if you lower \
             share.record.lock.duration.ms",
            amounts::duration(ms)
        )
    }));
    if queue.stalled_partitions > 0 {
        let reason = queue.key_problem.as_deref().unwrap_or("see highwater.share.deferred.max");
        let stalled = counted(queue.stalled_partitions.into(), "partition");
        lines.push(format!("problem      no new records are taken in {stalled}; {reason}"));
    }
    lines
}

fn has_held_records(queue: &QueueCounts) -> bool {
    queue.deferred + queue.blocked > 0
}

/// Returns the cells for deferred and blocked records, if the table has these columns.
fn held(queue: Option<&QueueCounts>, is_shown: bool) -> impl Iterator<Item = String> {
    let known = queue.filter(|queue| !queue.locked_unknown);
    let counts = [known.map(|queue| queue.deferred), known.map(|queue| queue.blocked)];
    counts.into_iter().filter(move |_| is_shown).map(or_dash)
}

pub(crate) fn partitions(group: &DescribeGroupResponse) -> Table {
    let readers = |row: &GroupPartition| {
        let assigned = group.members.iter().flat_map(|member| &member.assignment);
        assigned.filter(|topic| topic.topic == row.topic && topic.partitions.contains(&row.partition)).count()
    };
    let has_held = group.queue.as_ref().is_some_and(has_held_records);
    let mut head = vec![
        "topic",
        "partition",
        "start",
        "log end",
        "waiting",
        "locked",
        "redelivered",
        "dead",
        "oldest waits",
        "members",
    ];
    head.extend(if has_held { &["deferred", "blocked"][..] } else { &[] });
    let mut table = Table::new(&head);
    for row in &group.partitions {
        let [waiting, locked, redelivered, dead, _] = row.queue.as_ref().map(known).unwrap_or_default().map(or_dash);
        let cells = cells![
            row.topic,
            row.partition,
            or_dash(row.committed),
            or_dash(row.log_end),
            waiting,
            locked,
            redelivered,
            dead,
            or_dash(row.lag_ms.map(amounts::duration)),
            readers(row)
        ];
        table.row(cells.into_iter().chain(held(row.queue.as_ref(), has_held)).collect());
    }
    table
}

/// Returns the waiting, locked, redelivered, dead and archiving records; `None` for a number that is unknown.
fn known(queue: &QueueCounts) -> [Option<u64>; 5] {
    let counts = [
        (queue.waiting, queue.waiting_unknown),
        (queue.locked, queue.locked_unknown),
        (queue.redelivered, queue.failures_unknown),
        (queue.dead, queue.failures_unknown),
        (queue.archiving, queue.archiving_unknown),
    ];
    counts.map(|(count, is_unknown)| (!is_unknown).then_some(count))
}
