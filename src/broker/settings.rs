//! Reads settings of the node's parts from its broker configs.

use highwater_config::node::NodeConfig;
use highwater_platform::tls::connector::Connector;
use highwater_replica::config::ReplicaConfig;
use highwater_tier::bucket::Bucket;
use std::time::Duration;

/// Returns a broker config that is a time in milliseconds.
pub fn millis(config: &NodeConfig, name: &str) -> Duration {
    Duration::from_millis(u64::try_from(config.kafka.int(name)).unwrap_or(0))
}

pub fn session_timeout(config: &NodeConfig) -> Duration {
    millis(config, "broker.session.timeout.ms")
}

pub fn replica_config(config: &NodeConfig, connector: Connector, bucket: Option<Bucket>) -> ReplicaConfig {
    let millis = |name| millis(config, name);
    let bytes = |name| usize::try_from(config.kafka.int(name)).unwrap_or(0);
    ReplicaConfig {
        lag_time_max: millis("replica.lag.time.max.ms"),
        fetch_bytes_max: bytes("replica.fetch.response.max.bytes"),
        fetch_partition_bytes_max: bytes("replica.fetch.max.bytes"),
        fetch_wait_max: millis("replica.fetch.wait.max.ms"),
        retention_check_interval: millis("log.retention.check.interval.ms"),
        throttled_rate: config.kafka.int("follower.replication.throttled.rate"),
        leader_throttled_rate: config.kafka.int("leader.replication.throttled.rate"),
        scrub_bytes_per_second: u64::try_from(config.kafka.int("highwater.scrub.bytes.per.second")).unwrap_or(0),
        scrub_interval: millis("highwater.scrub.interval.ms"),
        stray_retention_ms: config.kafka.int("highwater.stray.retention.ms"),
        connector,
        bucket,
    }
}
