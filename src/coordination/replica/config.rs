//! Settings of replicas, and the settings that their logs take from the topic.

use highwater_config::broker::BrokerConfigs;
use highwater_config::storage;
use highwater_config::topic::TopicConfig;
use highwater_config::topic_tiering::Tiering;
use highwater_ids::TopicPartition;
use highwater_log::config::LogConfig;
use highwater_metadata::image::Image;
use highwater_platform::simulated;
use highwater_platform::tls::connector::Connector;
use highwater_tier::bucket::handle::Bucket;
use std::time::Duration;

/// Settings that hold for all replicas of this node.
#[derive(Clone, Debug)]
pub struct ReplicaConfig {
    /// A follower silent or behind for this long leaves the ISR.
    pub(crate) lag_time_max: Duration,
    /// The most bytes that one fetch may bring: in all, and for one partition.
    pub(crate) fetch_bytes_max: usize,
    /// Whether `fetch_bytes_max` holds even if the node's memory for replication is smaller.
    pub(crate) is_fetch_bytes_given: bool,
    pub(crate) fetch_partition_bytes_max: usize,
    pub(crate) fetch_wait_max: Duration,
    pub(crate) retention_check_interval: Duration,
    /// Bandwidth for throttled replicas in bytes a second, as this node's file says: for all that it fetches, and for
    /// all that it sends.
    pub(crate) throttled_rate: i64,
    pub(crate) leader_throttled_rate: i64,
    /// How fast logs are read in search of damage, in bytes a second; 0 turns the search off.
    pub(crate) scrub_bytes_per_second: u64,
    /// Time from the beginning of one search to the beginning of the next.
    pub(crate) scrub_interval: Duration,
    /// How long folders of unknown partitions are kept, in milliseconds; below 0 means for ever.
    pub(crate) stray_retention_ms: i64,
    /// Dials the replica listeners of leaders.
    pub(crate) connector: Connector,
    /// The bucket of tiered storage, if the node has one.
    pub(crate) bucket: Option<Bucket>,
}

impl ReplicaConfig {
    pub fn of(configs: &BrokerConfigs, connector: Connector, bucket: Option<Bucket>) -> ReplicaConfig {
        ReplicaConfig {
            lag_time_max: configs.get(storage::REPLICA_LAG_TIME_MAX),
            fetch_bytes_max: configs.get(storage::REPLICA_FETCH_RESPONSE_MAX_BYTES),
            is_fetch_bytes_given: configs.explicit(storage::REPLICA_FETCH_RESPONSE_MAX_BYTES).is_some(),
            fetch_partition_bytes_max: configs.get(storage::REPLICA_FETCH_MAX_BYTES),
            fetch_wait_max: configs.get(storage::REPLICA_FETCH_WAIT_MAX),
            retention_check_interval: configs.get(storage::RETENTION_CHECK_INTERVAL),
            throttled_rate: configs.get(storage::FOLLOWER_RATE),
            leader_throttled_rate: configs.get(storage::LEADER_RATE),
            scrub_bytes_per_second: configs.get(storage::SCRUB_BYTES_PER_SECOND),
            scrub_interval: configs.get(storage::SCRUB_INTERVAL),
            stray_retention_ms: configs.get(storage::STRAY_RETENTION_MS),
            connector,
            bucket,
        }
    }
}

impl Default for ReplicaConfig {
    fn default() -> Self {
        ReplicaConfig::of(&BrokerConfigs::default(), Connector::default(), None)
    }
}

/// Returns the part of a topic's configuration that concerns one log. The log of a tiered topic has the local
/// retention. It is not compacted, because a pass could remove a tombstone before its upload.
pub fn log_config(config: &TopicConfig) -> LogConfig {
    let whole = untiered_log_config(config);
    let Some(tiering) = config.tiering else { return whole };
    let (retention_ms, retention_bytes) = (tiering.local_retention_ms, tiering.local_retention_bytes);
    LogConfig { retention_ms, retention_bytes, ages_from_write: true, delete: true, compact: false, ..whole }
}

/// Returns the config of a partition that still needs the bucket, although its topic is no longer tiered. Its replicas
/// upload and drop nothing, and download the records that they lack. Returns `None` for any other partition.
pub(super) fn while_tiering_ends(config: &TopicConfig, image: &Image, id: TopicPartition) -> Option<TopicConfig> {
    image.tier_ending(id)?;
    let tiering = Tiering {
        local_retention_ms: -1,
        local_retention_bytes: -1,
        copy_lag_ms: 0,
        copy_lag_bytes: 0,
        is_copy_disabled: true,
        downloads: true,
    };
    Some(TopicConfig { tiering: Some(tiering), ..config.clone() })
}

pub(super) fn untiered_log_config(config: &TopicConfig) -> LogConfig {
    LogConfig {
        segment_bytes: config.segment_bytes,
        segment_ms: config.segment_ms,
        segment_jitter_ms: config.segment_jitter_ms,
        segment_index_bytes: config.segment_index_bytes,
        preallocate: config.preallocate,
        flush_messages: config.flush_messages,
        flush_ms: config.flush_ms,
        retention_bytes: config.retention_bytes,
        retention_ms: config.retention_ms,
        ages_from_write: false,
        compact: config.compact,
        delete: config.delete,
        min_compaction_lag_ms: config.min_compaction_lag_ms,
        max_compaction_lag_ms: config.max_compaction_lag_ms,
        min_cleanable_dirty_ratio: config.min_cleanable_dirty_ratio,
        delete_retention_ms: config.delete_retention_ms,
        index_interval_bytes: config.index_interval_bytes,
        max_message_bytes: config.max_message_bytes,
        log_append_time: config.log_append_time,
        producer_id_expiration_ms: config.producer_id_expiration_ms,
        producers_max: config.producers_max,
        aborted_block_rows: simulated::limit("aborted rows", 2_048) as usize,
    }
}
