//! The names that brokers and `highwater group redrive` share: the headers of a dead letter, and the groups of redrives.

pub const TOPIC_HEADER: &str = "__dlq.errors.topic";
pub const PARTITION_HEADER: &str = "__dlq.errors.partition";
pub const OFFSET_HEADER: &str = "__dlq.errors.offset";
pub const GROUP_HEADER: &str = "__dlq.errors.group";
pub const DELIVERY_COUNT_HEADER: &str = "__dlq.errors.delivery.count";
pub const MESSAGE_HEADER: &str = "__dlq.errors.message";
/// Tells the record's topic from a later one with the same name. Letters of Kafka and of release 0.4 lack it.
pub const TOPIC_ID_HEADER: &str = "__dlq.highwater.topic.id";

/// Begins the name of a group whose offsets are the progress of `highwater group redrive`. Only a run is its member.
pub const REDRIVE_GROUP_PREFIX: &str = "highwater-redrive.";
