//! The names that brokers and `highwater group redrive` share: the headers of a dead letter, and the groups of redrives.

pub const TOPIC_HEADER: &str = "__dlq.errors.topic";
pub const PARTITION_HEADER: &str = "__dlq.errors.partition";
pub const OFFSET_HEADER: &str = "__dlq.errors.offset";
pub const GROUP_HEADER: &str = "__dlq.errors.group";
pub const DELIVERY_COUNT_HEADER: &str = "__dlq.errors.delivery.count";
pub const MESSAGE_HEADER: &str = "__dlq.errors.message";
/// Tells the record's topic from a later one with the same name. Old letters and those of Kafka lack it.
pub const TOPIC_ID_HEADER: &str = "__dlq.highwater.topic.id";
/// The leader epoch in which the letter was written. If its offset has a record of a later epoch, the log has lost the
/// dead record in a restore, a recovery or an unclean election. Old letters and those of Kafka lack it.
pub const LEADER_EPOCH_HEADER: &str = "__dlq.highwater.leader.epoch";

/// The headers of a record that a redrive has appended to a topic: the group, and the dead record's offset.
pub const REDRIVE_GROUP_HEADER: &str = "__dlq.redrive.group";
pub const REDRIVE_OFFSET_HEADER: &str = "__dlq.redrive.offset";

/// The tagged field of AlterShareGroupOffsets that starts or cancels a job that revives dead records, and the one of
/// ShareGroupDescribe that asks for its status. A broker that has understood it sets the field in its response.
pub const REDRIVE_TAG: i32 = 10_000;

/// Begins the name of a group whose offsets are the progress of `highwater group redrive`. Only a run is its member.
pub const REDRIVE_GROUP_PREFIX: &str = "highwater-redrive.";
