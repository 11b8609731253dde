//! Topic configs under Kafka's names: their definitions, and the type for the configs in force of a topic.

use super::definition::{self, ConfigError, Definition, Effect, Kind};
use super::topic_tiering::{self, Tiering};

pub(super) const COMPRESSION_TYPES: &[&str] = &["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"];
pub(super) const CLEANUP_POLICIES: &[&str] = &["delete", "compact"];
pub(super) const TIMESTAMP_TYPES: &[&str] = &["CreateTime", "LogAppendTime"];
pub(super) const DURABILITIES: &[&str] = &["sync", "page-cache"];

const I32: i64 = i32::MAX as i64;

const fn define(
    name: &'static str,
    default: &'static str,
    kind: Kind,
    broker_synonym: Option<&'static str>,
    doc: &'static str,
) -> Definition {
    Definition { name, default, kind, doc, broker_synonym, effect: Effect::Works }
}

/// Defines a config of Kafka that has no effect here. `doc` says why.
const fn no_effect(
    name: &'static str,
    default: &'static str,
    kind: Kind,
    broker_synonym: Option<&'static str>,
    doc: &'static str,
) -> Definition {
    Definition { name, default, kind, doc, broker_synonym, effect: Effect::None }
}

pub(super) const GZIP_LEVEL: Kind = Kind::IntOrAuto { min: 1, max: 9 };
pub(super) const LZ4_LEVEL: Kind = Kind::Int { min: 1, max: 17 };
pub(super) const ZSTD_LEVEL: Kind = Kind::Int { min: -131_072, max: 22 };

pub const MIN_COMPACTION_LAG: &str = "min.compaction.lag.ms";
pub const MAX_COMPACTION_LAG: &str = "max.compaction.lag.ms";

const COMPRESSION_LEVEL_DOC: &str = "Level for batches that compression.type makes the broker compress again.";

/// Kafka's config for segments that are smaller than `segment.bytes` allows, which tests need. Shown only where it is
/// set.
pub const INTERNAL_SEGMENT_BYTES: &str = "internal.segment.bytes";

/// Sorted by name.
const DEFINITIONS: &[Definition] = &[
    define(
        "cleanup.policy",
        "delete",
        Kind::ListOf(CLEANUP_POLICIES),
        Some("log.cleanup.policy"),
        "delete drops old segments; compact keeps the newest record of each key, and takes no record without a key.",
    ),
    define("compression.gzip.level", "-1", GZIP_LEVEL, Some("compression.gzip.level"), COMPRESSION_LEVEL_DOC),
    define("compression.lz4.level", "9", LZ4_LEVEL, Some("compression.lz4.level"), COMPRESSION_LEVEL_DOC),
    define(
        "compression.type",
        "producer",
        Kind::OneOf(COMPRESSION_TYPES),
        Some("compression.type"),
        "The codec batches are stored with; producer keeps what was sent.",
    ),
    define("compression.zstd.level", "3", ZSTD_LEVEL, Some("compression.zstd.level"), COMPRESSION_LEVEL_DOC),
    define(
        "delete.retention.ms",
        "86400000",
        Kind::Int { min: 0, max: i64::MAX },
        Some("log.cleaner.delete.retention.ms"),
        "How long the tombstone of a deleted key is kept at least, so that consumers hear of the deletion.",
    ),
    define(
        super::share_definitions::ACCEPTS_DEAD_LETTERS,
        "false",
        Kind::Boolean,
        None,
        "Share groups may write their dead letters to this topic.",
    ),
    no_effect(
        "file.delete.delay.ms",
        "60000",
        Kind::Int { min: 0, max: i64::MAX },
        Some("log.segment.delete.delay.ms"),
        "No effect: files of removed segments go at once, which frees the disk sooner. Reads under way end well.",
    ),
    define(
        "flush.messages",
        "9223372036854775807",
        Kind::Int { min: 1, max: i64::MAX },
        Some("log.flush.interval.messages"),
        "With highwater.durability=page-cache: records after which a replica syncs its log. Acknowledgements do not wait for \
         it, as they do with sync.",
    ),
    define(
        "flush.ms",
        "9223372036854775807",
        Kind::Int { min: 0, max: i64::MAX },
        Some("log.flush.interval.ms"),
        "With highwater.durability=page-cache: time after which a replica syncs its log.",
    ),
    define(
        "follower.replication.throttled.replicas",
        "",
        Kind::Replicas,
        None,
        "Replicas that fetch under follower.replication.throttled.rate while they are not in sync, as partition:broker, or *; \
         those that a move adds do so in any case.",
    ),
    define(
        super::balance::PINNED,
        "false",
        Kind::Boolean,
        None,
        "Keeps the balancer from moving the topic's replicas and preferred leaders.",
    ),
    define(
        "highwater.durability",
        "sync",
        Kind::OneOf(DURABILITIES),
        Some("highwater.durability"),
        "When a replica counts a record as held: after fdatasync (sync), or once in the page cache.",
    ),
    define(
        topic_tiering::DOWNLOAD,
        "false",
        Kind::Boolean,
        None,
        "Makes every replica of a tiered topic download all its records from the bucket, and keep them. \
         `highwater tier disable` sets it.",
    ),
    define(
        "index.interval.bytes",
        "4096",
        Kind::Int { min: 0, max: I32 },
        Some("log.index.interval.bytes"),
        "Bytes of log between two index entries.",
    ),
    define(
        INTERNAL_SEGMENT_BYTES,
        "",
        Kind::Int { min: 1_024, max: I32 },
        None,
        "Size at which a segment is rolled, in place of segment.bytes and below its bound. For tests.",
    ),
    define(
        "leader.replication.throttled.replicas",
        "",
        Kind::Replicas,
        None,
        "Leaders that send under leader.replication.throttled.rate to replicas that are not in sync, as partition:broker, or \
         *; to those that a move adds they do so in any case.",
    ),
    define(
        "local.retention.bytes",
        "-2",
        Kind::Int { min: -2, max: i64::MAX },
        Some("log.local.retention.bytes"),
        "Bytes of a tiered partition that stay on each broker after their upload; -2 means retention.bytes.",
    ),
    define(
        "local.retention.ms",
        "-2",
        Kind::Int { min: -2, max: i64::MAX },
        Some("log.local.retention.ms"),
        "How long records of a tiered topic stay on the brokers if they are uploaded; -2 means retention.ms.",
    ),
    define(
        MAX_COMPACTION_LAG,
        "9223372036854775807",
        Kind::Int { min: 1, max: i64::MAX },
        Some("log.cleaner.max.compaction.lag.ms"),
        "The longest time that a record waits for compaction.",
    ),
    define(
        "max.message.bytes",
        "1048588",
        Kind::Int { min: 0, max: I32 },
        Some("message.max.bytes"),
        "The largest record batch accepted.",
    ),
    define(
        "message.timestamp.after.max.ms",
        "3600000",
        Kind::Int { min: 0, max: i64::MAX },
        Some("log.message.timestamp.after.max.ms"),
        "How far a record's timestamp may be ahead of the broker's clock.",
    ),
    define(
        "message.timestamp.before.max.ms",
        "9223372036854775807",
        Kind::Int { min: 0, max: i64::MAX },
        Some("log.message.timestamp.before.max.ms"),
        "How far a record's timestamp may be behind the broker's clock.",
    ),
    define(
        "message.timestamp.type",
        "CreateTime",
        Kind::OneOf(TIMESTAMP_TYPES),
        Some("log.message.timestamp.type"),
        "Whose time a record carries.",
    ),
    define(
        "min.cleanable.dirty.ratio",
        "0.5",
        Kind::Decimal { min: 0.0, max: 1.0 },
        Some("log.cleaner.min.cleanable.ratio"),
        "The share of the log that must be new since the last compaction before the next one begins.",
    ),
    define(
        MIN_COMPACTION_LAG,
        "0",
        Kind::Int { min: 0, max: i64::MAX },
        Some("log.cleaner.min.compaction.lag.ms"),
        "The shortest time that a record stays, even if its key has a newer one.",
    ),
    define(
        "min.insync.replicas",
        "-1",
        Kind::Int { min: -1, max: I32 },
        Some("min.insync.replicas"),
        "Replicas that must be in sync for acks=all; -1 means 2 where there are 3 or more replicas, else 1.",
    ),
    define(
        "preallocate",
        "false",
        Kind::Boolean,
        Some("log.preallocate"),
        "Reserve disk space for a whole segment as it begins; false reserves it piece by piece, a little ahead.",
    ),
    define(
        "remote.copy.lag.bytes",
        "-1",
        Kind::Int { min: -1, max: i64::MAX },
        Some("log.remote.copy.lag.bytes"),
        "Ends the wait of remote.copy.lag.ms for records behind which the log has this many bytes; -1 means the local \
         retention.",
    ),
    define(
        "remote.copy.lag.ms",
        "0",
        Kind::Int { min: -1, max: i64::MAX },
        Some("log.remote.copy.lag.ms"),
        "The age at which records of a tiered topic may be uploaded; -1 means the local retention.",
    ),
    define(
        topic_tiering::COPY_DISABLE,
        "false",
        Kind::Boolean,
        None,
        "Stops the uploads of a tiered topic. Its records in the bucket stay readable until they expire.",
    ),
    define(
        topic_tiering::DELETE_ON_DISABLE,
        "false",
        Kind::Boolean,
        None,
        "Allows remote.storage.enable to be turned off, which deletes the topic's records in the bucket.",
    ),
    define(
        topic_tiering::ENABLE,
        "false",
        Kind::Boolean,
        None,
        "Uploads the topic's records to the bucket of highwater.tier.url. The brokers keep only the local retention.",
    ),
    define(
        "retention.bytes",
        "-1",
        Kind::Int { min: -1, max: i64::MAX },
        Some("log.retention.bytes"),
        "Bytes of log kept per partition; -1 means without limit.",
    ),
    define(
        "retention.ms",
        "604800000",
        Kind::Int { min: -1, max: i64::MAX },
        Some("log.retention.ms"),
        "How long records are kept; -1 means for ever.",
    ),
    define(
        "segment.bytes",
        "1073741824",
        Kind::Int { min: 1_024, max: I32 },
        Some("log.segment.bytes"),
        "Size at which a segment is rolled.",
    ),
    define(
        "segment.index.bytes",
        "10485760",
        Kind::Int { min: 4, max: I32 },
        Some("log.index.size.max.bytes"),
        "Size of an index at which a segment is rolled.",
    ),
    define(
        "segment.jitter.ms",
        "0",
        Kind::Int { min: 0, max: i64::MAX },
        Some("log.roll.jitter.ms"),
        "The most by which a segment is rolled earlier than segment.ms. Each segment draws its own time, so that those made \
         together do not roll together.",
    ),
    define(
        "segment.ms",
        "604800000",
        Kind::Int { min: 1, max: i64::MAX },
        Some("log.roll.ms"),
        "Age after which a segment is rolled even if it is not full, by the clock or by the time of its records.",
    ),
    define(
        "unclean.leader.election.enable",
        "false",
        Kind::Boolean,
        Some("unclean.leader.election.enable"),
        "Allow a leader from outside the ISR, which may lose acked records.",
    ),
];

/// All topic configs, sorted by name.
pub fn definitions() -> &'static [Definition] {
    DEFINITIONS
}

/// Checks one topic config, and returns its value in canonical form.
pub fn normalise(name: &str, value: &str) -> Result<String, ConfigError> {
    definition::find(DEFINITIONS, name)?.normalise(value)
}

/// Checks that a topic does not ask to compact a record at once and to keep it longer. `own` returns a value that the
/// topic sets itself.
pub fn validate_lags<'a>(own: impl Fn(&str) -> Option<&'a str>) -> Result<(), ConfigError> {
    // Ignore a value that is not a number. An older version may have stored one.
    let lag = |name| own(name).and_then(|value| value.trim().parse::<i64>().ok());
    match (lag(MIN_COMPACTION_LAG), lag(MAX_COMPACTION_LAG)) {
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
    /// `None` unless the topic is tiered.
    pub tiering: Option<Tiering>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_default_passes_its_own_check_and_synonyms_exist() {
        for definition in DEFINITIONS {
            assert_eq!(definition.normalise(definition.default).as_deref(), Ok(definition.default));
            if let Some(synonym) = definition.broker_synonym {
                super::super::broker::validate(synonym, definition.default).unwrap();
            }
        }
        assert!(DEFINITIONS.windows(2).all(|pair| pair[0].name < pair[1].name));
    }

    #[test]
    fn only_new_requests_of_kafkas_clients_are_refused_small_segments() {
        assert!(definition::check_kafkas_bounds("segment.bytes", "1024").is_err());
        assert_eq!(definition::check_kafkas_bounds("segment.bytes", "1048576"), Ok(()));
        assert_eq!(definition::check_kafkas_bounds(INTERNAL_SEGMENT_BYTES, "1024"), Ok(()));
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
        let asked = |name: &str, value: &str| -> Result<String, ConfigError> {
            let value = normalise(name, value)?;
            definition::check_kafkas_bounds(name, &value).map(|()| value)
        };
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
        let ours = DEFINITIONS.iter().filter(|d| d.name.starts_with("highwater.") || d.name == INTERNAL_SEGMENT_BYTES);
        assert_eq!(numbers.len() + others.len(), DEFINITIONS.len() - ours.count(), "each is listed here");
    }
}
