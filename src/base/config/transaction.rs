//! The broker configs of transactions.

use super::declare::*;
use std::time::Duration;

configs! {
    BROKER_CONFIGS: Broker;
    /// How long a transaction may hang before the partition's leader aborts it; -1 leaves that to operators.
    HANGING_ABORT_AFTER: Option<Duration> =
        define("highwater.transaction.hanging.abort.after.ms", "900000", at_least(-1));
    /// How often a leader looks for hanging transactions: open ones that no coordinator will end.
    HANGING_CHECK_INTERVAL: Duration =
        define("highwater.transaction.hanging.check.interval.ms", "60000", int(100, 86_400_000));
    /// The size of one transaction's list of partitions: 4 bytes for each, and the names of their topics.
    PARTITIONS_MAX_BYTES: usize = define("highwater.transaction.partitions.max.bytes", "262144", int(1_024, 786_432));
    /// Memory for the transactional ids of the whole cluster, about 300 bytes each. Beyond it idle ids expire early.
    /// Unless it is set, the node's share of memory for transactions applies too.
    STATE_MAX_BYTES: usize = define("highwater.transaction.state.max.bytes", "1073741824", at_least(1_048_576));
    /// How often transactions are checked for their timeout (Kafka: 10000).
    TIMEOUT_CHECK_INTERVAL: Duration =
        define("transaction.abort.timed.out.transaction.cleanup.interval.ms", "1000", POSITIVE);
    /// The longest transaction.timeout.ms that a producer may ask for.
    MAX_TIMEOUT_MS: i64 = define("transaction.max.timeout.ms", "900000", POSITIVE);
    /// How often expired transactional ids are looked for.
    EXPIRATION_CHECK_INTERVAL: Duration =
        define("transaction.remove.expired.transaction.cleanup.interval.ms", "3600000", POSITIVE);
    /// min.insync.replicas of __transaction_state, at most its replicas.
    STATE_LOG_MIN_ISR: i32 = define("transaction.state.log.min.isr", "2", POSITIVE);
    /// Partitions of __transaction_state.
    STATE_LOG_PARTITIONS: i32 = define("transaction.state.log.num.partitions", "50", POSITIVE);
    /// Replicas of __transaction_state, at most the registered brokers.
    STATE_LOG_REPLICATION_FACTOR: i16 = define("transaction.state.log.replication.factor", "3", int(1, 32_767));
    /// Segment size of __transaction_state (Kafka: 104857600). A new coordinator reads the whole newest segment.
    STATE_LOG_SEGMENT_BYTES: u64 = define("transaction.state.log.segment.bytes", "16777216", int(1_024, I32));
    /// How long an idle transactional id is kept.
    ID_EXPIRATION_MS: i64 = define("transactional.id.expiration.ms", "604800000", POSITIVE);
}
