//! Topic configs under Kafka's names: their definitions, and the type for the configs in force of a topic.

use super::declare::*;
use super::definition::{self, Change, ConfigError, Definition, Kind};
use super::key::{InForce, Shape, Value};
use super::schedule;
use super::schemas::{self, Validation};
use super::storage::{PARTITION_PRODUCERS_MAX, PRODUCER_ID_EXPIRATION_MS};
use super::topic_tiering::{self, Tiering};
use super::without_effect::FIXED_LOG_RULES;
use std::sync::LazyLock;

pub const PAGE_CACHE: &str = "page-cache";
const CODECS: Kind = Kind::OneOf(&["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"]);

configs! {
    TOPIC_CONFIGS: Topic;
    /// delete drops old segments; compact keeps the newest record of each key, and takes no record without a key.
    CLEANUP_POLICY: String = define("cleanup.policy", "delete", Kind::ListOf(&["delete", "compact"]))
        .on_brokers("log.cleanup.policy")
        .broker_text("delete, compact, or both.");
    /// The codec batches are stored with; producer keeps what was sent.
    COMPRESSION_TYPE: String = define("compression.type", "producer", CODECS).on_brokers("compression.type");
    GZIP_LEVEL: i32 = level("compression.gzip.level", "-1", Kind::IntOrAuto { min: 1, max: 9 });
    LZ4_LEVEL: i32 = level("compression.lz4.level", "9", int(1, 17));
    ZSTD_LEVEL: i32 = level("compression.zstd.level", "3", int(-131_072, 22));
    /// How long the tombstone of a deleted key is kept at least, so that consumers hear of the deletion.
    DELETE_RETENTION_MS: i64 = define("delete.retention.ms", "86400000", at_least(0))
        .on_brokers("log.cleaner.delete.retention.ms")
        .broker_text("How long a compacted topic keeps a deleted key's tombstone at least.");
    /// Share groups may write their dead letters to this topic.
    ACCEPTS_DEAD_LETTERS: bool = define("errors.deadletterqueue.group.enable", "false", BOOLEAN);
    /// No effect: files of removed segments go at once, which frees the disk sooner. Reads under way end well.
    FILE_DELETE_DELAY_MS: i64 = define("file.delete.delay.ms", "60000", at_least(0))
        .on_brokers("log.segment.delete.delay.ms")
        .broker_kind(LONG)
        .broker_text(FIXED_LOG_RULES)
        .without_effect();
    /// With highwater.durability=page-cache: records after which a replica syncs its log. Acknowledgements do not wait
    /// for it, as they do with sync.
    FLUSH_MESSAGES: i64 = define("flush.messages", UNLIMITED, at_least(1))
        .on_brokers("log.flush.interval.messages")
        .broker_text("With highwater.durability=page-cache: records after which a replica syncs its log.");
    /// With highwater.durability=page-cache: time after which a replica syncs its log.
    FLUSH_MS: i64 = define("flush.ms", UNLIMITED, at_least(0)).on_brokers("log.flush.interval.ms");
    /// Replicas that fetch under follower.replication.throttled.rate while they are not in sync, as partition:broker,
    /// or *; those that a move adds do so in any case.
    FOLLOWER_THROTTLED_REPLICAS: String = define("follower.replication.throttled.replicas", "", Kind::Replicas);
    /// Keeps the balancer from moving the topic's replicas and preferred leaders.
    PINNED: bool = define("highwater.balance.pinned", "false", BOOLEAN);
    /// When a replica counts a record as held: after fdatasync (sync), or once in the page cache.
    DURABILITY: Durability = define("highwater.durability", "sync", Kind::OneOf(&["sync", PAGE_CACHE]))
        .on_brokers("highwater.durability")
        .changes(Change::ClusterWide);
    /// Refuses to delete or purge the topic, to shorten its retention, and to end its tiering.
    PROTECTED: bool = define("highwater.protected", "false", BOOLEAN);
    /// Bytes of log between two index entries.
    INDEX_INTERVAL_BYTES: u32 =
        define("index.interval.bytes", "4096", int(0, I32)).on_brokers("log.index.interval.bytes");
    // Shown only where it is set.
    /// Size at which a segment is rolled, in place of segment.bytes and below its bound. For tests.
    INTERNAL_SEGMENT_BYTES: Option<u64> = define("internal.segment.bytes", "", int(1_024, I32));
    /// Leaders that send under leader.replication.throttled.rate to replicas that are not in sync, as partition:broker,
    /// or *; to those that a move adds they do so in any case.
    LEADER_THROTTLED_REPLICAS: String = define("leader.replication.throttled.replicas", "", Kind::Replicas);
    /// The longest time that a record waits for compaction.
    MAX_COMPACTION_LAG: i64 = define("max.compaction.lag.ms", UNLIMITED, at_least(1))
        .on_brokers("log.cleaner.max.compaction.lag.ms")
        .broker_text("The longest time that a record of a compacted topic waits for compaction.");
    /// The largest record batch accepted.
    MAX_MESSAGE_BYTES: u32 = define("max.message.bytes", "1048588", int(0, I32)).on_brokers("message.max.bytes");
    /// How far a record's timestamp may be ahead of the broker's clock.
    TIMESTAMP_AFTER_MAX_MS: i64 = define("message.timestamp.after.max.ms", "3600000", at_least(0))
        .on_brokers("log.message.timestamp.after.max.ms");
    /// How far a record's timestamp may be behind the broker's clock.
    TIMESTAMP_BEFORE_MAX_MS: i64 = define("message.timestamp.before.max.ms", UNLIMITED, at_least(0))
        .on_brokers("log.message.timestamp.before.max.ms");
    /// Whose time a record carries.
    TIMESTAMP_TYPE: String =
        define("message.timestamp.type", "CreateTime", Kind::OneOf(&["CreateTime", "LogAppendTime"]))
            .on_brokers("log.message.timestamp.type");
    /// The share of the log that must be new since the last compaction before the next one begins.
    MIN_CLEANABLE_DIRTY_RATIO: f64 = define("min.cleanable.dirty.ratio", "0.5", Kind::Decimal { min: 0.0, max: 1.0 })
        .on_brokers("log.cleaner.min.cleanable.ratio")
        .broker_text("The share of a log that must be new since its last compaction before the next one begins.");
    /// The shortest time that a record stays, even if its key has a newer one.
    MIN_COMPACTION_LAG: i64 = define("min.compaction.lag.ms", "0", at_least(0))
        .on_brokers("log.cleaner.min.compaction.lag.ms")
        .broker_text("The shortest time that a record of a compacted topic stays, even if its key has a newer one.");
    /// Replicas that must be in sync for acks=all; -1 means 2 where there are 3 or more replicas, else 1.
    MIN_INSYNC_REPLICAS: i32 = define("min.insync.replicas", "-1", int(-1, I32))
        .kafka_min(1)
        .on_brokers("min.insync.replicas")
        .broker_text(
            "Replicas that must be in sync for acks=all; -1 means 2 where there are 3 or more replicas, else 1 \
             (Kafka: 1).",
        )
        .changes(Change::ClusterWide);
    /// Reserve disk space for a whole segment as it begins; false reserves it piece by piece, a little ahead.
    PREALLOCATE: bool = define("preallocate", "false", BOOLEAN).on_brokers("log.preallocate");
    /// Bytes of log kept per partition; -1 means without limit.
    RETENTION_BYTES: i64 = define("retention.bytes", "-1", at_least(-1)).on_brokers("log.retention.bytes");
    /// How long records are kept; -1 means for ever.
    RETENTION_MS: i64 = define("retention.ms", "604800000", at_least(-1)).on_brokers("log.retention.ms");
    /// Size at which a segment is rolled.
    SEGMENT_BYTES: u64 =
        define("segment.bytes", "1073741824", int(1_024, I32)).kafka_min(1 << 20).on_brokers("log.segment.bytes");
    /// Size of an index at which a segment is rolled.
    SEGMENT_INDEX_BYTES: u64 =
        define("segment.index.bytes", "10485760", int(4, I32)).on_brokers("log.index.size.max.bytes");
    /// The most by which a segment is rolled earlier than segment.ms. Each segment draws its own time, so that those
    /// made together do not roll together.
    SEGMENT_JITTER_MS: i64 = define("segment.jitter.ms", "0", at_least(0))
        .on_brokers("log.roll.jitter.ms")
        .broker_text(
            "The most by which a segment is rolled earlier than log.roll.ms; each segment draws its own time.",
        );
    /// Age after which a segment is rolled even if it is not full, by the clock or by the time of its records.
    SEGMENT_MS: i64 = define("segment.ms", "604800000", at_least(1))
        .on_brokers("log.roll.ms")
        .broker_text("Age after which a segment is rolled even if it is not full.");
    /// Allow a leader from outside the ISR, which may lose acked records.
    UNCLEAN_LEADER_ELECTION: bool = define("unclean.leader.election.enable", "false", BOOLEAN)
        .on_brokers("unclean.leader.election.enable")
        .changes(Change::ClusterWide);
}

const fn level(name: &'static str, default: &'static str, kind: Kind) -> Definition {
    let doc = "Level for batches that compression.type makes the broker compress again.";
    define(name, default, kind).text(doc).on_brokers(name)
}

static DEFINITIONS: LazyLock<Vec<Definition>> = LazyLock::new(|| {
    sorted(&[TOPIC_CONFIGS, schedule::TOPIC_CONFIGS, schemas::TOPIC_CONFIGS, topic_tiering::TOPIC_CONFIGS])
});

/// All topic configs, sorted by name.
pub fn definitions() -> &'static [Definition] {
    &DEFINITIONS
}

/// Tells whether a config of a topic or a broker decides which records are kept.
pub fn is_retention_config(name: &str) -> bool {
    let name = name.strip_prefix("log.").unwrap_or(name);
    name.starts_with("retention.") || name == CLEANUP_POLICY.name()
}

/// Checks one topic config, and returns its value in canonical form.
pub fn normalise(name: &str, value: &str) -> Result<String, ConfigError> {
    definition::find(&DEFINITIONS, name)?.normalise(value)
}

/// Like [`normalise`], for the request of a Kafka client. Kafka's bounds apply to it too.
pub fn normalise_for_client(name: &str, value: &str) -> Result<String, ConfigError> {
    let definition = definition::find(&DEFINITIONS, name)?;
    let value = definition.normalise(value)?;
    definition.check_kafkas_bounds(&value).map(|()| value)
}

/// Checks that a topic does not ask to compact a record at once and to keep it longer. `own` returns a value that the
/// topic sets itself.
pub fn validate_lags<'a>(own: impl Fn(&str) -> Option<&'a str>) -> Result<(), ConfigError> {
    match (MIN_COMPACTION_LAG.stored(&own), MAX_COMPACTION_LAG.stored(&own)) {
        (Some(min), Some(max)) if min > max => {
            Err(ConfigError(format!("{MIN_COMPACTION_LAG} ({min}) must not exceed {MAX_COMPACTION_LAG} ({max})")))
        }
        _ => Ok(()),
    }
}

/// The moment at which a replica counts a record as stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Durability {
    /// After fdatasync (the default).
    #[default]
    Sync,
    /// Once the record is in the page cache, as in Kafka.
    PageCache,
}

impl Value for Durability {
    const SHAPE: Shape = Shape::Text;

    fn parse(text: &str) -> Option<Durability> {
        Some(if text == PAGE_CACHE { Durability::PageCache } else { Durability::Sync })
    }
}

/// The configs in force of one topic on one broker. Times are in milliseconds, sizes in bytes.
///
/// The cluster-wide configs min.insync.replicas and unclean.leader.election.enable are not among them, because only the
/// metadata decides by them.
#[derive(Clone, Debug, PartialEq)]
pub struct TopicConfig {
    pub segment_bytes: u64,
    pub segment_ms: i64,
    pub segment_jitter_ms: i64,
    pub segment_index_bytes: u64,
    pub preallocate: bool,
    /// −1 means no limit.
    pub retention_bytes: i64,
    /// −1 means for ever.
    pub retention_ms: i64,
    pub compact: bool,
    pub delete: bool,
    pub min_compaction_lag_ms: i64,
    pub max_compaction_lag_ms: i64,
    pub min_cleanable_dirty_ratio: f64,
    pub delete_retention_ms: i64,
    pub index_interval_bytes: u32,
    pub max_message_bytes: u32,
    pub log_append_time: bool,
    pub timestamp_before_max_ms: i64,
    pub timestamp_after_max_ms: i64,
    /// `producer`, or the name of a codec.
    pub compression_type: String,
    /// The level for `compression_type`; `None` means the codec's usual one.
    pub compression_level: Option<i32>,
    pub durability: Durability,
    /// The most records, and the longest time, that a page-cache topic leaves unsynced.
    pub flush_messages: i64,
    pub flush_ms: i64,
    pub producer_id_expiration_ms: i64,
    pub producers_max: usize,
    pub schemas: Validation,
    /// `None` unless the topic is tiered.
    pub tiering: Option<Tiering>,
}

impl TopicConfig {
    /// `topic` gives the values of topic configs, and `broker` those of broker configs.
    pub fn resolve(topic: InForce<'_>, broker: InForce<'_>, is_tiered: bool) -> TopicConfig {
        let policies = CLEANUP_POLICY.of(topic);
        // The leader of a schedule topic deletes its records once they are delivered, and nothing else may.
        let is_schedule = !topic(schedule::TARGET.definition()).is_empty();
        let has_policy = |policy: &str| match is_schedule {
            true => policy == "delete",
            false => definition::items(&policies).any(|item| item == policy),
        };
        let compression_type = COMPRESSION_TYPE.of(topic);
        let level = match compression_type.as_str() {
            "gzip" => Some(GZIP_LEVEL),
            "lz4" => Some(LZ4_LEVEL),
            "zstd" => Some(ZSTD_LEVEL),
            _ => None,
        };
        let (retention_ms, retention_bytes) =
            if is_schedule { (-1, -1) } else { (RETENTION_MS.of(topic), RETENTION_BYTES.of(topic)) };
        TopicConfig {
            segment_bytes: INTERNAL_SEGMENT_BYTES.of(topic).unwrap_or_else(|| SEGMENT_BYTES.of(topic)),
            segment_ms: SEGMENT_MS.of(topic),
            segment_jitter_ms: SEGMENT_JITTER_MS.of(topic),
            segment_index_bytes: SEGMENT_INDEX_BYTES.of(topic),
            preallocate: PREALLOCATE.of(topic),
            retention_bytes,
            retention_ms,
            compact: has_policy("compact"),
            delete: has_policy("delete"),
            min_compaction_lag_ms: MIN_COMPACTION_LAG.of(topic),
            max_compaction_lag_ms: MAX_COMPACTION_LAG.of(topic),
            min_cleanable_dirty_ratio: MIN_CLEANABLE_DIRTY_RATIO.of(topic),
            delete_retention_ms: DELETE_RETENTION_MS.of(topic),
            index_interval_bytes: INDEX_INTERVAL_BYTES.of(topic),
            max_message_bytes: MAX_MESSAGE_BYTES.of(topic),
            log_append_time: topic(TIMESTAMP_TYPE.definition()) == "LogAppendTime",
            timestamp_before_max_ms: TIMESTAMP_BEFORE_MAX_MS.of(topic),
            timestamp_after_max_ms: TIMESTAMP_AFTER_MAX_MS.of(topic),
            compression_type,
            compression_level: level.and_then(|key| Some(key.of(topic)).filter(|level| *level != key.default())),
            durability: DURABILITY.of(topic),
            flush_messages: FLUSH_MESSAGES.of(topic),
            flush_ms: FLUSH_MS.of(topic),
            producer_id_expiration_ms: PRODUCER_ID_EXPIRATION_MS.of(broker),
            producers_max: PARTITION_PRODUCERS_MAX.of(broker),
            schemas: Validation::resolve(topic),
            tiering: is_tiered.then(|| Tiering::resolve(topic, retention_ms, retention_bytes)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_default_passes_its_own_check_and_synonyms_exist() {
        for definition in definitions() {
            assert_eq!(definition.normalise(definition.default).as_deref(), Ok(definition.default));
            if let Some(synonym) = definition.broker_synonym {
                super::super::broker::validate(synonym, definition.default).unwrap();
            }
        }
        assert!(DEFINITIONS.windows(2).all(|pair| pair[0].name < pair[1].name));
    }

    #[test]
    fn only_new_requests_of_kafkas_clients_are_refused_small_segments() {
        assert!(normalise_for_client("segment.bytes", "1024").is_err() && normalise("segment.bytes", "1024").is_ok());
        assert!(normalise_for_client("segment.bytes", "1048576").is_ok());
        assert!(normalise_for_client(INTERNAL_SEGMENT_BYTES.name(), "1024").is_ok());
    }

    /// The names, defaults, kinds and limits of Kafka 4.3's topic configs.
    #[test]
    fn every_topic_config_of_kafka_is_known_with_its_default_and_bounds() {
        const LONG: i64 = i64::MAX;
        let numbers = [
            ("delete.retention.ms", "86400000", 0, LONG),
            ("file.delete.delay.ms", "60000", 0, LONG),
            ("flush.messages", "9223372036854775807", 1, LONG),
            ("flush.ms", "9223372036854775807", 0, LONG),
            ("index.interval.bytes", "4096", 0, I32),
            ("local.retention.bytes", "-2", -2, LONG),
            ("local.retention.ms", "-2", -2, LONG),
            ("max.compaction.lag.ms", "9223372036854775807", 1, LONG),
            ("max.message.bytes", "1048588", 0, I32),
            ("message.timestamp.after.max.ms", "3600000", 0, LONG),
            ("message.timestamp.before.max.ms", "9223372036854775807", 0, LONG),
            ("min.compaction.lag.ms", "0", 0, LONG),
            ("min.insync.replicas", "1", 1, I32),
            ("remote.copy.lag.bytes", "-1", -1, LONG),
            ("remote.copy.lag.ms", "0", -1, LONG),
            ("retention.bytes", "-1", -1, LONG),
            ("retention.ms", "604800000", -1, LONG),
            ("segment.bytes", "1073741824", 1_048_576, I32),
            ("segment.index.bytes", "10485760", 4, I32),
            ("segment.jitter.ms", "0", 0, LONG),
            ("segment.ms", "604800000", 1, LONG),
            ("compression.lz4.level", "9", 1, 17),
            ("compression.zstd.level", "3", -131_072, 22),
        ];
        let asked = normalise_for_client;
        for (name, default, min, max) in numbers {
            for taken in [default.to_string(), min.to_string(), max.to_string()] {
                assert_eq!(asked(name, &taken), Ok(taken), "{name}");
            }
            assert!(asked(name, &(i128::from(min) - 1).to_string()).is_err(), "{name} below {min}");
            assert!(asked(name, &(i128::from(max) + 1).to_string()).is_err(), "{name} above {max}");
        }
        let others = [
            ("cleanup.policy", "delete", "none"),
            ("compression.gzip.level", "-1", "0"),
            ("compression.type", "producer", "GZIP"),
            ("errors.deadletterqueue.group.enable", "false", "yes"),
            ("follower.replication.throttled.replicas", "", "none"),
            ("leader.replication.throttled.replicas", "", "0"),
            ("message.timestamp.type", "CreateTime", "Never"),
            ("min.cleanable.dirty.ratio", "0.5", "hello"),
            ("preallocate", "false", "yes"),
            ("remote.log.copy.disable", "false", ""),
            ("remote.log.delete.on.disable", "false", "0"),
            ("remote.storage.enable", "false", "on"),
            ("unclean.leader.election.enable", "false", "no"),
        ];
        for (name, default, refused) in others {
            assert_eq!(asked(name, default).as_deref(), Ok(default), "{name}");
            assert!(asked(name, refused).is_err(), "{name}={refused}");
        }
        let has_prefix = |name: &str| name.starts_with("highwater.") || name.starts_with("confluent.");
        let ours = DEFINITIONS.iter().filter(|d| has_prefix(d.name) || d.name == INTERNAL_SEGMENT_BYTES.name());
        assert_eq!(numbers.len() + others.len(), DEFINITIONS.len() - ours.count(), "each is listed here");
    }
}
