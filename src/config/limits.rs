//! Broker configs that limit clients.

use super::definition::{Definition, Effect, Kind};

const fn define(name: &'static str, default: &'static str, kind: Kind, doc: &'static str) -> Definition {
    Definition { name, default, kind, doc, broker_synonym: None, effect: Effect::Works }
}

const POSITIVE: Kind = Kind::Int { min: 1, max: i32::MAX as i64 };

pub(super) const DEFINITIONS: &[Definition] = &[
    define("controller.quota.window.num", "11", POSITIVE, "Like quota.window.num, for controller_mutation_rate."),
    define("controller.quota.window.size.seconds", "1", POSITIVE, "Length of a window of controller_mutation_rate."),
    define(
        "highwater.request.receive.timeout.ms",
        "60000",
        POSITIVE,
        "How long a request may take to arrive, counted from its first byte.",
    ),
    define(
        "max.connection.creation.rate",
        "2147483647",
        POSITIVE,
        "The most connections of clients that a broker accepts in a second.",
    ),
    define(
        "max.connections.per.ip",
        "-1",
        Kind::IntOrAuto { min: 0, max: i32::MAX as i64 },
        "The most connections from one address. -1 means half of max.connections, but at least 100, on listeners with \
         TLS or SASL, and only max.connections on others (Kafka: 2147483647).",
    ),
    define(
        "max.connections.per.ip.overrides",
        "",
        Kind::AddressCounts,
        "Addresses or host names with a limit of their own in place of max.connections.per.ip.",
    ),
    define(
        "quota.window.num",
        "11",
        POSITIVE,
        "A client that was idle may use the quota of this many windows at once.",
    ),
    define("quota.window.size.seconds", "1", POSITIVE, "Length of a window of client quotas."),
];

/// The configs above that can be changed while brokers run.
pub(super) const DYNAMIC: [&str; 3] =
    ["max.connection.creation.rate", "max.connections.per.ip", "max.connections.per.ip.overrides"];
