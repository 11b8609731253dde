//! The coordinator's configs, limits and waits.

use highwater_config::broker::BrokerConfigs;
use highwater_config::{topic, transaction};
use highwater_metadata::group_partition::TRANSACTIONS_TOPIC;
use highwater_metadata::internal_topic::InternalTopic;
use highwater_platform::backoff::Backoff;
use std::time::Duration;

/// The key of a state record has a 2-byte length.
pub(crate) const ID_BYTES_MAX: usize = i16::MAX as usize;
/// The most ids that expire in one batch. Even with the longest ids it stays below a megabyte.
pub(crate) const EXPIRED_AT_ONCE: usize = 25;

/// A transactional id counts as active for so long after its last use.
pub(crate) const ACTIVE_MS: i64 = 15 * 60_000;
/// The same for an id that was used again. Its producer may commit once a day, and fails for good if the id is gone.
pub(crate) const REUSED_ACTIVE_MS: i64 = 25 * 3_600_000;
/// How long a request waits for its state record to be committed.
pub(crate) const COMMIT_WAIT: Duration = Duration::from_secs(5);
/// How long a client's request waits for the previous transaction to complete.
pub(crate) const COMPLETION_WAIT: Duration = Duration::from_secs(2);
/// How long another broker's verification waits in all. It is short, because the others in its request wait too.
pub(crate) const BATCHED_WAIT: Duration = Duration::from_millis(100);
/// How long a leader tries to get a verification.
pub(crate) const VERIFICATION_WAIT: Duration = Duration::from_secs(5);
/// The pauses after failed attempts.
pub(crate) const BACKOFF: Backoff = Backoff::from_millis(4, 256);

pub(crate) struct Settings {
    pub timeout_ms_max: i64,
    pub timeout_interval: Duration,
    pub expiration_ms: i64,
    pub expiration_interval: Duration,
    /// Memory for all transactional ids of the cluster. Each state partition gets an equal share.
    pub state_bytes_max: usize,
    /// That config is set, and takes the place of the node's share.
    pub is_state_limit_set: bool,
    pub partitions_bytes_max: usize,
    pub topic: InternalTopic,
}

impl Settings {
    pub(crate) fn of(configs: &BrokerConfigs) -> Settings {
        Settings {
            timeout_ms_max: configs.get(transaction::MAX_TIMEOUT_MS),
            timeout_interval: configs.get(transaction::TIMEOUT_CHECK_INTERVAL),
            expiration_ms: configs.get(transaction::ID_EXPIRATION_MS),
            expiration_interval: configs.get(transaction::EXPIRATION_CHECK_INTERVAL),
            state_bytes_max: configs.get(transaction::STATE_MAX_BYTES),
            is_state_limit_set: configs.explicit(transaction::STATE_MAX_BYTES).is_some(),
            partitions_bytes_max: configs.get(transaction::PARTITIONS_MAX_BYTES),
            topic: InternalTopic {
                name: TRANSACTIONS_TOPIC,
                partitions: configs.get(transaction::STATE_LOG_PARTITIONS),
                replication_factor: configs.get(transaction::STATE_LOG_REPLICATION_FACTOR),
                // A lost decision tears a transaction, so the cluster's defaults must not weaken this topic.
                configs: vec![
                    (topic::DURABILITY.name(), "sync".to_string()),
                    (topic::MAX_MESSAGE_BYTES.name(), "1048588".to_string()),
                    (topic::MIN_INSYNC_REPLICAS.name(), configs.get(transaction::STATE_LOG_MIN_ISR).to_string()),
                    (topic::SEGMENT_BYTES.name(), configs.get(transaction::STATE_LOG_SEGMENT_BYTES).to_string()),
                    (topic::UNCLEAN_LEADER_ELECTION.name(), "false".to_string()),
                ],
            },
        }
    }
}
