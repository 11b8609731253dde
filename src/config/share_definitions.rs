//! The names and definitions of the configs of share groups (KIP-932) and their dead letters (KIP-1191).

use super::definition::{Definition, Effect, Kind};

pub const SESSION_TIMEOUT: &str = "share.session.timeout.ms";
pub const HEARTBEAT_INTERVAL: &str = "share.heartbeat.interval.ms";
pub const LOCK_DURATION: &str = "share.record.lock.duration.ms";
pub const DELIVERY_COUNT_LIMIT: &str = "share.delivery.count.limit";
pub const RECORD_LOCKS_MAX: &str = "share.partition.max.record.locks";
pub const OFFSET_RESET: &str = "share.auto.offset.reset";
pub const ISOLATION_LEVEL: &str = "share.isolation.level";
pub const RENEW_ENABLE: &str = "share.renew.acknowledge.enable";
pub const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
pub const DEAD_LETTER_COPY: &str = "errors.deadletterqueue.copy.record.enable";

/// A topic config.
pub const ACCEPTS_DEAD_LETTERS: &str = "errors.deadletterqueue.group.enable";

pub const DEAD_LETTER_PREFIX: &str = "errors.deadletterqueue.topic.name.prefix";
pub const DEAD_LETTER_AUTO_CREATE: &str = "errors.deadletterqueue.auto.create.topics.enable";
pub const GROUP_SIZE_MAX: &str = "group.share.max.size";
pub const SESSIONS_MAX: &str = "group.share.max.share.sessions";

const POSITIVE: Kind = Kind::Int { min: 1, max: i32::MAX as i64 };
const DELIVERIES: Kind = Kind::Int { min: 1, max: 10_000 };
/// The stored state of a partition has up to two runs for each unfinished record, and must fit into one batch.
const LOCKS: Kind = Kind::Int { min: 1, max: 10_000 };

const fn define(name: &'static str, default: &'static str, kind: Kind, doc: &'static str) -> Definition {
    Definition { name, default, kind, doc, broker_synonym: None, effect: Effect::Works }
}

const SESSION: Definition = define(
    "group.share.session.timeout.ms",
    "45000",
    POSITIVE,
    "Silence after which a member is out of its share group.",
);
const HEARTBEAT: Definition = define(
    "group.share.heartbeat.interval.ms",
    "5000",
    POSITIVE,
    "How often members of a share group are told to send heartbeats.",
);
const LOCK: Definition = define(
    "group.share.record.lock.duration.ms",
    "30000",
    POSITIVE,
    "How long a member of a share group may hold a record before it is delivered again.",
);
const DELIVERY_LIMIT: Definition = define(
    "group.share.delivery.count.limit",
    "5",
    DELIVERIES,
    "Deliveries of a record after which a share group gives it up.",
);
const RECORD_LOCKS: Definition = define(
    "group.share.partition.max.record.locks",
    "2000",
    LOCKS,
    "The most unfinished records that a share group may have in one partition.",
);

const LOWEST: &str = "The lowest value that a share group may set for itself.";
const HIGHEST: &str = "The highest value that a share group may set for itself.";

pub(super) const BROKER_DEFINITIONS: &[Definition] = &[
    SESSION,
    define("group.share.min.session.timeout.ms", "45000", POSITIVE, LOWEST),
    define("group.share.max.session.timeout.ms", "60000", POSITIVE, HIGHEST),
    HEARTBEAT,
    define("group.share.min.heartbeat.interval.ms", "5000", POSITIVE, LOWEST),
    define("group.share.max.heartbeat.interval.ms", "15000", POSITIVE, HIGHEST),
    LOCK,
    define("group.share.min.record.lock.duration.ms", "15000", POSITIVE, LOWEST),
    define("group.share.max.record.lock.duration.ms", "60000", POSITIVE, HIGHEST),
    DELIVERY_LIMIT,
    define("group.share.min.delivery.count.limit", "2", DELIVERIES, LOWEST),
    define("group.share.max.delivery.count.limit", "10", DELIVERIES, HIGHEST),
    RECORD_LOCKS,
    define("group.share.min.partition.max.record.locks", "100", LOCKS, LOWEST),
    define("group.share.max.partition.max.record.locks", "4000", LOCKS, HIGHEST),
    define(GROUP_SIZE_MAX, "200", POSITIVE, "The most members one share group may have."),
    define(
        SESSIONS_MAX,
        "2000",
        POSITIVE,
        "The most share sessions on this broker. Each member that it serves has one.",
    ),
    define(DEAD_LETTER_PREFIX, "dlq.", Kind::Text, "The name of every dead-letter topic must begin with this."),
    define(
        DEAD_LETTER_AUTO_CREATE,
        "false",
        Kind::Boolean,
        "Create a share group's dead-letter topic if it is missing.",
    ),
];

const fn inherited(name: &'static str, broker: Definition) -> Definition {
    Definition { name, broker_synonym: Some(broker.name), ..broker }
}

pub(super) const GROUP_DEFINITIONS: &[Definition] = &[
    inherited(SESSION_TIMEOUT, SESSION),
    inherited(HEARTBEAT_INTERVAL, HEARTBEAT),
    inherited(LOCK_DURATION, LOCK),
    inherited(DELIVERY_COUNT_LIMIT, DELIVERY_LIMIT),
    inherited(RECORD_LOCKS_MAX, RECORD_LOCKS),
    define(
        OFFSET_RESET,
        "latest",
        Kind::Text,
        "Where a share group starts in a topic that is new to it: earliest, latest, or by_duration: and an ISO 8601 \
         duration, such as by_duration:PT2H.",
    ),
    define(
        ISOLATION_LEVEL,
        "read_uncommitted",
        Kind::OneOf(&["read_committed", "read_uncommitted"]),
        "With read_committed a share group skips aborted records, and waits for open transactions.",
    ),
    define(RENEW_ENABLE, "true", Kind::Boolean, "Members of a share group may renew their locks."),
    define(
        DEAD_LETTER_TOPIC,
        "",
        Kind::Text,
        "The topic for records that a share group rejects or gives up. Empty means that they are dropped.",
    ),
    define(DEAD_LETTER_COPY, "false", Kind::Boolean, "A dead letter carries the record's key and value."),
];
