//! Shows a share group as a queue, for `group list` and `group describe`.

use crate::output::{Table, or_dash};
use crate::{cells, group_lag};
use highwater_proto::admin::{DescribeGroupResponse, GroupPartition, GroupSummary, QueueCounts};
use highwater_text::amounts::{self, thousands};

/// Returns the table of the share groups among `groups`; `None` if there are none.
pub(crate) fn groups(groups: &[GroupSummary]) -> Option<Table> {
    let mut table = Table::new(&["share group", "waiting", "locked", "redelivered", "dead", "letters to write"]);
    for group in groups {
        let Some(queue) = &group.queue else { continue };
        let counts = known(queue).map(or_dash);
        table.row([group.name.clone()].into_iter().chain(counts).collect());
    }
    groups.iter().any(|group| group.queue.is_some()).then_some(table)
}

/// Returns the lines that follow the group's state in a description.
pub(crate) fn summary(group: &DescribeGroupResponse, queue: &QueueCounts) -> Vec<String> {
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

pub(crate) fn partitions(group: &DescribeGroupResponse) -> Table {
    let readers = |row: &GroupPartition| {
        let assigned = group.members.iter().flat_map(|member| &member.assignment);
        assigned.filter(|topic| topic.topic == row.topic && topic.partitions.contains(&row.partition)).count()
    };
    let mut table = Table::new(&[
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
    ]);
    for row in &group.partitions {
        let [waiting, locked, redelivered, dead, _] = row.queue.as_ref().map(known).unwrap_or_default().map(or_dash);
        table.row(cells![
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
        ]);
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
