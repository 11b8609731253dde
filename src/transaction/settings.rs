//! The coordinator's configs, limits and waits.

use highwater_config::broker::BrokerConfigs;
use highwater_metadata::group_partition::TRANSACTIONS_TOPIC;
use highwater_metadata::internal_topic::InternalTopic;
use highwater_platform::backoff::Backoff;
use std::time::Duration;

/// The key of a state record has a 2-byte length.
pub const ID_BYTES_MAX: usize = i16::MAX as usize;
/// The most ids that expire in one batch. Even with the longest ids it stays below a megabyte.
pub const EXPIRED_AT_ONCE: usize = 25;

/// How long a request waits for its state record to be committed.
pub const COMMIT_WAIT: Duration = Duration::from_secs(5);
/// How long a client's request waits for the previous transaction to complete.
pub const COMPLETION_WAIT: Duration = Duration::from_secs(2);
/// How long another broker's verification waits in all. It is short, because the others in its request wait too.
pub const BATCHED_WAIT: Duration = Duration::from_millis(100);
/// How long a leader tries to get a verification.
pub const VERIFICATION_WAIT: Duration = Duration::from_secs(5);
/// The pauses after failed attempts.
pub const BACKOFF: Backoff = Backoff::from_millis(4, 256);

pub struct Settings {
    pub timeout_ms_max: i64,
    pub timeout_interval: Duration,
    pub expiration_ms: i64,
    pub expiration_interval: Duration,
    /// Memory for all transactional ids of the cluster. Each state partition gets an equal share.
    pub state_bytes_max: usize,
    pub partitions_bytes_max: usize,
    pub topic: InternalTopic,
}

impl Settings {
    pub fn of(configs: &BrokerConfigs) -> Settings {
        let interval = |name| Duration::from_millis(configs.int(name).unsigned_abs());
        Settings {
            timeout_ms_max: configs.int("transaction.max.timeout.ms"),
            timeout_interval: interval("transaction.abort.timed.out.transaction.cleanup.interval.ms"),
            expiration_ms: configs.int("transactional.id.expiration.ms"),
            expiration_interval: interval("transaction.remove.expired.transaction.cleanup.interval.ms"),
            state_bytes_max: usize::try_from(configs.int("highwater.transaction.state.max.bytes"))
                .unwrap_or(usize::MAX),
            partitions_bytes_max: usize::try_from(configs.int("highwater.transaction.partitions.max.bytes"))
                .unwrap_or(usize::MAX),
            topic: InternalTopic {
                name: TRANSACTIONS_TOPIC,
                partitions: i32::try_from(configs.int("transaction.state.log.num.partitions")).unwrap_or(i32::MAX),
                replication_factor: i16::try_from(configs.int("transaction.state.log.replication.factor"))
                    .unwrap_or(i16::MAX),
                // A lost decision tears a transaction, so the cluster's defaults must not weaken this topic.
                configs: vec![
                    ("highwater.durability", "sync".to_string()),
                    ("max.message.bytes", "1048588".to_string()),
                    ("min.insync.replicas", configs.int("transaction.state.log.min.isr").to_string()),
                    ("segment.bytes", configs.int("transaction.state.log.segment.bytes").to_string()),
                    ("unclean.leader.election.enable", "false".to_string()),
                ],
            },
        }
    }
}
