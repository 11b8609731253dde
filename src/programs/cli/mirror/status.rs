//! `highwater mirror status`.

use super::calls;
use crate::cells;
use crate::cluster_access::ClusterAccess;
use crate::output::{self, Format, Table, or_dash};
use highwater_proto::admin::{
    DescribeMirrorsRequest, MirrorGroup, MirrorLag, MirrorLink, MirrorPartition, MirrorTopic,
};
use highwater_text::amounts;
use serde_json::{Value, json};

pub(crate) async fn run(
    access: &ClusterAccess,
    name: String,
    topics: Vec<String>,
    partitions: bool,
    format: Format,
) -> anyhow::Result<()> {
    let with_partitions = partitions || !topics.is_empty();
    let described = calls::describe(access, DescribeMirrorsRequest { name, topics, with_partitions }).await?;
    if !described.silent_nodes.is_empty() {
        output::note(&format!("warning: no response from node {}", output::list(&described.silent_nodes)));
    }
    match format {
        Format::Json => {
            let links = Value::from_iter(described.links.iter().map(link_json));
            output::json(&json!({ "links": links, "silent_nodes": described.silent_nodes }))
        }
        Format::Table if described.links.is_empty() => output::line("no links; `highwater mirror create` makes one"),
        Format::Table => described.links.iter().enumerate().try_for_each(|(place, link)| {
            (place > 0).then(|| output::line("")).transpose()?;
            print_link(link, with_partitions)
        }),
    }
}

/// Returns for example "12,345 records (3s) behind, 1m 05s left".
pub(crate) fn summary(lag: MirrorLag) -> String {
    match (lag.records, lag.time_left_ms) {
        (None, _) => "lag unknown".into(),
        (Some(0), _) => match lag.ms {
            Some(ms @ 10_000..) => format!("in sync {}", amounts::ago(ms)),
            _ => "in sync".into(),
        },
        (Some(_), left) => {
            let left = match left {
                Some(ms) => format!("{} left", amounts::duration(ms)),
                None if lag.copied_per_second >= lag.written_per_second * 1.1 + 1.0 => "time left not known yet".into(),
                None => "not catching up".into(),
            };
            let age = lag.ms.map(|ms| format!(" ({})", amounts::duration(ms))).unwrap_or_default();
            format!("{} records{age} behind, {left}", records(lag))
        }
    }
}

/// Counts the topics that are not copied in full, because a lag of zero would hide them.
fn link_summary(link: &MirrorLink) -> String {
    let is_copied = |topic: &MirrorTopic| matches!(topic_state(topic).as_str(), "mirroring" | "promoting");
    let open = Vec::from_iter(link.topics.iter().filter(|topic| topic_state(topic) != "promoted"));
    let halted = open.iter().filter(|topic| !is_copied(topic) || !topic.reason.is_empty()).count();
    let lag = summary(link.lag.unwrap_or_default());
    match halted {
        0 if link.problems.is_empty() => lag,
        0 => format!("has problems; its topics: {lag}"),
        _ if halted == open.len() => "needs attention".into(),
        _ => format!("{halted} of {} topics need attention; all together: {lag}", open.len()),
    }
}

fn print_link(link: &MirrorLink, with_partitions: bool) -> anyhow::Result<()> {
    let source = link.settings.as_ref().map(|settings| settings.source.join(",")).unwrap_or_default();
    let state = match link.topics.iter().all(|topic| topic_state(topic) == "promoted") {
        _ if link.paused => "paused".into(),
        _ if link.topics.is_empty() => "no topics yet".into(),
        true => "promoted".into(),
        false => link_summary(link),
    };
    output::line(format!("link {} from {source}: {state}", link.name))?;
    if let Some(schemas) = link.settings.as_ref().and_then(|settings| settings.schemas.as_ref()) {
        output::line(format!("schemas from {schemas}"))?;
    }
    let numbers = ["lag", "seconds", "records/s", "time left"];
    let mut topics = Table::new(&["topic", "state", "partitions", "lag", "seconds", "records/s", "time left"]);
    let mut partitions =
        Table::new(&["topic", "partition", "leader", "end", "source end", "lag", "seconds", "problem"]);
    for topic in &link.topics {
        let (name, lag) = (&topic.name, topic.lag.unwrap_or_default());
        let (count, rate) = (topic.partition_count.to_string(), amounts::rate(lag.copied_per_second));
        let left = or_dash(lag.time_left_ms.map(amounts::duration));
        topics.row(cells![
            name,
            topic_state(topic),
            count,
            records(lag),
            or_dash(lag.ms.map(amounts::duration)),
            rate,
            left
        ]);
        for MirrorPartition { partition, leader, end, source_end, lag, problem, .. } in &topic.partitions {
            let mut cells = vec![name.clone(), partition.to_string(), or_dash(*leader), or_dash(*end)];
            let lag = lag.unwrap_or_default();
            cells.extend([or_dash(*source_end), records(lag), or_dash(lag.ms.map(amounts::duration)), problem.clone()]);
            partitions.row(cells);
        }
    }
    let mut groups = Table::new(&["group", "offsets", "next step"]);
    for group in &link.groups {
        let state = group_state(group);
        let step = match state.as_str() {
            "active" => "stop it at the source",
            "behind" => "wait",
            "copied" => "start it here",
            _ if group.remark.is_empty() => "none: it has run or was reset here",
            _ => "none: it has run or was reset here; after a mere trial, use `highwater group delete`",
        };
        let step = if group.remark.is_empty() { step.into() } else { format!("{step} ({})", group.remark) };
        groups.row(vec![group.name.clone(), state, step]);
    }
    let shown = [(topics, !link.topics.is_empty()), (partitions, with_partitions), (groups, !link.groups.is_empty())];
    for (table, _) in shown.into_iter().filter(|(_, is_shown)| *is_shown) {
        output::line("")?;
        table.align_right(&numbers).print()?;
    }
    problems(link).iter().enumerate().try_for_each(|(place, problem)| {
        (place == 0).then(|| output::line("")).transpose()?;
        output::line(format!("problem: {problem}"))
    })
}

/// A topic and its leader both report a stopped partition. The leader may know more.
fn problems(link: &MirrorLink) -> Vec<String> {
    let (mut lines, mut others) = (Vec::new(), link.problems.clone());
    for reason in link.topics.iter().map(|topic| &topic.reason).filter(|reason| !reason.is_empty()) {
        let merged = reason.split_once(" is stopped: ").and_then(|(partition, fault)| {
            let (place, line) = others.iter().enumerate().find_map(|(place, other)| {
                let (subject, text) = other.split_once(": ")?;
                let verb = if subject == partition { "is" } else { "are" };
                let is_same = subject.split(' ').next() == Some(partition) && text.starts_with(fault);
                is_same.then(|| (place, format!("{subject} {verb} stopped: {text}")))
            })?;
            others.remove(place);
            Some(line)
        });
        lines.push(merged.unwrap_or_else(|| reason.clone()));
    }
    [lines, others].concat()
}

fn records(lag: MirrorLag) -> String {
    or_dash(lag.records.map(|records| amounts::thousands(records.unsigned_abs())))
}

fn topic_state(topic: &MirrorTopic) -> String {
    topic.state().as_str_name().trim_start_matches("MIRROR_STATE_").to_lowercase().replace('_', "-")
}

fn group_state(group: &MirrorGroup) -> String {
    group.state().as_str_name().trim_start_matches("MIRROR_GROUP_STATE_").to_lowercase()
}

fn link_json(link: &MirrorLink) -> Value {
    let settings = link.settings.clone().unwrap_or_default();
    let partition = |one: &MirrorPartition| {
        let fields = json!({
            "partition": one.partition, "leader": one.leader, "end": one.end, "source_end": one.source_end,
            "problem": one.problem,
        });
        with_lag(fields, one.lag)
    };
    let topic = |topic: &MirrorTopic| {
        let fields = json!({
            "name": topic.name, "state": topic_state(topic), "reason": topic.reason,
            "partition_count": topic.partition_count, "partitions": Value::from_iter(topic.partitions.iter().map(partition)),
        });
        with_lag(fields, topic.lag)
    };
    let group =
        |group: &MirrorGroup| json!({ "name": group.name, "state": group_state(group), "remark": group.remark });
    let fields = json!({
        "name": link.name, "source": settings.source, "source_cluster_id": link.source_cluster_id,
        "topics_patterns": settings.topics, "exclude_topics": settings.exclude_topics,
        "groups_patterns": settings.groups, "credentials": settings.credentials, "copies_acls": !settings.skip_acls,
        "replication_factor": settings.replication_factor, "paused": link.paused, "problems": link.problems,
        "schemas": settings.schemas,
        "topics": Value::from_iter(link.topics.iter().map(topic)),
        "groups": Value::from_iter(link.groups.iter().map(group)),
    });
    with_lag(fields, link.lag)
}

fn with_lag(mut fields: Value, lag: Option<MirrorLag>) -> Value {
    let lag = lag.unwrap_or_default();
    fields["lag_records"] = json!(lag.records);
    fields["lag_ms"] = json!(lag.ms);
    fields["time_left_ms"] = json!(lag.time_left_ms);
    fields["copied_per_second"] = json!(lag.copied_per_second);
    fields
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_proto::admin::MirrorState::{self, Mirroring, Paused, Promoted, Stopped};

    #[test]
    fn a_link_is_in_sync_only_if_all_its_topics_are() {
        let said = |topics: &[(MirrorState, &str)]| {
            let topic = |(state, reason): &(MirrorState, &str)| MirrorTopic {
                state: (*state).into(),
                reason: reason.to_string(),
                ..MirrorTopic::default()
            };
            let lag = Some(MirrorLag { records: Some(0), ..MirrorLag::default() });
            link_summary(&MirrorLink { topics: topics.iter().map(topic).collect(), lag, ..MirrorLink::default() })
        };
        assert_eq!(said(&[(Mirroring, ""), (Promoted, "")]), "in sync");
        let mixed = said(&[(Mirroring, ""), (Stopped, "deleted"), (Paused, "")]);
        assert_eq!(mixed, "2 of 3 topics need attention; all together: in sync");
        assert_eq!(said(&[(Mirroring, "partition 0 has diverged")]), "needs attention");
    }
}
