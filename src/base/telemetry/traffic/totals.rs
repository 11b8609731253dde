//! The traffic of the whole node, and its connections by listener.

use super::flow::{AtomicFlow, Flow};
use super::requests;
use super::shards::{self, Padded, SHARDS};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

/// Everything but `connections` counts from the start of the process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// Produced by clients and fetched by consumers.
    pub clients: Flow,
    /// Fetched by this node from leaders.
    pub replication_bytes_in: u64,
    /// Fetched from this node by followers.
    pub replication_bytes_out: u64,
    /// Requests of clients. Those of other brokers do not count.
    pub requests: u64,
    /// Responses to clients that had at least one error code.
    pub errors: u64,
    /// Open connections of clients.
    pub connections: u64,
}

pub fn read() -> Totals {
    let mut totals = Totals::default();
    for Padded(shard) in &COUNTERS {
        totals.clients += shard.clients.read();
        totals.replication_bytes_in += shard.replication_bytes_in.load(Relaxed);
        totals.replication_bytes_out += shard.replication_bytes_out.load(Relaxed);
    }
    (totals.requests, totals.errors) = requests::of_clients();
    totals.connections = listeners().iter().filter(|one| !one.is_replica_listener).map(|one| one.open()).sum();
    totals
}

struct Shard {
    clients: AtomicFlow,
    replication_bytes_in: AtomicU64,
    replication_bytes_out: AtomicU64,
}

static COUNTERS: [Padded<Shard>; SHARDS] = [const {
    Padded(Shard {
        clients: AtomicFlow::new(),
        replication_bytes_in: AtomicU64::new(0),
        replication_bytes_out: AtomicU64::new(0),
    })
}; SHARDS];

pub(super) fn add_of_client(flow: Flow) {
    shards::own(&COUNTERS).clients.add(flow);
}

pub fn add_replication_in(bytes: u64) {
    if bytes > 0 {
        shards::own(&COUNTERS).replication_bytes_in.fetch_add(bytes, Relaxed);
    }
}

pub fn add_replication_out(bytes: u64) {
    shards::own(&COUNTERS).replication_bytes_out.fetch_add(bytes, Relaxed);
}

// Bound: the listeners of the node's config.
highwater_platform::per_process! {
    static LISTENERS: Mutex<Vec<Arc<ListenerConnections>>> = Mutex::new(Vec::new());
}

pub fn listeners() -> Vec<Arc<ListenerConnections>> {
    LISTENERS.lock().clone()
}

highwater_platform::per_process! {
    static CLIENT_LISTENERS_CLOSED: AtomicBool = AtomicBool::new(false);
}

pub fn set_client_listeners_closed(are_closed: bool) {
    CLIENT_LISTENERS_CLOSED.store(are_closed, Relaxed);
}

pub fn are_client_listeners_closed() -> bool {
    CLIENT_LISTENERS_CLOSED.load(Relaxed)
}

/// The connections of one listener that speaks Kafka's protocol.
pub struct ListenerConnections {
    pub name: String,
    is_replica_listener: bool,
    accepted: AtomicU64,
    open: AtomicU64,
}

impl ListenerConnections {
    /// A listener that opens again keeps its counts.
    pub fn register(name: &str, is_replica_listener: bool) -> Arc<ListenerConnections> {
        let mut listeners = LISTENERS.lock();
        if let Some(known) = listeners.iter().find(|listener| listener.name == name) {
            return known.clone();
        }
        let (accepted, open) = (AtomicU64::new(0), AtomicU64::new(0));
        let new = Arc::new(ListenerConnections { name: name.into(), is_replica_listener, accepted, open });
        listeners.push(new.clone());
        new
    }

    /// Counts a connection as open until the result is dropped.
    pub fn accept(self: &Arc<Self>) -> OpenConnection {
        self.accepted.fetch_add(1, Relaxed);
        self.open.fetch_add(1, Relaxed);
        OpenConnection(self.clone())
    }

    pub fn accepted(&self) -> u64 {
        self.accepted.load(Relaxed)
    }

    pub fn open(&self) -> u64 {
        self.open.load(Relaxed)
    }
}

pub struct OpenConnection(Arc<ListenerConnections>);

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.0.open.fetch_sub(1, Relaxed);
    }
}
