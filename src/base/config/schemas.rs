//! The configs of the schema registry, and those by which a topic refuses records that do not fit their schema.

use super::declare::*;
use super::definition::Kind;
use super::key::{InForce, Key, Topic};

const LEVELS: Kind = Kind::OneOf(&["off", "id", "full"]);
const BY_TOPIC: &str = "io.confluent.kafka.serializers.subject.TopicNameStrategy";
const BY_RECORD: &str = "io.confluent.kafka.serializers.subject.RecordNameStrategy";
const BY_BOTH: &str = "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy";
const STRATEGIES: Kind = Kind::OneOf(&[BY_TOPIC, BY_RECORD, BY_BOTH]);

configs! {
    BROKER_CONFIGS: Broker;
    /// Memory for the schemas that a node keeps unpacked and parsed. Unless it is set, a node with little memory takes
    /// less.
    CACHE_BYTES: usize = define("highwater.schemas.cache.bytes", "67108864", at_least(1 << 20));
    /// Open connections of the schema listener. Unless it is set, a small node has fewer, and a new connection
    /// replaces an idle one.
    CONNECTIONS_MAX: usize = define("highwater.schemas.connections.max", "4096", POSITIVE);
    /// The most bytes of a new schema, without its indentation and comments. A copy from another registry may have 8
    /// MiB.
    NEW_BYTES_MAX: usize = define("highwater.schemas.new.max.bytes", "1048576", int(1 << 10, 8 << 20));
    /// The most bytes that all schemas take together, compressed. Every node keeps them in memory.
    BYTES_MAX: u64 = define("highwater.schemas.max.bytes", "67108864", int(0, 512 << 20)).dynamic();
}

configs! {
    TOPIC_CONFIGS: Topic;
    /// The same as highwater.key.schema.validation=id.
    CONFLUENT_KEYS: bool = define("confluent.key.schema.validation", "false", BOOLEAN);
    /// Like confluent.value.subject.name.strategy, for keys.
    KEY_STRATEGY: String = define("confluent.key.subject.name.strategy", BY_TOPIC, STRATEGIES);
    /// The same as highwater.value.schema.validation=id.
    CONFLUENT_VALUES: bool = define("confluent.value.schema.validation", "false", BOOLEAN);
    /// Names the subject that must have a value's schema: TOPIC-value, the record's full name, or TOPIC-NAME.
    VALUE_STRATEGY: String = define("confluent.value.subject.name.strategy", BY_TOPIC, STRATEGIES);
    /// Like highwater.value.schema.validation, for keys.
    KEY_VALIDATION: String = define("highwater.key.schema.validation", "off", LEVELS);
    /// With id, the topic refuses a value that names no schema of its subject. With full, it also reads the value.
    VALUE_VALIDATION: String = define("highwater.value.schema.validation", "off", LEVELS);
}

pub fn is_topic_config(name: &str) -> bool {
    TOPIC_CONFIGS.iter().any(|definition| definition.name == name)
}

/// A topic's demands on the schemas of its keys and values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Validation {
    pub key: Option<Demand>,
    pub value: Option<Demand>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Demand {
    pub reads_data: bool,
    pub subject: SubjectStrategy,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubjectStrategy {
    Topic,
    Record,
    TopicAndRecord,
}

impl Validation {
    pub(super) fn resolve(topic: InForce<'_>) -> Validation {
        let demand = |level: Key<String, Topic>, confluent: Key<bool, Topic>, strategy: Key<String, Topic>| {
            let level = topic(level.definition());
            let subject = match &*topic(strategy.definition()) {
                BY_RECORD => SubjectStrategy::Record,
                BY_BOTH => SubjectStrategy::TopicAndRecord,
                _ => SubjectStrategy::Topic,
            };
            (level != "off" || confluent.of(topic)).then_some(Demand { reads_data: level == "full", subject })
        };
        Validation {
            key: demand(KEY_VALIDATION, CONFLUENT_KEYS, KEY_STRATEGY),
            value: demand(VALUE_VALIDATION, CONFLUENT_VALUES, VALUE_STRATEGY),
        }
    }

    pub fn is_on(self) -> bool {
        self.key.is_some() || self.value.is_some()
    }
}
