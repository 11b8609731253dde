//! Prints clients, their metrics and the subscriptions.

use crate::output::{self, Format, Table, or_dash};
use crate::{cells, json};
use highwater_proto::admin::{ClientInstance, ListClientInstancesResponse, MetricsSubscription};
use highwater_text::amounts;
use serde_json::json;
use std::collections::{BTreeMap, HashMap};

pub(crate) fn print_list(list: &ListClientInstancesResponse, format: Format) -> anyhow::Result<()> {
    if format == Format::Json {
        return output::json(&json::of(list));
    }
    let heads =
        ["instance", "client id", "software", "kind", "state", "latency", "highest", "errors", "retries", "pushed"];
    let mut table = Table::new(&heads).align_right(&["latency", "highest", "pushed"]);
    for one in &list.instances {
        table.row(cells![
            one.instance_id,
            one.client_id,
            format!("{} {}", one.software_name, one.software_version),
            or_dash(Some(&one.kind).filter(|kind| !kind.is_empty())),
            one.state,
            or_dash(one.latency_avg_ms.map(amounts::duration)),
            or_dash(one.latency_max_ms.map(amounts::duration)),
            or_dash(one.errors),
            or_dash(one.retries),
            pushed(one)
        ]);
    }
    table.print()?;
    if list.total as usize > list.instances.len() {
        output::note(&format!("{} of {} clients; use --filter or --limit", list.instances.len(), list.total));
    }
    if list.instances.iter().any(|one| one.state == "unsubscribed") {
        output::note("unsubscribed clients push nothing; `highwater client subscribe all` asks them within 5 minutes");
    }
    Ok(())
}

pub(crate) fn print_instance(one: &ClientInstance, format: Format) -> anyhow::Result<()> {
    if format == Format::Json {
        let metrics = json!({ "metrics": json::list(&one.metrics), "omitted_metrics": one.omitted_metrics });
        return output::json(&json::with(one, metrics));
    }
    for (name, value) in [
        ("instance", one.instance_id.clone()),
        ("client id", one.client_id.clone()),
        ("software", format!("{} {}", one.software_name, one.software_version)),
        ("from", format!("{} at {}, to broker {}", one.principal, one.address, one.node)),
        ("labels", labels(&one.labels)),
        ("state", one.state.clone()),
        ("refusal", one.refusal.clone()),
        ("pushed", pushed(one)),
    ] {
        if !value.is_empty() {
            output::line(format!("{name:<10} {value}"))?;
        }
    }
    if one.metrics.is_empty() {
        return Ok(());
    }
    let mut table = Table::new(&["metric", "value", "labels"]);
    for metric in &one.metrics {
        let value = format!("{:.3}", metric.value).trim_end_matches('0').trim_end_matches('.').to_string();
        table.row(vec![metric.name.clone(), value, labels(&metric.labels)]);
    }
    output::line("")?;
    table.print()?;
    if one.omitted_metrics > 0 {
        output::note(&format!("{} more values did not fit; subscribe to fewer metrics", one.omitted_metrics));
    }
    Ok(())
}

pub(crate) fn print_subscriptions(subscriptions: &[MetricsSubscription], format: Format) -> anyhow::Result<()> {
    if format == Format::Json {
        return output::json(&json!({ "subscriptions": json::list(subscriptions) }));
    }
    let mut table = Table::new(&["subscription", "interval ms", "clients", "metrics"]);
    for one in subscriptions {
        let clients = if one.matches.is_empty() { "all".to_string() } else { one.matches.join(",") };
        table.row(vec![one.name.clone(), or_dash(one.interval_ms), clients, one.metrics.join(",")]);
    }
    table.print()
}

fn pushed(one: &ClientInstance) -> String {
    or_dash(one.pushed_ago_ms.map(amounts::ago))
}

fn labels(labels: &HashMap<String, String>) -> String {
    let pairs = BTreeMap::from_iter(labels).into_iter().map(|(key, value)| format!("{key}={value}"));
    pairs.collect::<Vec<_>>().join(" ")
}
