//! Turns the clients of one broker into messages, and merges the lists of all brokers.

use highwater_client_metrics::otlp::Point;
use highwater_client_metrics::table::Instance;
use highwater_ids::BrokerId;
use highwater_proto::admin::{ClientInstance, ClientMetric, ListClientInstancesRequest, ListClientInstancesResponse};
use std::cmp::Ordering;
use std::collections::HashSet;
use std::time::Instant;
use tonic::Status;

const LIMIT_DEFAULT: usize = 100;
const LIMIT_MAX: usize = 1_000;

pub(crate) type Order = fn(&ClientInstance, &ClientInstance) -> Ordering;

pub(crate) fn order(sort: &str) -> Result<Order, Status> {
    let order: Order = match sort {
        "" | "name" => |_, _| Ordering::Equal,
        "latency" => |a, b| b.latency_avg_ms.unwrap_or(-1.0).total_cmp(&a.latency_avg_ms.unwrap_or(-1.0)),
        "errors" => |a, b| (b.errors, b.retries).cmp(&(a.errors, a.retries)),
        other => {
            return Err(Status::invalid_argument(format!("cannot sort by '{other}'; use name, latency or errors")));
        }
    };
    Ok(order)
}

/// Lists the clients of this broker that the request asks for.
pub(crate) fn of_node(
    instances: &[Instance],
    node: BrokerId,
    request: &ListClientInstancesRequest,
    order: Order,
    now: Instant,
) -> ListClientInstancesResponse {
    let (named, filter) = (request.instance_id.as_str(), request.filter.trim().to_lowercase());
    let wanted = instances.iter().filter(|one| named.is_empty() || one.client.instance.to_string() == named);
    let messages = wanted.map(|one| message(one, node, !named.is_empty(), now));
    let instances: Vec<ClientInstance> = messages.filter(|one| contains(one, &filter)).collect();
    let total = u32::try_from(instances.len()).unwrap_or(u32::MAX);
    merge(vec![ListClientInstancesResponse { instances, total, silent_nodes: Vec::new() }], request, order)
}

/// Keeps the newest entry of a client that several brokers know.
pub(crate) fn merge(
    lists: Vec<ListClientInstancesResponse>,
    request: &ListClientInstancesRequest,
    order: Order,
) -> ListClientInstancesResponse {
    let mut merged = ListClientInstancesResponse::default();
    for list in lists {
        merged.instances.extend(list.instances);
        merged.total = merged.total.saturating_add(list.total);
        merged.silent_nodes.extend(list.silent_nodes);
    }
    merged.instances.sort_by_key(|one| one.seen_ago_ms);
    let mut seen = HashSet::new();
    merged.instances.retain(|one| {
        let is_newest = seen.insert(one.instance_id.clone());
        merged.total = merged.total.saturating_sub(u32::from(!is_newest));
        is_newest
    });
    merged
        .instances
        .sort_by(|a, b| order(a, b).then_with(|| (&a.client_id, &a.instance_id).cmp(&(&b.client_id, &b.instance_id))));
    merged.instances.truncate(if request.limit == 0 { LIMIT_DEFAULT } else { LIMIT_MAX.min(request.limit as usize) });
    merged
}

fn contains(one: &ClientInstance, lowercase: &str) -> bool {
    let software = format!("{} {}", one.software_name, one.software_version);
    let texts = [&one.client_id, &one.principal, &one.address, &software, &one.instance_id];
    texts.iter().any(|text| text.to_lowercase().contains(lowercase))
}

fn message(instance: &Instance, node: BrokerId, with_metrics: bool, now: Instant) -> ClientInstance {
    let (client, report) = (&instance.client, instance.report.as_ref().map(|(report, _)| report));
    let ago_ms = |at: Instant| i64::try_from(now.saturating_duration_since(at).as_millis()).unwrap_or(i64::MAX);
    let summary = report.map(|report| report.summary.clone()).unwrap_or_default();
    let metric = |point: &Point| ClientMetric {
        name: point.name.clone(),
        labels: point.labels.iter().cloned().collect(),
        value: point.value,
    };
    ClientInstance {
        instance_id: client.instance.to_string(),
        client_id: client.client_id.clone(),
        principal: client.principal.clone(),
        address: client.address.to_string(),
        software_name: client.software_name.clone(),
        software_version: client.software_version.clone(),
        node: node.0,
        state: state(instance).to_string(),
        refusal: instance.refusal.as_ref().map(ToString::to_string).unwrap_or_default(),
        interval_ms: instance.interval_ms,
        seen_ago_ms: ago_ms(instance.seen_at),
        pushed_ago_ms: instance.report.as_ref().map(|(_, at)| ago_ms(*at)),
        kind: summary.kind.to_string(),
        latency_avg_ms: summary.latency_avg_ms,
        latency_max_ms: summary.latency_max_ms,
        errors: summary.errors,
        retries: summary.retries,
        connections: summary.connections,
        labels: report.iter().flat_map(|report| report.labels.iter().cloned()).collect(),
        metrics: report.iter().filter(|_| with_metrics).flat_map(|report| report.points.iter().map(metric)).collect(),
        omitted_metrics: report.map_or(0, |report| report.omitted),
    }
}

fn state(instance: &Instance) -> &'static str {
    match instance {
        Instance { has_terminated: true, .. } => "closed",
        _ if !instance.client.is_connected() => "disconnected",
        Instance { refusal: Some(_), .. } => "refused",
        Instance { is_subscribed: false, .. } => "unsubscribed",
        Instance { report: None, .. } => "waiting",
        _ => "pushing",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_that_changed_its_broker_appears_once_with_its_newest_figures() {
        let one = |id: &str, seen_ago_ms, latency_avg_ms| ClientInstance {
            instance_id: id.to_string(),
            seen_ago_ms,
            latency_avg_ms,
            ..Default::default()
        };
        let list = |instances| ListClientInstancesResponse { instances, total: 2, silent_nodes: Vec::new() };
        let lists = vec![
            list(vec![one("moved", 9_000, Some(500.0)), one("quiet", 5, None)]),
            list(vec![one("moved", 10, Some(1.0)), one("slow", 5, Some(80.0))]),
        ];
        let request = ListClientInstancesRequest { limit: 2, ..Default::default() };
        let merged = merge(lists, &request, order("latency").unwrap());
        assert_eq!(merged.instances, [one("slow", 5, Some(80.0)), one("moved", 10, Some(1.0))]);
        assert_eq!(merged.total, 3);
    }
}
