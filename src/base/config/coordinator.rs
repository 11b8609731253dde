//! The broker configs of the group coordinator: classic groups, offsets, lag and limits.

use super::declare::*;
use std::time::Duration;

configs! {
    BROKER_CONFIGS: Broker;
    /// How long a new group waits for more members before its first rebalance.
    INITIAL_DELAY_MS: u64 = define("group.initial.rebalance.delay.ms", "3000", int(0, I32));
    /// The longest session timeout a member may ask for.
    MAX_SESSION_TIMEOUT_MS: u64 = define("group.max.session.timeout.ms", "1800000", POSITIVE);
    /// The most members one group may have (Kafka: without limit).
    GROUP_MAX_SIZE: usize = define("group.max.size", "5000", POSITIVE);
    /// The shortest session timeout a member may ask for.
    MIN_SESSION_TIMEOUT_MS: u64 = define("group.min.session.timeout.ms", "6000", POSITIVE);

    /// The most groups that have configs of their own.
    CONFIGURED_GROUPS_MAX: usize = define("highwater.configured.groups.max", "10000", POSITIVE);
    /// Length of a consumer group's id.
    GROUP_ID_MAX_BYTES: usize = define("highwater.group.id.max.bytes", "4096", int(255, 32_767));
    /// How often the lag of consumer groups is measured.
    LAG_INTERVAL: Duration = define("highwater.group.lag.interval.ms", "5000", int(500, 3_600_000));
    /// Partitions, and groups, whose lag /metrics lists: those that are furthest behind; the rest is counted.
    LAG_METRICS_MAX: usize = define("highwater.group.lag.metrics.max", "1000", int(0, 100_000));
    /// The most offsets whose lag one broker measures. Unless it is set, the node's memory may allow fewer.
    LAG_OFFSETS_MAX: usize = define("highwater.group.lag.offsets.max", "200000", int(1, 10_000_000));
    /// Size of all members of one consumer group, with their subscriptions and assignments.
    GROUP_MAX_BYTES: usize = define("highwater.group.max.bytes", "16777216", int(1_024, 268_435_456));
    /// Size of one member of a consumer group, with its subscription and its assignment.
    MEMBER_MAX_BYTES: usize = define("highwater.group.member.max.bytes", "4194304", int(1_024, 67_108_864));
    /// The most protocols, such as assignors, that a member of a classic group may offer.
    MEMBER_PROTOCOLS_MAX: usize = define("highwater.group.member.protocols.max", "64", int(1, 1_024));
    /// Size of all members of the consumer groups that one broker coordinates. Beyond it no member may join. Unless it
    /// is set, the node's share of memory for groups may allow less.
    MEMORY_MAX_BYTES: usize = define("highwater.group.memory.max.bytes", "536870912", at_least(1_024));
    /// Length of a member id, a protocol type or a protocol's name in a consumer group.
    NAME_MAX_BYTES: usize = define("highwater.group.name.max.bytes", "1024", int(512, 8_192));
    /// Length of a topic pattern in a subscription. Compiled, it may take 256 times as much.
    PATTERN_MAX_BYTES: usize = define("highwater.group.pattern.max.bytes", "4096", int(256, 65_536));
    /// The most different topic patterns in one consumer group.
    PATTERNS_MAX: usize = define("highwater.group.patterns.max", "256", int(1, 100_000));
    /// The most consumer groups in one partition of __consumer_offsets. Groups without members and offsets give way.
    GROUPS_PER_PARTITION_MAX: usize = define("highwater.groups.per.partition.max", "10000", int(1, 10_000_000));

    /// The largest metadata string committed with an offset.
    OFFSET_METADATA_MAX_BYTES: usize = define("offset.metadata.max.bytes", "4096", int(0, I32));
    /// How long a commit may wait for its replicas.
    OFFSETS_COMMIT_TIMEOUT: Duration = define("offsets.commit.timeout.ms", "5000", POSITIVE);
    /// How often empty groups and old offsets are looked for.
    OFFSETS_RETENTION_CHECK_INTERVAL_MS: u32 = define("offsets.retention.check.interval.ms", "600000", POSITIVE);
    /// How long offsets of an empty group are kept.
    OFFSETS_RETENTION_MINUTES: i64 = define("offsets.retention.minutes", "10080", POSITIVE);
    /// Partitions of __consumer_offsets.
    OFFSETS_TOPIC_PARTITIONS: i32 = define("offsets.topic.num.partitions", "50", POSITIVE);
    /// Replicas of __consumer_offsets, at most the registered brokers.
    OFFSETS_TOPIC_REPLICATION_FACTOR: i16 = define("offsets.topic.replication.factor", "3", int(1, 32_767));
    /// Segment size of __consumer_offsets (Kafka: 104857600). A segment above 1 MiB rolls earlier once it is half of
    /// its partition.
    OFFSETS_TOPIC_SEGMENT_BYTES: i64 = define("offsets.topic.segment.bytes", "16777216", int(1_024, I32));
}
