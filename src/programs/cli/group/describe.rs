//! `highwater group describe`.

use super::queue;
use crate::cluster_access::{ClusterAccess, call_error};
use crate::output::{self, Format, Table, or_dash};
use crate::{cells, group_lag, json, schedules};
use highwater_proto::admin::{DescribeGroupRequest, DescribeGroupResponse, GroupLag, GroupRebalance, TopicSelection};
use highwater_text::{amounts, times};
use serde_json::{Value, json};

pub(crate) async fn run(name: String, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let request = DescribeGroupRequest { name, local_only: false };
    let mut groups = access.groups().await?;
    let group = groups.describe(request).await.map_err(call_error)?.into_inner();
    let key = queue::blocking_key(&group, access).await;
    match format {
        Format::Json => {
            let mut json = to_json(&group);
            if let Some(blocker) = json.pointer_mut("/queue/blocker").filter(|blocker| blocker.is_object()) {
                blocker["key"] = json!(key);
            }
            output::json(&json)
        }
        Format::Table => print(&group, key.as_deref()),
    }
}

fn print(group: &DescribeGroupResponse, blocking_key: Option<&str>) -> anyhow::Result<()> {
    let kind = if group.protocol_type.is_empty() { "no members ever".to_string() } else { group.protocol_type.clone() };
    output::line(format!("group        {} ({}, {kind})", group.name, group.r#type))?;
    output::line(format!("state        {}, coordinator {}", group.state, group.coordinator))?;
    output::line(format!("generation   {}, assignor {}", group.generation, or_dash(group.protocol.as_ref())))?;
    match &group.queue {
        Some(counts) => queue::summary(group, counts, blocking_key).into_iter().try_for_each(output::line)?,
        None => output::line(format!("lag          {}", lag_words(group.lag.as_ref(), unmeasured(group))))?,
    }
    group.schedules.iter().flat_map(|schedule| schedules::lines(schedule, 13)).try_for_each(output::line)?;
    if let Some(reason) = &group.not_ready_reason {
        output::line(format!("topics       {reason}"))?;
    }
    if !group.members.is_empty() {
        output::line("")?;
        let table = if group.r#type == "streams" { stream_threads(group) } else { members(group) };
        table.print()?;
    }
    if !group.partitions.is_empty() {
        output::line("")?;
        let table = if group.queue.is_some() { queue::partitions(group) } else { partitions(group) };
        table.print()?;
    }
    if !group.rebalances.is_empty() {
        output::line("")?;
        rebalances(&group.rebalances).print()?;
    }
    Ok(())
}

/// Counts the partitions whose lag is unknown.
fn unmeasured(group: &DescribeGroupResponse) -> usize {
    let rows = group.partitions.iter().filter(|row| row.committed.is_some() && row.lag.is_none());
    rows.count().max(usize::try_from(group.lag_unknown_partitions).unwrap_or(0))
}

fn lag_words(lag: Option<&GroupLag>, unmeasured: usize) -> String {
    let unknown = format!(
        "unknown in {unmeasured} partitions (no leader answers, the offset is beyond the end, or there are too many)"
    );
    match lag {
        None if unmeasured > 0 => unknown,
        Some(_) if unmeasured > 0 => format!("{unknown}; {}", lag_words(lag, 0)),
        None => "no offset is committed".to_string(),
        Some(lag) if lag.records == 0 => format!("none in {} partitions", lag.partitions),
        Some(lag) => format!(
            "{} records in {} partitions; the oldest has waited for {}",
            amounts::thousands(u64::try_from(lag.records).unwrap_or(0)),
            lag.partitions,
            group_lag::age(lag).unwrap_or_else(|| "an unknown time".to_string())
        ),
    }
}

fn members(group: &DescribeGroupResponse) -> Table {
    let mut table = Table::new(&["member", "instance", "client", "host", "session ms", "leads", "assigned"]);
    for member in &group.members {
        let leads = if group.leader.as_ref() == Some(&member.id) { "yes" } else { "" };
        table.row(cells![
            member.id,
            or_dash(member.instance_id.as_ref()),
            member.client_id,
            member.client_host,
            member.session_timeout_ms,
            leads,
            assigned(&member.assignment)
        ]);
    }
    table
}

fn stream_threads(group: &DescribeGroupResponse) -> Table {
    let mut table = Table::new(&["member", "client", "host", "endpoint", "active tasks", "standby tasks", "instance"]);
    let tasks = |tasks: &[String]| or_dash(Some(tasks.join(" ")).filter(|tasks| !tasks.is_empty()));
    for member in &group.members {
        table.row(cells![
            member.id,
            member.client_id,
            member.client_host,
            or_dash(member.endpoint.as_ref()),
            tasks(&member.active_tasks),
            tasks(&member.standby_tasks),
            or_dash(member.instance_id.as_ref())
        ]);
    }
    table
}

/// Formats an assignment as "orders:0-2,5 users:1".
fn assigned(assignment: &[TopicSelection]) -> String {
    if assignment.is_empty() {
        return "-".to_string();
    }
    let topic = |selection: &TopicSelection| format!("{}:{}", selection.topic, ranges(&selection.partitions));
    assignment.iter().map(topic).collect::<Vec<_>>().join(" ")
}

/// Formats ascending numbers as ranges.
fn ranges(numbers: &[i32]) -> String {
    let mut ranges: Vec<(i32, i32)> = Vec::new();
    for number in numbers {
        match ranges.last_mut() {
            Some((_, last)) if *last + 1 == *number => *last = *number,
            _ => ranges.push((*number, *number)),
        }
    }
    let shown = |(first, last): &(i32, i32)| if first == last { first.to_string() } else { format!("{first}-{last}") };
    ranges.iter().map(shown).collect::<Vec<_>>().join(",")
}

fn partitions(group: &DescribeGroupResponse) -> Table {
    let client = |member: &String| {
        let found = group.members.iter().find(|known| known.id == *member);
        found.map_or_else(|| member.clone(), |known| known.instance_id.clone().unwrap_or_else(|| known.id.clone()))
    };
    let mut table =
        Table::new(&["topic", "partition", "committed", "log start", "log end", "lag", "oldest waits", "member"]);
    for row in &group.partitions {
        table.row(cells![
            row.topic,
            row.partition,
            or_dash(row.committed),
            or_dash(row.log_start),
            or_dash(row.log_end),
            or_dash(row.lag),
            or_dash(row.lag_ms.map(amounts::duration)),
            or_dash(row.member.as_ref().map(client))
        ]);
    }
    table
}

/// Returns the table of rebalances, the newest first.
fn rebalances(rebalances: &[GroupRebalance]) -> Table {
    let mut table = Table::new(&["rebalanced at (UTC)", "generation", "members", "reason"]);
    for rebalance in rebalances.iter().rev() {
        table.row(cells![times::shown(rebalance.at_ms), rebalance.generation, rebalance.members, reason(rebalance)]);
    }
    table
}

/// Formats a reason as "member joined: app-1, and 3 more (the consumer is being closed)".
fn reason(rebalance: &GroupRebalance) -> String {
    let mut words = rebalance.reason.replace('_', " ");
    if let Some(whom) = &rebalance.whom {
        words.push_str(&format!(": {whom}"));
    }
    if rebalance.others > 0 {
        words.push_str(&format!(", and {} more", rebalance.others));
    }
    if let Some(said) = &rebalance.said {
        words.push_str(&format!(" ({said})"));
    }
    words
}

fn to_json(group: &DescribeGroupResponse) -> Value {
    let members = group.members.iter().map(|member| {
        let assignment = Value::from_iter(member.assignment.iter().map(|one| (&one.topic, &one.partitions[..])));
        json::with(member, json!({ "assignment": assignment }))
    });
    json::with(group, json!({ "lag_unknown_partitions": unmeasured(group), "members": Value::from_iter(members) }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn assignments_are_ranges() {
        let topic =
            |topic: &str, partitions: &[i32]| TopicSelection { topic: topic.into(), partitions: partitions.into() };
        assert_eq!(assigned(&[topic("orders", &[0, 1, 2, 5]), topic("users", &[1])]), "orders:0-2,5 users:1");
        assert_eq!(assigned(&[]), "-");
    }

    #[test]
    fn a_rebalance_has_its_reason() {
        let rebalance = GroupRebalance {
            reason: "member_left".into(),
            whom: Some("app-1".into()),
            others: 2,
            said: Some("the consumer is being closed".into()),
            ..GroupRebalance::default()
        };
        assert_eq!(reason(&rebalance), "member left: app-1, and 2 more (the consumer is being closed)");
        let moved = GroupRebalance { reason: "coordinator_moved".into(), ..GroupRebalance::default() };
        assert_eq!(reason(&moved), "coordinator moved");
    }

    #[test]
    fn the_total_lag_is_described_in_words() {
        assert_eq!(lag_words(None, 0), "no offset is committed");
        assert!(lag_words(None, 2).starts_with("unknown in 2 partitions"));
        assert_eq!(lag_words(Some(&GroupLag { partitions: 3, ..GroupLag::default() }), 0), "none in 3 partitions");
        let behind = GroupLag { partitions: 3, records: 12_345, age_ms: 61_000, age_unknown: false };
        assert_eq!(lag_words(Some(&behind), 0), "12,345 records in 3 partitions; the oldest has waited for 1m 01s");
    }
}
