//! The bounded table of clients. When it is full, the clients with the least recent traffic leave it.

use super::flow::Flow;
use highwater_ids::TopicId;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

/// The clients that stay when the table is pruned. It is pruned when it holds a quarter more.
const CLIENTS_KEPT: usize = 2_000;
/// The most topics that are listed for one client.
const TOPICS_MAX: usize = 32;
/// Traffic loses half of its weight in this time.
const HALF_LIFE_MS: f64 = 300_000.0;
/// A request weighs as much as this many bytes, so that a client without records can be busy too.
const REQUEST_WEIGHT: f64 = 100.0;

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClientKey {
    /// Such as `User:alice`. Both texts come from users, and are cut to 256 bytes.
    pub principal: Arc<str>,
    pub client_id: Arc<str>,
}

/// A client's counts since it entered the table.
#[derive(Clone, Debug, PartialEq)]
pub struct ClientTraffic {
    pub key: ClientKey,
    /// Changes if the client left the table and came back. Its counts then began at zero again.
    pub serial: u64,
    pub last_host: IpAddr,
    /// When traffic of the client was last added to the table, in milliseconds since 1970.
    pub last_seen_ms: i64,
    pub counts: ClientCounts,
    /// Recent traffic, as of `last_seen_ms`.
    weight: f64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientCounts {
    pub flow: Flow,
    pub requests: u64,
    /// Requests for a producer id or a coordinator. Producers and groups outlive the client's connections.
    pub starts: u64,
    /// The time for which quotas muted the client's connections.
    pub throttle_ms: u64,
    /// At most [`TOPICS_MAX`]. For a client with more topics, the bytes are lower bounds.
    pub topics: Vec<ClientTopic>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientTopic {
    pub id: TopicId,
    /// Written by the client.
    pub bytes_in: u64,
    /// Read by the client.
    pub bytes_out: u64,
}

impl ClientCounts {
    pub(super) fn is_empty(&self) -> bool {
        self.requests == 0 && self.starts == 0 && self.throttle_ms == 0 && self.flow == Flow::default()
    }

    /// Adds bytes of a topic. Returns false if the topic is new and the list is full.
    pub(super) fn add_topic(&mut self, more: ClientTopic) -> bool {
        if let Some(known) = self.topics.iter_mut().find(|topic| topic.id == more.id) {
            known.bytes_in += more.bytes_in;
            known.bytes_out += more.bytes_out;
        } else if self.topics.len() < TOPICS_MAX {
            self.topics.push(more);
        } else {
            return false;
        }
        true
    }

    fn add(&mut self, more: &ClientCounts) {
        self.flow += more.flow;
        self.requests += more.requests;
        self.starts += more.starts;
        self.throttle_ms += more.throttle_ms;
        for topic in &more.topics {
            if self.add_topic(*topic) {
                continue;
            }
            // A topic in use replaces the smallest one that is not, or one that is smaller than its new bytes alone.
            let bytes = |topic: &ClientTopic| topic.bytes_in + topic.bytes_out;
            let is_in_use = |known: &ClientTopic| more.topics.iter().any(|used| used.id == known.id);
            let weakest = self.topics.iter_mut().filter(|known| bytes(known) < bytes(topic) || !is_in_use(known));
            if let Some(weakest) = weakest.min_by_key(|known| bytes(known)) {
                *weakest = *topic;
            }
        }
    }
}

impl ClientTraffic {
    fn weight_at(&self, now_ms: i64) -> f64 {
        self.weight * (-(now_ms.saturating_sub(self.last_seen_ms).max(0) as f64) / HALF_LIFE_MS).exp2()
    }
}

#[derive(Default)]
pub(super) struct ClientTable {
    clients: HashMap<ClientKey, ClientTraffic>,
    serials: u64,
}

impl ClientTable {
    pub(crate) fn add(&mut self, key: &ClientKey, host: IpAddr, counts: &ClientCounts, now_ms: i64) {
        let client = self.clients.entry(key.clone()).or_insert_with(|| {
            self.serials += 1;
            let (key, serial, counts) = (key.clone(), self.serials, ClientCounts::default());
            ClientTraffic { key, serial, last_host: host, last_seen_ms: now_ms, counts, weight: 0.0 }
        });
        client.weight = client.weight_at(now_ms) + counts.flow.bytes() as f64 + counts.requests as f64 * REQUEST_WEIGHT;
        (client.last_host, client.last_seen_ms) = (host, now_ms);
        client.counts.add(counts);
        if self.clients.len() > CLIENTS_KEPT + CLIENTS_KEPT / 4 {
            self.prune(now_ms);
        }
    }

    /// Removes many clients at once, so that a flood of new ids does not cost a search each.
    fn prune(&mut self, now_ms: i64) {
        let mut clients: Vec<_> = self.clients.drain().map(|(_, client)| (client.weight_at(now_ms), client)).collect();
        clients.select_nth_unstable_by(CLIENTS_KEPT, |a, b| b.0.total_cmp(&a.0));
        self.clients.extend(clients.into_iter().take(CLIENTS_KEPT).map(|(_, client)| (client.key.clone(), client)));
    }

    pub(crate) fn clients(&self) -> impl Iterator<Item = &ClientTraffic> {
        self.clients.values()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;

    fn add(table: &mut ClientTable, id: &str, bytes: u64, now_ms: i64) {
        let key = ClientKey { principal: "User:a".into(), client_id: id.into() };
        let counts = ClientCounts { flow: Flow::produced(bytes, 1), requests: 1, ..ClientCounts::default() };
        table.add(&key, Ipv4Addr::LOCALHOST.into(), &counts, now_ms);
    }

    fn bytes_of(table: &ClientTable, id: &str) -> Option<u64> {
        table.clients().find(|client| &*client.key.client_id == id).map(|client| client.counts.flow.bytes_in)
    }

    #[test]
    fn a_flood_of_new_ids_pushes_out_idle_clients_but_no_busy_one() {
        let (mut table, hours_later) = (ClientTable::default(), 36_000_000);
        add(&mut table, "once busy", 1 << 30, 0);
        add(&mut table, "busy", 10_000, hours_later);
        (0..20_000).for_each(|n| add(&mut table, &n.to_string(), 100, hours_later + n));
        assert!(table.clients().count() <= CLIENTS_KEPT + CLIENTS_KEPT / 4);
        assert_eq!((bytes_of(&table, "busy"), bytes_of(&table, "once busy")), (Some(10_000), None));
    }

    #[test]
    fn a_new_topic_replaces_the_smallest_one_that_is_not_in_use() {
        let topic = |n: u64| ClientTopic { id: TopicId(uuid::Uuid::from_u128(n.into())), bytes_in: n, bytes_out: 0 };
        let of = |topics: Vec<ClientTopic>| ClientCounts { topics, ..ClientCounts::default() };
        let mut counts = of((10..).take(TOPICS_MAX).map(topic).collect());
        counts.add(&of(vec![topic(1), topic(10)]));
        let bytes: Vec<u64> = counts.topics.iter().map(|topic| topic.bytes_in).collect();
        assert_eq!((bytes.len(), &bytes[..3]), (TOPICS_MAX, &[20, 1, 12][..]));
    }
}
