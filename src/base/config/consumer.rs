//! The configs of groups of the consumer protocol (KIP-848).

use super::bounded::SessionKeys;
use super::declare::*;
use super::definition::Kind;

pub const SESSION_KEYS: SessionKeys = [SESSION_TIMEOUT, HEARTBEAT_INTERVAL];

const POLICIES: Kind = Kind::OneOfAnyCase(&["bidirectional", "upgrade", "downgrade", "disabled"]);

configs! {
    GROUP_CONFIGS: Group;
    /// Silence after which a member of the consumer protocol is out of the group.
    SESSION_TIMEOUT: i32 = define("consumer.session.timeout.ms", "45000", POSITIVE)
        .on_brokers("group.consumer.session.timeout.ms")
        .within(MIN_SESSION_TIMEOUT, MAX_SESSION_TIMEOUT);
    /// How often members of the consumer protocol are told to send heartbeats (Kafka: 5000).
    HEARTBEAT_INTERVAL: i32 = define("consumer.heartbeat.interval.ms", "3000", POSITIVE)
        .on_brokers("group.consumer.heartbeat.interval.ms")
        .within(MIN_HEARTBEAT_INTERVAL, MAX_HEARTBEAT_INTERVAL);
}

configs! {
    BROKER_CONFIGS: Broker;
    /// The shortest session timeout that a group of the consumer protocol may be given (Kafka: 45000).
    MIN_SESSION_TIMEOUT: i32 = define("group.consumer.min.session.timeout.ms", "6000", POSITIVE);
    /// The longest session timeout that a group of the consumer protocol may be given.
    MAX_SESSION_TIMEOUT: i32 = define("group.consumer.max.session.timeout.ms", "60000", POSITIVE);
    /// The shortest heartbeat interval that a group may be given (Kafka: 5000).
    MIN_HEARTBEAT_INTERVAL: i32 = define("group.consumer.min.heartbeat.interval.ms", "1000", POSITIVE);
    /// The longest heartbeat interval that a group may be given.
    MAX_HEARTBEAT_INTERVAL: i32 = define("group.consumer.max.heartbeat.interval.ms", "15000", POSITIVE);
    /// The most members one group of the consumer protocol may have (Kafka: without limit).
    GROUP_SIZE_MAX: usize = define("group.consumer.max.size", "5000", POSITIVE);
    /// Whether a live group passes from the classic protocol to the consumer protocol (upgrade) and back (downgrade).
    MIGRATION_POLICY: String = define("group.consumer.migration.policy", "bidirectional", POLICIES);
}
