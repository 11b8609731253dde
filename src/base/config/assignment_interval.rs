//! The configs for the least time between two assignments of a group (KIP-1263). They may change while brokers run.

use super::declare::*;
use super::definition::Definition;
use super::key::{Group, Key};

/// The protocols in which the coordinator assigns.
#[derive(Clone, Copy, Debug)]
pub enum Protocol {
    Consumer,
    Share,
    Streams,
}

/// Indexed by [`Protocol`].
pub const INTERVALS: [Key<i32, Group>; 3] = [CONSUMER, SHARE, STREAMS];

configs! {
    GROUP_CONFIGS: Group;
    CONSUMER: i32 = interval("consumer.assignment.interval.ms", "group.consumer.assignment.interval.ms")
        .within(CONSUMER_MIN, CONSUMER_MAX);
    SHARE: i32 = interval("share.assignment.interval.ms", "group.share.assignment.interval.ms")
        .within(SHARE_MIN, SHARE_MAX);
    STREAMS: i32 = interval("streams.assignment.interval.ms", "group.streams.assignment.interval.ms")
        .within(STREAMS_MIN, STREAMS_MAX);
}

configs! {
    BROKER_CONFIGS: Broker;
    CONSUMER_MIN: i32 = lowest("group.consumer.min.assignment.interval.ms");
    CONSUMER_MAX: i32 = highest("group.consumer.max.assignment.interval.ms");
    SHARE_MIN: i32 = lowest("group.share.min.assignment.interval.ms");
    SHARE_MAX: i32 = highest("group.share.max.assignment.interval.ms");
    STREAMS_MIN: i32 = lowest("group.streams.min.assignment.interval.ms");
    STREAMS_MAX: i32 = highest("group.streams.max.assignment.interval.ms");
}

const fn interval(name: &'static str, on_brokers: &'static str) -> Definition {
    let doc = "The least time between two assignments of a group whose members come and go (Kafka: 1000).";
    define(name, "0", int(0, I32)).text(doc).on_brokers(on_brokers).broker_kind(INT).dynamic()
}

const fn lowest(name: &'static str) -> Definition {
    define(name, "0", INT).text("The shortest assignment interval that a group may set for itself.").dynamic()
}

const fn highest(name: &'static str) -> Definition {
    define(name, "15000", INT).text("The longest assignment interval that a group may set for itself.").dynamic()
}
