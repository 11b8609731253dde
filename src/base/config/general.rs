//! The broker configs of the node, the controller and new topics. If a default differs from Apache Kafka's, its text
//! says so.

use super::declare::*;
use std::time::Duration;

/// The most data threads of a node.
pub const DATA_THREADS_MAX: usize = 64;

configs! {
    BROKER_CONFIGS: Broker;
    /// Create a topic when a client asks for the metadata of one that is missing.
    AUTO_CREATE_TOPICS: bool = define("auto.create.topics.enable", "true", BOOLEAN);
    /// Hand leadership back to the preferred replica once it is in sync and settled.
    AUTO_LEADER_REBALANCE: bool = define("auto.leader.rebalance.enable", "true", BOOLEAN);
    /// How often a broker tells the controller that it is alive (Kafka: 2000).
    BROKER_HEARTBEAT_INTERVAL: Duration = define("broker.heartbeat.interval.ms", "100", int(10, 60_000));
    /// Silence after which the controller fences a broker (Kafka: 9000).
    BROKER_SESSION_TIMEOUT: Duration = define("broker.session.timeout.ms", "1500", int(200, 600_000));
    /// Replicas of a topic that asks for the default; -1 means the smaller of 3 and the registered brokers (Kafka: 1).
    DEFAULT_REPLICATION_FACTOR: i16 = define("default.replication.factor", "-1", int(-1, 32_767));
    /// Allow DeleteTopics.
    DELETE_TOPIC_ENABLE: bool = define("delete.topic.enable", "true", BOOLEAN);
    /// Partitions of a topic that asks for the default.
    NUM_PARTITIONS: i32 = define("num.partitions", "1", POSITIVE);
    /// Threads that serve clients and followers; 0 means one for each core and each 64 MiB of memory, at most 64.
    /// Lower it on shared cores.
    DATA_THREADS: usize = define("highwater.data.threads", "0", int(0, 64));
    /// How long a broker that is cut off from most nodes closes its client listeners each time; 0 means that it never does.
    ISOLATED_CLOSE: Duration = define("highwater.isolated.close.ms", "10000", int(0, I32));
    /// How long DNS caches may hold a node's former address. A restarted node stays unready and hidden from clients for
    /// this long, unless a partition needs it. With any value above 0, a stopping broker keeps its address for 3 seconds.
    DNS_CACHE: Duration = define("highwater.dns.cache.ms", "0", int(0, 600_000));
    /// How long after the last node's upgrade the controller finalizes it by itself; -1 leaves that to an operator.
    FINALIZE_AFTER: Option<Duration> = define("highwater.upgrade.finalize.after.ms", "-1", int(-1, 365 * 86_400_000));
    /// Clients that /metrics lists: those with the most recent traffic; the rest is counted together.
    METRICS_CLIENTS_MAX: usize = define("highwater.metrics.clients.max", "20", int(0, 1_000));
    /// Topics that /metrics lists: the busiest for traffic, the largest for size; the rest is counted together.
    METRICS_TOPICS_MAX: usize = define("highwater.metrics.topics.max", "100", int(0, 10_000));
    /// A request that takes this long is logged; waits for new records or group members do not count. -1 logs none.
    SLOW_REQUEST_MS: Option<u64> = define("highwater.slow.request.ms", "1000", int(-1, I32)).dynamic();
}
