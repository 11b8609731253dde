//! The broker configs of logs and their replicas. `topic.rs` declares those that give the defaults of topics.

use super::declare::*;
use super::definition::Kind;
use std::time::Duration;

/// The only replica selector with an effect, under the name of Kafka's class (KIP-392).
pub const RACK_AWARE_SELECTOR: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";
const SELECTORS: Kind = Kind::OneOf(&["", "org.apache.kafka.common.replica.LeaderSelector", RACK_AWARE_SELECTOR]);

configs! {
    BROKER_CONFIGS: Broker;
    /// How often a broker writes and reads a test record in each log directory; 0 turns that off.
    CANARY_INTERVAL: Duration = define("highwater.canary.interval.ms", "5000", int(0, 3_600_000));
    /// The rate that each consumer of old records keeps when it is slowed for the sake of producers.
    CATCH_UP_RATE_MIN: i64 = define("highwater.catch.up.min.bytes.per.second", "8388608", at_least(1));
    /// Free bytes below which a log folder refuses records; -1 means 1 % of its disk, at most 1 GiB.
    DISK_RESERVE_BYTES: Option<u64> = define("highwater.disk.reserve.bytes", "-1", at_least(-1)).dynamic();
    /// Large flushes that run at once in each log directory; up to 16 times as many small ones run. Unless it is set,
    /// the number grows with the data threads.
    FLUSH_THREADS: usize = define("highwater.flush.threads", "4", int(1, 64));
    /// Flushes of up to this size always go through the journal; -1 means 12 KiB on XFS and 24 KiB elsewhere. Raise it
    /// for a disk that allows fewer than 3,000 writes a second.
    JOURNAL_FLUSH_BYTES: Option<u64> = define("highwater.journal.flush.bytes", "-1", int(-1, 65_536));
    /// Whether this broker gives up its leaderships while its disk is full or slow, or while it keeps crashing.
    LEADER_HANDOVER_ENABLE: bool = define("highwater.leader.handover.enable", "true", BOOLEAN);
    /// The most idempotent producers that a partition remembers. Half of them may have an open transaction.
    PARTITION_PRODUCERS_MAX: usize = define("highwater.partition.producers.max", "100000", int(10, 1_000_000));
    /// How fast a node reads its logs in search of damaged records; 0 means that it does not.
    SCRUB_BYTES_PER_SECOND: u64 = define("highwater.scrub.bytes.per.second", "4194304", at_least(0));
    /// From the beginning of one search for damaged records to the beginning of the next.
    SCRUB_INTERVAL: Duration = define("highwater.scrub.interval.ms", "604800000", at_least(1_000));
    /// Whether this broker leaves the in-sync replicas while it is far slower than its peers, and takes such followers out.
    SLOW_FOLLOWER_ENABLE: bool = define("highwater.slow.follower.enable", "true", BOOLEAN).dynamic();
    /// A follower that acknowledges records within this time, beyond what its distance explains, is never slow.
    SLOW_FOLLOWER_DELAY_MIN: Duration = define("highwater.slow.follower.min.ms", "25", int(1, 60_000)).dynamic();
    /// How long a node keeps folders of partitions that turned out to be unknown when it came back; -1 means for ever.
    STRAY_RETENTION_MS: i64 = define("highwater.stray.retention.ms", "604800000", at_least(-1));
    /// How long an idle producer's sequence state is kept; a node that is short of memory keeps it for five minutes.
    PRODUCER_ID_EXPIRATION_MS: i64 = define("producer.id.expiration.ms", "86400000", POSITIVE).dynamic();

    /// How often a broker looks for logs to compact.
    CLEANER_BACKOFF: Duration = define("log.cleaner.backoff.ms", "15000", at_least(0)).dynamic();
    /// Memory for the keys of all passes that run at once, 24 bytes a key; unless set, at most the node's share for it.
    CLEANER_BUFFER_BYTES: usize = define("log.cleaner.dedupe.buffer.size", "134217728", at_least(0)).dynamic();
    /// Compact the logs of topics with cleanup.policy=compact.
    CLEANER_ENABLE: bool = define("log.cleaner.enable", "true", BOOLEAN).dynamic();
    /// Bytes a second that compaction reads and writes on one broker, in all (Kafka: without limit).
    CLEANER_RATE: f64 = define("log.cleaner.io.max.bytes.per.second", "104857600.0", DECIMAL).dynamic();
    /// Logs that one broker compacts at the same time; 0 means none.
    CLEANER_THREADS: usize = define("log.cleaner.threads", "1", int(0, I32)).dynamic();
    /// How often retention looks for segments to drop.
    RETENTION_CHECK_INTERVAL: Duration = define("log.retention.check.interval.ms", "300000", at_least(1));
    /// log.retention.ms in hours, where neither that nor minutes are given.
    RETENTION_HOURS: Option<i64> = define("log.retention.hours", "168", int(-1, I32));
    /// log.retention.ms in minutes, where that is not given.
    RETENTION_MINUTES: Option<i64> = define("log.retention.minutes", "", int(-1, I32));
    /// log.roll.ms in hours, where that is not given.
    ROLL_HOURS: Option<i64> = define("log.roll.hours", "168", POSITIVE);
    /// log.roll.jitter.ms in hours, where that is not given.
    ROLL_JITTER_HOURS: Option<i64> = define("log.roll.jitter.hours", "0", int(0, I32));

    /// Bytes a second that this broker fetches, in all, for replicas that a move adds to it until they are in sync
    /// (Kafka: without limit, and only for listed replicas).
    FOLLOWER_RATE: i64 = define("follower.replication.throttled.rate", "52428800", at_least(1)).dynamic();
    /// Bytes a second that this broker sends, in all, to replicas that a move adds until they are in sync (Kafka: only
    /// to replicas that topics list), and to listed ones.
    LEADER_RATE: i64 = define("leader.replication.throttled.rate", UNLIMITED, at_least(1)).dynamic();
    /// Bytes a second that a broker copies between its log folders, over all moves.
    LOG_DIR_MOVE_RATE: i64 = define("replica.alter.log.dirs.io.max.bytes.per.second", UNLIMITED, at_least(1)).dynamic();
    /// Bytes a follower fetches per partition.
    REPLICA_FETCH_MAX_BYTES: usize = define("replica.fetch.max.bytes", "1048576", int(1_024, I32));
    /// Bytes a follower fetches at a time. Unless this is set, a small node fetches less.
    REPLICA_FETCH_RESPONSE_MAX_BYTES: usize = define("replica.fetch.response.max.bytes", "10485760", int(1_024, I32));
    /// How long a follower's fetch may park.
    REPLICA_FETCH_WAIT_MAX: Duration = define("replica.fetch.wait.max.ms", "500", POSITIVE);
    /// Silence or lag after which a follower leaves the ISR (Kafka: 30000).
    REPLICA_LAG_TIME_MAX: Duration = define("replica.lag.time.max.ms", "2000", int(100, I32));
    /// Whether a consumer that tells its rack reads from an in-sync replica in it (RackAwareReplicaSelector).
    REPLICA_SELECTOR: String = define("replica.selector.class", "", SELECTORS);
}
