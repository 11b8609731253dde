//! The configs for the least time between two assignments of a group (KIP-1263).

use super::definition::{Definition, Effect, Kind};
use super::without_effect::INT;

/// The configs of one protocol.
pub struct IntervalConfigs {
    pub group: Definition,
    /// The brokers' default, minimum and maximum. All three may change while brokers run.
    pub broker: [Definition; 3],
}

const INTERVAL: &str = "The least time between two assignments of a group whose members come and go (Kafka: 1000).";
const LOWEST: &str = "The shortest assignment interval that a group may set for itself.";
const HIGHEST: &str = "The longest assignment interval that a group may set for itself.";

const fn define(name: &'static str, default: &'static str, doc: &'static str) -> Definition {
    Definition { name, default, kind: INT, doc, broker_synonym: None, effect: Effect::Works }
}

macro_rules! configs_of {
    ($protocol:literal) => {
        IntervalConfigs {
            group: Definition {
                kind: Kind::Int { min: 0, max: i32::MAX as i64 },
                broker_synonym: Some(concat!("group.", $protocol, ".assignment.interval.ms")),
                ..define(concat!($protocol, ".assignment.interval.ms"), "0", INTERVAL)
            },
            broker: [
                define(concat!("group.", $protocol, ".assignment.interval.ms"), "0", INTERVAL),
                define(concat!("group.", $protocol, ".min.assignment.interval.ms"), "0", LOWEST),
                define(concat!("group.", $protocol, ".max.assignment.interval.ms"), "15000", HIGHEST),
            ],
        }
    };
}

/// The protocols in which the coordinator assigns.
#[derive(Clone, Copy, Debug)]
pub enum Protocol {
    Consumer,
    Share,
    Streams,
}

/// Indexed by [`Protocol`].
pub static CONFIGS: [IntervalConfigs; 3] = [configs_of!("consumer"), configs_of!("share"), configs_of!("streams")];

pub fn broker_definitions() -> impl Iterator<Item = &'static Definition> {
    CONFIGS.iter().flat_map(|configs| &configs.broker)
}
