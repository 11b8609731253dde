//! `highwater topic list`: the topics with their health and their sizes.

use crate::cluster_access::{ClusterAccess, MESSAGE_BYTES_MAX, TopicsClient, call_error};
use crate::output::{self, Format, Table, or_dash, or_unknown};
use highwater_proto::admin::traffic_client::TrafficClient;
use highwater_proto::admin::{ListTopicTrafficRequest, ListTopicsRequest, TopicSummary, TopicTraffic};
use highwater_text::amounts;
use serde_json::{Value, json};
use std::collections::BTreeMap;

pub(crate) async fn run(include_internal: bool, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let channel = access.admin().await?;
    let mut topics = TopicsClient::new(channel.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let found = topics.list(ListTopicsRequest { include_internal }).await.map_err(call_error)?.into_inner().topics;
    let is_current = !access.staleness.is_stale();
    let mut traffic = TrafficClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
    // The list is of use without the sizes.
    let measured = traffic.list_topics(ListTopicTrafficRequest { include_internal, ..Default::default() }).await;
    let measured = measured.map(tonic::Response::into_inner).unwrap_or_default();
    let sizes: BTreeMap<&str, &TopicTraffic> =
        measured.topics.iter().filter_map(|size| Some((size.topic.as_ref()?.id.as_str(), size))).collect();
    let size_of =
        |topic: &TopicSummary| sizes.get(topic.id.as_str()).copied().filter(|size| is_current && size.is_complete());
    let rows = found.iter().map(|topic| (topic, size_of(topic)));
    if format == Format::Json {
        let topics: Vec<Value> = rows.map(|(topic, size)| to_json(topic, size, is_current)).collect();
        return output::json(&json!({ "topics": topics, "silent_brokers": measured.silent_nodes }));
    }
    let head = ["topic", "partitions", "replicas", "without leader", "under-replicated", "records", "size"];
    let has_tiered = found.iter().any(|topic| topic.remote_bytes.is_some());
    let head = [&head[..], if has_tiered { &["remote"] } else { &[] }].concat();
    let mut table = Table::new(&head).align_right(&["size", "remote"]);
    for (topic, size) in rows {
        let remote = has_tiered.then(|| or_dash(topic.remote_bytes.map(amounts::bytes)));
        let cells = [
            topic.name.clone(),
            topic.partitions.to_string(),
            topic.replication_factor.to_string(),
            or_unknown(is_current.then_some(topic.without_leader)),
            or_unknown(is_current.then_some(topic.under_replicated)),
            or_unknown(size.map(|size| size.records)),
            or_unknown(size.map(|size| amounts::bytes(size.size_bytes))),
        ];
        table.row(cells.into_iter().chain(remote).collect());
    }
    table.print()?;
    for broker in &measured.silent_nodes {
        output::note(&format!(
            "broker {broker} does not answer or is not upgraded; the sizes of its partitions are unknown"
        ));
    }
    Ok(())
}

fn to_json(topic: &TopicSummary, size: Option<&TopicTraffic>, is_current: bool) -> Value {
    json!({
        "name": topic.name, "id": topic.id, "internal": topic.internal,
        "partitions": topic.partitions, "replication_factor": topic.replication_factor,
        "without_leader": is_current.then_some(topic.without_leader),
        "under_replicated": is_current.then_some(topic.under_replicated),
        "records": size.map(|size| size.records), "size_bytes": size.map(|size| size.size_bytes),
        "last_write_ms": size.and_then(|size| size.last_write_ms), "remote_bytes": topic.remote_bytes,
    })
}
