//! The configs of the balancer. The controller reads them, so a value for a single broker has no meaning.

use super::definition::{Definition, Effect, Kind};

pub const ENABLE: &str = "highwater.balance.enable";
pub const DISK_FREE_PERCENT: &str = "highwater.balance.disk.free.percent";
pub const HOLD_MS: &str = "highwater.balance.hold.ms";
pub const MOVES_MAX: &str = "highwater.balance.moves.max";
pub const TOLERANCE_BYTES: &str = "highwater.balance.tolerance.bytes";
pub const TOLERANCE_PERCENT: &str = "highwater.balance.tolerance.percent";
/// A topic config.
pub const PINNED: &str = "highwater.balance.pinned";

const fn define(name: &'static str, default: &'static str, kind: Kind, doc: &'static str) -> Definition {
    Definition { name, default, kind, doc, broker_synonym: None, effect: Effect::Works }
}

pub(super) const DEFINITIONS: &[Definition] = &[
    define(
        DISK_FREE_PERCENT,
        "10",
        Kind::Int { min: 0, max: 100 },
        "Share of each disk that the balancer leaves free when it places replicas.",
    ),
    define(
        ENABLE,
        "auto",
        Kind::OneOfAnyCase(&["auto", "true", "false"]),
        "Whether the controller evens out the brokers by itself. With auto it does unless the cluster was created by \
         a release before 0.3.",
    ),
    define(
        HOLD_MS,
        "3600000",
        Kind::Int { min: 0, max: i64::MAX },
        "Time for which the balancer leaves a topic alone after a client has chosen its replicas or cancelled a move.",
    ),
    define(
        MOVES_MAX,
        "8",
        Kind::Int { min: 1, max: 100 },
        "Replicas that the balancer copies to one broker at a time.",
    ),
    define(
        TOLERANCE_BYTES,
        "67108864",
        Kind::Int { min: 0, max: i64::MAX },
        "Difference in bytes between two brokers that the balancer accepts, however little they hold.",
    ),
    define(
        TOLERANCE_PERCENT,
        "10",
        Kind::Int { min: 0, max: 100 },
        "Difference in replicas, bytes or leaders between two brokers that the balancer accepts, as a share of the \
         larger load.",
    ),
];

pub fn is_balancer_config(name: &str) -> bool {
    DEFINITIONS.iter().any(|definition| definition.name == name)
}
