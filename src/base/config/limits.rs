//! Broker configs that limit clients.

use super::declare::*;
use super::definition::Kind;
use std::time::Duration;

/// The least memory within which a node can keep.
pub const MEMORY_BYTES_MIN: usize = 128 << 20;

configs! {
    BROKER_CONFIGS: Broker;
    /// Idle time after which a client's connection is closed.
    CONNECTIONS_MAX_IDLE: Duration = define("connections.max.idle.ms", "600000", at_least(1_000));
    /// Like quota.window.num, for controller_mutation_rate.
    CONTROLLER_QUOTA_WINDOW_NUM: u64 = define("controller.quota.window.num", "11", POSITIVE);
    /// Length of a window of controller_mutation_rate.
    CONTROLLER_QUOTA_WINDOW_SECONDS: u64 = define("controller.quota.window.size.seconds", "1", POSITIVE);
    /// The memory of the node, from which all buffers, caches and tables get their shares. -1 means the limit of the
    /// node's cgroup, or else the memory of the machine.
    MEMORY_MAX_BYTES: Option<usize> =
        define("highwater.memory.max.bytes", "-1", Kind::IntOrAuto { min: MEMORY_BYTES_MIN as i64, max: i64::MAX });
    /// How long a request may take to arrive, counted from its first byte.
    REQUEST_RECEIVE_TIMEOUT: Duration = define("highwater.request.receive.timeout.ms", "60000", POSITIVE);
    /// The most connections of clients that a broker accepts in a second.
    MAX_CONNECTION_CREATION_RATE: u32 = define("max.connection.creation.rate", "2147483647", POSITIVE).dynamic();
    /// The most connections per listener (Kafka: 2147483647 in all).
    MAX_CONNECTIONS: usize = define("max.connections", "10000", POSITIVE).dynamic();
    /// The most connections from one address. -1 means half of max.connections, but at least 100, on listeners with TLS
    /// or SASL, and only max.connections on others (Kafka: 2147483647).
    MAX_CONNECTIONS_PER_IP: Option<usize> =
        define("max.connections.per.ip", "-1", Kind::IntOrAuto { min: 0, max: I32 }).dynamic();
    /// Addresses or host names with a limit of their own in place of max.connections.per.ip.
    PER_IP_OVERRIDES: String = define("max.connections.per.ip.overrides", "", Kind::AddressCounts).dynamic();
    /// The most fetch sessions kept for clients.
    FETCH_SESSIONS_MAX: usize = define("max.incremental.fetch.session.cache.slots", "1000", int(0, I32));
    /// A client that was idle may use the quota of this many windows at once.
    QUOTA_WINDOW_NUM: u64 = define("quota.window.num", "11", POSITIVE);
    /// Length of a window of client quotas.
    QUOTA_WINDOW_SECONDS: u64 = define("quota.window.size.seconds", "1", POSITIVE);
    /// The kernel's receive buffer for each client, on a node with less than 4 GiB of memory. With -1, and on larger
    /// nodes, the kernel chooses.
    SOCKET_RECEIVE_BUFFER_BYTES: Option<usize> = define("socket.receive.buffer.bytes", "102400", INT).dynamic();
    /// The largest request accepted. Unless this is set, it is at most a sixteenth of the node's memory.
    SOCKET_REQUEST_MAX_BYTES: usize = define("socket.request.max.bytes", "104857600", int(1_024, I32));
}
