//! The names, defaults and bounds of the configs of streams groups (KIP-1071).

use super::definition::{Definition, Effect, Kind};

pub const SESSION_TIMEOUT: &str = "streams.session.timeout.ms";
pub const HEARTBEAT_INTERVAL: &str = "streams.heartbeat.interval.ms";
pub const INITIAL_DELAY: &str = "streams.initial.rebalance.delay.ms";
pub const STANDBY_REPLICAS: &str = "streams.num.standby.replicas";

pub(super) const STANDBY_REPLICAS_MAX: &str = "group.streams.max.standby.replicas";

const fn int(name: &'static str, default: &'static str, min: i64, doc: &'static str) -> Definition {
    let kind = Kind::Int { min, max: i32::MAX as i64 };
    Definition { name, default, kind, doc, broker_synonym: None, effect: Effect::Works }
}

const fn of_group(name: &'static str, broker: Definition) -> Definition {
    Definition { name, broker_synonym: Some(broker.name), ..broker }
}

pub(super) const BROKER_HEARTBEAT_INTERVAL: Definition = int(
    "group.streams.heartbeat.interval.ms",
    "5000",
    1,
    "How often members of a streams group are told to send heartbeats.",
);
pub(super) const BROKER_INITIAL_DELAY: Definition = int(
    "group.streams.initial.rebalance.delay.ms",
    "3000",
    0,
    "How long a streams group waits for more members after its first one, before it assigns tasks.",
);
pub(super) const BROKER_STANDBY_REPLICAS: Definition = int(
    "group.streams.num.standby.replicas",
    "0",
    0,
    "How many other instances keep a copy of each stateful task of a streams group.",
);
pub(super) const BROKER_SESSION_TIMEOUT: Definition = int(
    "group.streams.session.timeout.ms",
    "45000",
    1,
    "Silence after which a member of a streams group is out of the group.",
);

pub(super) const DEFINITIONS: &[Definition] = &[
    BROKER_HEARTBEAT_INTERVAL,
    BROKER_INITIAL_DELAY,
    BROKER_STANDBY_REPLICAS,
    BROKER_SESSION_TIMEOUT,
    int(
        "group.streams.max.heartbeat.interval.ms",
        "15000",
        1,
        "The longest heartbeat interval that a streams group may be given.",
    ),
    int(
        "group.streams.max.session.timeout.ms",
        "60000",
        1,
        "The longest session timeout that a streams group may be given.",
    ),
    int("group.streams.max.size", "2147483647", 1, "The most members of one streams group. Each thread is a member."),
    int(STANDBY_REPLICAS_MAX, "2", 0, "The most standby replicas that a streams group may be given."),
    int(
        "group.streams.min.heartbeat.interval.ms",
        "5000",
        1,
        "The shortest heartbeat interval that a streams group may be given.",
    ),
    int(
        "group.streams.min.session.timeout.ms",
        "45000",
        1,
        "The shortest session timeout that a streams group may be given.",
    ),
];

pub(super) const GROUP_DEFINITIONS: &[Definition] = &[
    of_group(HEARTBEAT_INTERVAL, BROKER_HEARTBEAT_INTERVAL),
    of_group(INITIAL_DELAY, BROKER_INITIAL_DELAY),
    of_group(STANDBY_REPLICAS, BROKER_STANDBY_REPLICAS),
    of_group(SESSION_TIMEOUT, BROKER_SESSION_TIMEOUT),
];
