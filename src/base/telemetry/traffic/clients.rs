//! The traffic of clients. Each connection counts for itself, and a reader moves these counts into the table.

use super::client_table::{ClientCounts, ClientKey, ClientTable, ClientTopic, ClientTraffic};
use super::flow::Flow;
use super::{topics, totals};
use highwater_ids::TopicPartition;
use highwater_platform::clock;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, LazyLock, OnceLock, Weak};

/// Longer principals and client ids are cut.
const NAME_BYTES_MAX: usize = 256;

/// Bound: the open connections.
static CONNECTIONS: Mutex<BTreeMap<u64, Weak<ConnectionTraffic>>> = Mutex::new(BTreeMap::new());
/// Invariant: a connection's own lock is taken before this one.
static TABLE: LazyLock<Mutex<ClientTable>> = LazyLock::new(Mutex::default);

/// Returns the clients of the table, in no order. Visits every open connection, so call it about once a second at most.
/// [`topics::name_of`] has the names of their topics; deleted topics are left out.
pub fn read() -> Vec<ClientTraffic> {
    let connections: Vec<_> = CONNECTIONS.lock().values().filter_map(Weak::upgrade).collect();
    for connection in connections {
        connection.move_to_table(&mut connection.pending.lock());
    }
    // Only the copy is made under the lock, because connections that close wait for it.
    let mut clients: Vec<ClientTraffic> = TABLE.lock().clients().cloned().collect();
    for client in &mut clients {
        client.counts.topics.retain(|topic| topics::name_of(topic.id).is_some());
    }
    clients
}

/// The open connections of one client, and the memory that they hold.
#[derive(Clone, Debug)]
pub struct ClientMemory {
    pub key: ClientKey,
    pub host: IpAddr,
    pub connections: u64,
    pub bytes: u64,
}

/// Returns the clients that hold the most memory, the largest first. Visits every open connection.
pub fn largest_in_memory(count: usize) -> Vec<ClientMemory> {
    let connections: Vec<_> = CONNECTIONS.lock().values().filter_map(Weak::upgrade).collect();
    let mut sums: BTreeMap<(ClientKey, IpAddr), (u64, u64)> = BTreeMap::new();
    for connection in connections {
        let sum = sums.entry((connection.client(), connection.host)).or_default();
        *sum = (sum.0 + 1, sum.1 + connection.memory_bytes.load(Relaxed));
    }
    let client = |((key, host), (connections, bytes))| ClientMemory { key, host, connections, bytes };
    let mut clients: Vec<_> = sums.into_iter().map(client).collect();
    clients.sort_by_key(|client| std::cmp::Reverse(client.bytes));
    clients.truncate(count);
    clients
}

/// Returns the clients of the table that have started the most producers and consumers, the largest number first.
pub fn with_most_starts(count: usize) -> Vec<ClientTraffic> {
    let table = TABLE.lock();
    let mut clients: Vec<_> = table.clients().filter(|client| client.counts.starts > 0).collect();
    clients.sort_by_key(|client| std::cmp::Reverse(client.counts.starts));
    clients.into_iter().take(count).cloned().collect()
}

/// The counts of one connection that are not in the table yet.
#[derive(Debug)]
pub struct ConnectionTraffic {
    /// `None` for a connection of another broker, which stays out of the table.
    number: Option<u64>,
    host: IpAddr,
    /// The name and the version of the client's software (KIP-511).
    software: OnceLock<(String, String)>,
    memory_bytes: AtomicU64,
    pending: Mutex<Pending>,
}

#[derive(Debug, Default)]
struct Pending {
    key: ClientKey,
    counts: ClientCounts,
    last_partition: Option<TopicPartition>,
}

impl ConnectionTraffic {
    pub fn new(host: IpAddr, is_client: bool) -> Arc<ConnectionTraffic> {
        static NUMBERS: AtomicU64 = AtomicU64::new(0);
        let number = is_client.then(|| NUMBERS.fetch_add(1, Relaxed));
        let new = Arc::new(ConnectionTraffic {
            number,
            host: host.to_canonical(),
            software: OnceLock::new(),
            memory_bytes: AtomicU64::new(0),
            pending: Mutex::default(),
        });
        if let Some(number) = number {
            CONNECTIONS.lock().insert(number, Arc::downgrade(&new));
        }
        new
    }

    /// Names the connection's principal, once it is known.
    pub fn set_principal(&self, principal: &str) {
        self.pending.lock().key.principal = cut(principal).into();
    }

    /// Names a client that has not logged in yet. Its requests do not count.
    pub fn set_client_id(&self, client_id: &str) {
        self.pending.lock().key.client_id = cut(client_id).into();
    }

    /// Names the client's software. The first name counts.
    pub fn set_software(&self, name: &str, version: &str) {
        self.software.get_or_init(|| (cut(name).to_string(), cut(version).to_string()));
    }

    /// Returns the name and the version of the client's software. Both are empty if the client has not told them.
    pub fn software(&self) -> (String, String) {
        self.software.get().cloned().unwrap_or_default()
    }

    /// Counts a request. The connection's traffic belongs to this client id from now on.
    pub fn add_request(&self, client_id: &str) {
        let mut pending = self.pending.lock();
        if *pending.key.client_id != *cut(client_id) {
            self.move_to_table(&mut pending);
            pending.key.client_id = cut(client_id).into();
        }
        pending.counts.requests += 1;
    }

    /// Counts records that the client wrote or read, also in the node's totals.
    pub fn add_records(&self, partition: TopicPartition, flow: Flow) {
        totals::add_of_client(flow);
        let mut pending = self.pending.lock();
        pending.last_partition = Some(partition);
        let counts = &mut pending.counts;
        counts.flow += flow;
        // The list is emptied by each reader, and the busiest topics are the likeliest to get in first.
        counts.add_topic(ClientTopic { id: partition.topic, bytes_in: flow.bytes_in, bytes_out: flow.bytes_out });
    }

    /// Notes the memory of the connection, its requests and its unwritten responses.
    pub fn set_memory(&self, bytes: usize) {
        self.memory_bytes.store(bytes as u64, Relaxed);
    }

    /// Counts a request with which the client begins a producer, or looks for the coordinator of a group.
    pub fn add_start(&self) {
        self.pending.lock().counts.starts += 1;
    }

    pub fn add_throttle(&self, time_ms: u64) {
        self.pending.lock().counts.throttle_ms += time_ms;
    }

    pub fn client(&self) -> ClientKey {
        self.pending.lock().key.clone()
    }

    /// Returns the partition whose records were counted last.
    pub fn last_partition(&self) -> Option<TopicPartition> {
        self.pending.lock().last_partition
    }

    fn move_to_table(&self, pending: &mut Pending) {
        if self.number.is_some() && !pending.counts.is_empty() {
            TABLE.lock().add(&pending.key, self.host, &pending.counts, clock::wall_ms());
        }
        // The list keeps its memory, so that the next request allocates none.
        let mut topics = std::mem::take(&mut pending.counts).topics;
        topics.clear();
        pending.counts.topics = topics;
    }
}

impl Drop for ConnectionTraffic {
    fn drop(&mut self) {
        if let Some(number) = self.number {
            CONNECTIONS.lock().remove(&number);
            self.move_to_table(&mut self.pending.lock());
        }
    }
}

fn cut(name: &str) -> &str {
    &name[..name.floor_char_boundary(NAME_BYTES_MAX)]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::traffic::topics::TopicCounters;
    use highwater_ids::TopicId;
    use highwater_platform::random;
    use std::net::Ipv4Addr;

    #[test]
    fn open_and_closed_connections_add_up_by_client_id() {
        let id = TopicId(random::uuid());
        let topic = TopicCounters::of(id, &"orders".into());
        let produce = |client_id: &str| {
            let connection = ConnectionTraffic::new(Ipv4Addr::LOCALHOST.into(), true);
            connection.set_principal("User:adds-up");
            connection.add_request(client_id);
            connection.add_records(TopicPartition::new(id, 0), Flow::produced(100, 1));
            connection
        };
        let counts_of = |client_id: &str| {
            let key = ClientKey { principal: "User:adds-up".into(), client_id: client_id.into() };
            read().into_iter().find(|client| client.key == key).expect("in the table").counts
        };
        drop(produce("app"));
        let open = produce("app");
        assert_eq!(counts_of("app").topics, [ClientTopic { id, bytes_in: 200, bytes_out: 0 }]);
        open.add_request(&"中".repeat(1_000));
        assert_eq!((counts_of("app").requests, counts_of(&"中".repeat(85)).requests), (2, 1));
        drop(topic);
        assert_eq!((counts_of("app").flow, counts_of("app").topics), (Flow::produced(200, 2), Vec::new()));
    }
}
