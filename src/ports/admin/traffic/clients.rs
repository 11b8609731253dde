//! The busiest clients: of one node, and summed over all nodes.

use super::rates::{self, Window};
use highwater_ids::TopicId;
use highwater_metadata::image::Image;
use highwater_proto::admin::{ClientTraffic, ListClientsRequest, Rates};
use highwater_telemetry::traffic::client_table::{self, ClientCounts};
use std::collections::BTreeMap;
use tonic::Status;

const DEFAULT_LIMIT: u32 = 50;
/// A node reports this many times the wanted clients, because a client that is busy in sum may be less so on each node.
const REPORTED_FACTOR: usize = 4;
const TOPICS_MAX: usize = 5;

/// A client's place in an order, the largest first: a rate, and then a total for the clients that are idle now.
type SortKey = fn(&ClientTraffic) -> (f64, u64);

pub(crate) fn sort_key(sort: &str) -> Result<SortKey, Status> {
    let key: SortKey = match sort {
        "" | "in" => |client| (client.rates.unwrap_or_default().bytes_in, client.bytes_in),
        "out" => |client| (client.rates.unwrap_or_default().bytes_out, client.bytes_out),
        "requests" => |client| (client.requests, client.bytes_in.saturating_add(client.bytes_out)),
        _ => return Err(Status::invalid_argument("clients can be sorted by in, out or requests")),
    };
    Ok(key)
}

/// Returns the busiest clients of this node.
pub(crate) fn local(window: &Window, image: &Image, request: &ListClientsRequest, key: SortKey) -> Vec<ClientTraffic> {
    let topic = image.topic_by_name(&request.topic).map(|topic| topic.id);
    if topic.is_none() && !request.topic.is_empty() {
        return Vec::new();
    }
    let clients = window.last.clients.values().filter_map(|client| describe(window, image, client, topic));
    busiest(clients.collect(), key, limit(request).saturating_mul(REPORTED_FACTOR))
}

/// Describes a client's whole traffic, or only that in `topic`. Returns `None` if the client has not used that topic.
fn describe(
    window: &Window,
    image: &Image,
    client: &client_table::ClientTraffic,
    topic: Option<TopicId>,
) -> Option<ClientTraffic> {
    let (none, last) = (ClientCounts::default(), &client.counts);
    let first = window.first.clients.get(&client.serial).map_or(&none, |client| &client.counts);
    let bytes_in_topic = |counts: &ClientCounts, id: TopicId| {
        counts.topics.iter().find(|topic| topic.id == id).map(|topic| (topic.bytes_in, topic.bytes_out))
    };
    let rates_in_topic = |id: TopicId| {
        let [first, last] = [first, last].map(|counts| bytes_in_topic(counts, id).unwrap_or_default());
        (window.rate(first.0, last.0), window.rate(first.1, last.1))
    };
    let (mut rates, mut totals) = (window.rates(first.flow, last.flow), (last.flow.bytes_in, last.flow.bytes_out));
    if let Some(id) = topic {
        totals = bytes_in_topic(last, id)?;
        let (bytes_in, bytes_out) = rates_in_topic(id);
        let share = |part: f64, whole: f64| if whole > 0.0 { part / whole } else { 0.0 };
        let records_in = rates.records_in * share(bytes_in, rates.bytes_in);
        let records_out = rates.records_out * share(bytes_out, rates.bytes_out);
        rates = Rates { bytes_in, bytes_out, records_in, records_out };
    }
    let weighed = last.topics.iter().map(|topic| {
        let (bytes_in, bytes_out) = rates_in_topic(topic.id);
        (bytes_in + bytes_out, topic.bytes_in.saturating_add(topic.bytes_out), topic.id)
    });
    let mut topics: Vec<_> = weighed.collect();
    topics.sort_by(|a, b| b.0.total_cmp(&a.0).then(b.1.cmp(&a.1)));
    Some(ClientTraffic {
        principal: client.key.principal.to_string(),
        client_id: client.key.client_id.to_string(),
        host: client.last_host.to_string(),
        rates: Some(rates),
        requests: window.rate(first.requests, last.requests),
        throttled_ms: window.rate(first.throttle_ms, last.throttle_ms),
        bytes_in: totals.0,
        bytes_out: totals.1,
        topics: topics.iter().filter_map(|(.., id)| Some(image.topic(*id)?.name.clone())).take(TOPICS_MAX).collect(),
    })
}

/// Sums the reports of all nodes by principal and client id. The node where a client is busiest names its host and its
/// first topics.
pub(crate) fn merge(reported: Vec<ClientTraffic>, request: &ListClientsRequest, key: SortKey) -> Vec<ClientTraffic> {
    let mut sums: BTreeMap<(String, String), ClientTraffic> = BTreeMap::new();
    for client in busiest(reported, key, usize::MAX) {
        let name = (client.principal.clone(), client.client_id.clone());
        let Some(sum) = sums.get_mut(&name) else {
            sums.insert(name, client);
            continue;
        };
        rates::add(&mut sum.rates, client.rates);
        sum.requests += client.requests;
        sum.throttled_ms += client.throttled_ms;
        sum.bytes_in = sum.bytes_in.saturating_add(client.bytes_in);
        sum.bytes_out = sum.bytes_out.saturating_add(client.bytes_out);
        for topic in client.topics {
            if sum.topics.len() < TOPICS_MAX && !sum.topics.contains(&topic) {
                sum.topics.push(topic);
            }
        }
    }
    busiest(sums.into_values().collect(), key, limit(request))
}

fn busiest(mut clients: Vec<ClientTraffic>, key: SortKey, limit: usize) -> Vec<ClientTraffic> {
    clients.sort_by(|a, b| {
        let (of_a, of_b) = (key(a), key(b));
        let by_load = of_b.0.total_cmp(&of_a.0).then(of_b.1.cmp(&of_a.1)).then(b.bytes_out.cmp(&a.bytes_out));
        by_load.then_with(|| (&a.client_id, &a.principal).cmp(&(&b.client_id, &b.principal)))
    });
    clients.truncate(limit);
    clients
}

fn limit(request: &ListClientsRequest) -> usize {
    (if request.limit == 0 { DEFAULT_LIMIT } else { request.limit }) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_of_several_nodes_is_ranked_by_its_sum() {
        let client = |(id, topic, bytes_in): (&str, &str, f64)| ClientTraffic {
            client_id: id.into(),
            topics: vec![topic.into()],
            rates: Some(Rates { bytes_in, ..Rates::default() }),
            ..ClientTraffic::default()
        };
        let reported = [("one", "a", 5.0), ("spread", "a", 3.0), ("spread", "b", 4.0), ("quiet", "a", 1.0)].map(client);
        let request = ListClientsRequest { limit: 2, ..ListClientsRequest::default() };
        let merged = merge(reported.to_vec(), &request, sort_key("").unwrap());
        let listed: Vec<_> = merged.iter().map(|one| (&*one.client_id, one.rates.unwrap().bytes_in)).collect();
        assert_eq!(listed, [("spread", 7.0), ("one", 5.0)]);
        assert_eq!(merged[0].topics, ["b", "a"]);
    }
}
