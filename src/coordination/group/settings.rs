//! The coordinator's configuration, read once from the node's, and the fixed bounds of this module.

use super::assignment_pace::AssignmentIntervals;
use super::limits::Limits;
use super::memory::GroupPools;
use highwater_budget::{Share, pool};
use highwater_config::bounded::MemberSessions;
use highwater_config::broker::BrokerConfigs;
use highwater_config::streams::StreamsDefaults;
use highwater_config::{consumer, coordinator, share, tier};
use highwater_ids::BrokerId;
use highwater_metadata::internal_topic::InternalTopic;
use highwater_platform::simulated;
use std::time::Duration;

/// Bytes of the client's name that a new member id begins with.
pub(crate) const MEMBER_ID_PREFIX_BYTES_MAX: usize = 255;
/// Depth of nested parentheses in a pattern. The compiler needs stack for each level.
pub(crate) const REGEX_NESTING_MAX: u32 = 64;
/// The heartbeat interval for a member that waits for partitions that others must release first. It is no shorter
/// because librdkafka also uses the interval as the timeout of its heartbeats, which may be queued behind an offset
/// commit.
pub(crate) const WAITING_MEMBER_INTERVAL_MS: i32 = 2_000;
/// The heartbeat interval for a member of a streams group that waits for tasks.
pub(crate) const STREAMS_WAITING_INTERVAL_MS: i32 = 500;
/// Subtopologies of one streams group. A task names its subtopology with 16 bits.
pub(crate) const STREAMS_SUBTOPOLOGIES_MAX: usize = 10_000;
/// Length of any text that a streams group stores. Java's client refuses a response with a longer one.
pub(crate) const STREAMS_TEXT_BYTES_MAX: usize = i16::MAX.unsigned_abs() as usize;
/// Length of the reason that a client gives, as kept in the history (KIP-800).
pub(crate) const REASON_BYTES_MAX: usize = 255;
/// How long a new member's join stays parked, in milliseconds. Its client may be gone. A client that is still there
/// must join again. This is Kafka's value.
pub(crate) const NEW_MEMBER_JOIN_MS_MAX: u64 = 300_000;
/// One part of a large write, with the group's id. The controller packs commands of 240 KiB.
pub(crate) const PART_BYTES_MAX: usize = 234 * 1024;
/// Size of one submission by the committer. A message between nodes holds at most 4 MiB.
pub(crate) const INTENT_BYTES_MAX: usize = 1024 * 1024;
/// Submissions of the committer that may be under way at once.
pub(crate) const COMMITS_IN_FLIGHT_MAX: usize = 8;
/// The most groups with only offsets that wait for Raft at once. Each stays awake, and shares the queue with rebalances.
pub(crate) const STANDALONE_WRITES_MAX: usize = 256;
/// A write that was not submitted yet may wait this many times as long as one that was.
pub(crate) const UNSENT_WRITE_TIMEOUT_FACTOR: u64 = 6;
/// Length of one offset's metadata in UTF-8, even if the configuration allows more: the record format has a 2-byte
/// length.
pub(crate) const OFFSET_METADATA_BYTES_MAX: usize = i16::MAX.unsigned_abs() as usize;
/// Size of one appended batch of offsets. A larger commit becomes several batches.
pub(crate) const BATCH_BYTES_MAX: usize = 256 * 1024;
/// The pause before a write that the quorum did not take is tried again.
pub(crate) const COMMIT_RETRY_MS: u64 = 500;

/// Records whose timestamps are looked up in each round of the lag measurement.
pub(crate) const LAG_TIMES_MAX: usize = 2_000;
/// Offsets and groups that one step of the expiry deletes.
pub(crate) const EXPIRED_OFFSETS_PER_STEP_MAX: usize = 5_000;
pub(crate) const EXPIRED_GROUPS_PER_STEP_MAX: usize = 500;

/// The heap of a state machine with its timer and the first nodes of its maps.
pub(crate) const AWAKE_GROUP_BYTES: usize = 4_096;
/// The heap of a member without its subscription and assignment.
pub(crate) const MEMBER_BYTES: usize = 640;

/// The part of the configuration that the state machines need. Times are in milliseconds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rules {
    pub initial_delay_ms: u64,
    pub session_min_ms: u64,
    pub session_max_ms: u64,
    pub group_size_max: usize,
    /// How long after a group became empty it is removed if it has no offsets.
    pub empty_check_ms: u64,
    pub consumer: ConsumerRules,
    pub limits: Limits,
    pub streams: StreamsDefaults,
    pub share: ShareRules,
    pub assignment_intervals: AssignmentIntervals,
}

/// Rules of share groups (KIP-932).
#[derive(Clone, Copy, Debug)]
pub(crate) struct ShareRules {
    pub sessions: MemberSessions,
    pub size_max: usize,
}

/// Rules of the consumer protocol (KIP-848).
#[derive(Clone, Copy, Debug)]
pub(crate) struct ConsumerRules {
    pub sessions: MemberSessions,
    pub size_max: usize,
    /// A classic group with members may be converted to the consumer protocol.
    pub upgrades: bool,
    pub downgrades: bool,
    pub has_acls: bool,
}

impl ConsumerRules {
    /// Tells whether groups with members may change from one protocol to the other, in either direction.
    pub(crate) fn migrates(&self) -> bool {
        self.upgrades || self.downgrades
    }

    fn of(config: &BrokerConfigs) -> ConsumerRules {
        let policy = config.text(consumer::MIGRATION_POLICY);
        ConsumerRules {
            sessions: MemberSessions::of(config, consumer::SESSION_KEYS).with_bounded_defaults(),
            size_max: config.get(consumer::GROUP_SIZE_MAX),
            upgrades: matches!(policy, "bidirectional" | "upgrade"),
            downgrades: matches!(policy, "bidirectional" | "downgrade"),
            has_acls: config.has_acls(),
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub rules: Rules,
    pub pools: GroupPools,
    /// `highwater.group.lag.offsets.max` is set, and applies whatever memory the node has.
    pub is_lag_limit_set: bool,
    /// `highwater.tier.url` is set.
    pub has_bucket: bool,
    /// Length of one offset's metadata, counted as Kafka does: in UTF-16 units.
    pub metadata_units_max: usize,
    /// How long an offset commit waits for the high watermark.
    pub commit_timeout: Duration,
    /// How long an assignment waits for Raft.
    pub assignment_timeout: Duration,
    /// How long unused offsets are kept, in milliseconds.
    pub offsets_retention_ms: i64,
    /// Time between two searches for expired offsets, in milliseconds.
    pub expiry_interval_ms: i64,
    pub topic: InternalTopic,
}

impl Settings {
    pub(crate) fn of(config: &BrokerConfigs, broker: BrokerId) -> Settings {
        let minute_ms = simulated::limit("retention minute ms", 60_000).cast_signed();
        Settings {
            rules: Rules {
                initial_delay_ms: config.get(coordinator::INITIAL_DELAY_MS),
                session_min_ms: config.get(coordinator::MIN_SESSION_TIMEOUT_MS),
                session_max_ms: config.get(coordinator::MAX_SESSION_TIMEOUT_MS),
                group_size_max: config.get(coordinator::GROUP_MAX_SIZE),
                empty_check_ms: config.get(coordinator::OFFSETS_RETENTION_CHECK_INTERVAL_MS).into(),
                consumer: ConsumerRules::of(config),
                limits: Limits::of(config),
                share: ShareRules {
                    sessions: MemberSessions::of(config, share::SESSION_KEYS),
                    size_max: config.get(share::GROUP_SIZE_MAX),
                },
                assignment_intervals: AssignmentIntervals::of(config, broker),
                streams: StreamsDefaults::of(config),
            },
            pools: GroupPools {
                groups: pool(Share::Groups).clone(),
                offsets: pool(Share::Offsets).clone(),
                queues: pool(Share::Queues).clone(),
            },
            is_lag_limit_set: config.explicit(coordinator::LAG_OFFSETS_MAX).is_some(),
            has_bucket: !config.text(tier::URL).is_empty(),
            metadata_units_max: config.get(coordinator::OFFSET_METADATA_MAX_BYTES),
            commit_timeout: config.get(coordinator::OFFSETS_COMMIT_TIMEOUT),
            assignment_timeout: config.get(coordinator::OFFSETS_COMMIT_TIMEOUT),
            offsets_retention_ms: config.get(coordinator::OFFSETS_RETENTION_MINUTES).saturating_mul(minute_ms),
            expiry_interval_ms: config.get(coordinator::OFFSETS_RETENTION_CHECK_INTERVAL_MS).into(),
            topic: InternalTopic::of_offsets(config),
        }
    }
}

#[cfg(test)]
impl Settings {
    /// The defaults, but without initial delays, and with smaller groups and shorter sessions.
    pub(crate) fn for_tests() -> Settings {
        let config = BrokerConfigs::default().with_overrides([
            ("group.initial.rebalance.delay.ms", "0"),
            ("group.max.size", "100"),
            ("group.share.min.heartbeat.interval.ms", "1000"),
            ("group.share.min.session.timeout.ms", "6000"),
            ("group.streams.initial.rebalance.delay.ms", "0"),
            ("group.streams.max.size", "5000"),
        ]);
        Settings::of(&config, BrokerId(1))
    }
}
