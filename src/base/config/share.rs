//! The configs of share groups (KIP-932) and their dead letters (KIP-1191), and their values in force.

use super::bounded::{Bounded, MemberSessions, SessionKeys};
use super::declare::*;
use super::definition::{ConfigError, Definition, Kind};
use super::given::BrokerConfigs;
use super::key::{Shape, Value};

pub const SESSION_KEYS: SessionKeys = [SESSION_TIMEOUT, HEARTBEAT_INTERVAL];

const DELIVERIES: Kind = int(1, 10_000);
/// The stored state of a partition has up to two runs for each unfinished record, and must fit into one batch.
const LOCKS: Kind = int(1, 10_000);
/// The highest value of `highwater.share.deferred.max`.
pub const DEFERRED_RECORDS_MAX: i64 = 1_000_000;

configs! {
    GROUP_CONFIGS: Group;
    /// Silence after which a member is out of its share group.
    SESSION_TIMEOUT: i32 = define("share.session.timeout.ms", "45000", POSITIVE)
        .on_brokers("group.share.session.timeout.ms")
        .within(MIN_SESSION_TIMEOUT, MAX_SESSION_TIMEOUT);
    /// How often members of a share group are told to send heartbeats.
    HEARTBEAT_INTERVAL: i32 = define("share.heartbeat.interval.ms", "5000", POSITIVE)
        .on_brokers("group.share.heartbeat.interval.ms")
        .within(MIN_HEARTBEAT_INTERVAL, MAX_HEARTBEAT_INTERVAL);
    /// How long a member of a share group may hold a record before it is delivered again.
    LOCK_DURATION: i32 = define("share.record.lock.duration.ms", "30000", POSITIVE)
        .on_brokers("group.share.record.lock.duration.ms")
        .within(MIN_LOCK_DURATION, MAX_LOCK_DURATION);
    /// Deliveries of a record after which a share group gives it up.
    DELIVERY_COUNT_LIMIT: i32 = define("share.delivery.count.limit", "5", DELIVERIES)
        .on_brokers("group.share.delivery.count.limit")
        .within(MIN_DELIVERY_COUNT_LIMIT, MAX_DELIVERY_COUNT_LIMIT);
    /// The most unfinished records that a share group may have in one partition.
    RECORD_LOCKS: i32 = define("share.partition.max.record.locks", "2000", LOCKS)
        .on_brokers("group.share.partition.max.record.locks")
        .within(MIN_RECORD_LOCKS, MAX_RECORD_LOCKS);
    /// Where a share group starts in a topic that is new to it: earliest, latest, or by_duration: and an ISO 8601
    /// duration, such as by_duration:PT2H.
    OFFSET_RESET: OffsetReset = define("share.auto.offset.reset", "latest", TEXT);
    /// With read_committed a share group skips aborted records, and waits for open transactions.
    ISOLATION_LEVEL: String =
        define("share.isolation.level", "read_uncommitted", Kind::OneOf(&["read_committed", "read_uncommitted"]));
    /// Members of a share group may renew their locks.
    RENEW_ENABLE: bool = define("share.renew.acknowledge.enable", "true", BOOLEAN);
    /// The topic for records that a share group rejects or gives up. Empty means that they are dropped.
    DEAD_LETTER_TOPIC: String = define("errors.deadletterqueue.topic.name", "", TEXT);
    /// A dead letter carries the record's key and value.
    DEAD_LETTER_COPY: bool = define("errors.deadletterqueue.copy.record.enable", "false", BOOLEAN);
}

configs! {
    JOB_CONFIGS: Group;
    /// The wait before the first retry of a record in a share group. It doubles with each delivery, and a random part
    /// of up to half is taken off. With 0, a failed record comes again at once.
    BACKOFF: i32 = define("highwater.share.backoff.ms", "0", int(0, I32));
    /// The longest wait before a retry, unless the first wait is longer.
    BACKOFF_MAX: i32 = define("highwater.share.backoff.max.ms", "900000", POSITIVE);
    /// With key, a share group delivers one record of a key at a time, in the order of their offsets.
    ORDER: String = define("highwater.share.order", "none", Kind::OneOf(&["none", "key"]));
    /// Records of one partition that wait for a retry or for their key. Above it the group takes no new ones there.
    DEFERRED_MAX: i32 = define("highwater.share.deferred.max", "100000", int(1, DEFERRED_RECORDS_MAX));
}

configs! {
    BROKER_CONFIGS: Broker;
    MIN_SESSION_TIMEOUT: i32 = lowest("group.share.min.session.timeout.ms", "45000", POSITIVE);
    MAX_SESSION_TIMEOUT: i32 = highest("group.share.max.session.timeout.ms", "60000", POSITIVE);
    MIN_HEARTBEAT_INTERVAL: i32 = lowest("group.share.min.heartbeat.interval.ms", "5000", POSITIVE);
    MAX_HEARTBEAT_INTERVAL: i32 = highest("group.share.max.heartbeat.interval.ms", "15000", POSITIVE);
    MIN_LOCK_DURATION: i32 = lowest("group.share.min.record.lock.duration.ms", "15000", POSITIVE);
    MAX_LOCK_DURATION: i32 = highest("group.share.max.record.lock.duration.ms", "43200000", POSITIVE);
    MIN_DELIVERY_COUNT_LIMIT: i32 = lowest("group.share.min.delivery.count.limit", "2", DELIVERIES);
    MAX_DELIVERY_COUNT_LIMIT: i32 = highest("group.share.max.delivery.count.limit", "10", DELIVERIES);
    MIN_RECORD_LOCKS: i32 = lowest("group.share.min.partition.max.record.locks", "100", LOCKS);
    MAX_RECORD_LOCKS: i32 = highest("group.share.max.partition.max.record.locks", "4000", LOCKS);
    /// The most members one share group may have.
    GROUP_SIZE_MAX: usize = define("group.share.max.size", "200", POSITIVE);
    /// The most share sessions on this broker. Each member that it serves has one.
    SESSIONS_MAX: usize = define("group.share.max.share.sessions", "2000", POSITIVE);
    /// The name of every dead-letter topic must begin with this.
    DEAD_LETTER_PREFIX: String = define("errors.deadletterqueue.topic.name.prefix", "dlq.", TEXT);
    /// Create a share group's dead-letter topic if it is missing.
    DEAD_LETTER_AUTO_CREATE: bool = define("errors.deadletterqueue.auto.create.topics.enable", "false", BOOLEAN);
}

const fn lowest(name: &'static str, default: &'static str, kind: Kind) -> Definition {
    define(name, default, kind).text("The lowest value that a share group may set for itself.")
}

const fn highest(name: &'static str, default: &'static str, kind: Kind) -> Definition {
    define(name, default, kind).text("The highest value that a share group may set for itself.")
}

/// The configs in force of one share group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareSettings {
    pub session_timeout_ms: i32,
    /// Always less than `session_timeout_ms`, unless that is 1.
    pub heartbeat_interval_ms: i32,
    pub lock_duration_ms: i32,
    pub delivery_count_limit: i16,
    /// The most unfinished records of one partition.
    pub record_locks_max: usize,
    pub offset_reset: OffsetReset,
    pub read_committed: bool,
    pub allows_renew: bool,
    pub dead_letter_topic: Option<String>,
    /// Dead letters carry the record's key and value.
    pub copies_dead_records: bool,
    /// 0 means no back-off.
    pub backoff_ms: i32,
    pub backoff_max_ms: i32,
    pub is_ordered: bool,
    pub deferred_max: i32,
}

/// The place where a group starts in a topic that it has not read before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetReset {
    Earliest,
    Latest,
    /// The first record that is at most this old.
    ByDuration {
        ms: i64,
    },
}

/// The broker's configs for all share groups.
#[derive(Clone, Debug)]
pub struct ShareDefaults {
    pub sessions_max: usize,
    member_sessions: MemberSessions,
    lock_duration_ms: Bounded,
    delivery_count_limit: Bounded,
    record_locks_max: Bounded,
}

impl ShareDefaults {
    pub fn of(broker: &BrokerConfigs) -> ShareDefaults {
        ShareDefaults {
            sessions_max: broker.get(SESSIONS_MAX),
            member_sessions: MemberSessions::of(broker, SESSION_KEYS),
            lock_duration_ms: Bounded::of(broker, LOCK_DURATION),
            delivery_count_limit: Bounded::of(broker, DELIVERY_COUNT_LIMIT),
            record_locks_max: Bounded::of(broker, RECORD_LOCKS),
        }
    }

    /// Returns the settings of a group. `own` looks up the group's own configs.
    pub fn settings<'a>(&self, own: impl Fn(&str) -> Option<&'a str>) -> ShareSettings {
        let (session_timeout_ms, heartbeat_interval_ms) = self.member_sessions.in_force(&own);
        ShareSettings {
            session_timeout_ms,
            heartbeat_interval_ms,
            lock_duration_ms: self.lock_duration_ms.in_force(&own),
            delivery_count_limit: i16::try_from(self.delivery_count_limit.in_force(&own)).unwrap_or(i16::MAX),
            record_locks_max: usize::try_from(self.record_locks_max.in_force(&own)).unwrap_or(1),
            offset_reset: OFFSET_RESET.stored_or_default(&own),
            read_committed: own(ISOLATION_LEVEL.name()) == Some("read_committed"),
            allows_renew: RENEW_ENABLE.stored_or_default(&own),
            dead_letter_topic: DEAD_LETTER_TOPIC.stored(&own).filter(|name| !name.is_empty()),
            copies_dead_records: DEAD_LETTER_COPY.stored_or_default(&own),
            backoff_ms: BACKOFF.stored_or_default(&own),
            backoff_max_ms: BACKOFF_MAX.stored_or_default(&own),
            is_ordered: own(ORDER.name()) == Some("key"),
            deferred_max: DEFERRED_MAX.stored_or_default(&own),
        }
    }
}

impl Value for OffsetReset {
    const SHAPE: Shape = Shape::Text;

    fn parse(value: &str) -> Option<OffsetReset> {
        match value {
            "earliest" => Some(OffsetReset::Earliest),
            "latest" => Some(OffsetReset::Latest),
            _ => Some(OffsetReset::ByDuration { ms: duration_ms(value.strip_prefix("by_duration:")?)? }),
        }
    }
}

/// Reads an ISO 8601 duration of days, hours, minutes and seconds, such as `P1DT12H` or `PT0.5S`.
fn duration_ms(text: &str) -> Option<i64> {
    let text = text.to_ascii_uppercase();
    let text = text.strip_prefix('P').filter(|rest| !rest.is_empty() && !rest.ends_with('T'))?;
    let (date, time) = text.split_once('T').unwrap_or((text, ""));
    let whole = |digits: &str| digits.parse::<i64>().ok().filter(|_| digits.bytes().all(|byte| byte.is_ascii_digit()));
    let mut ms = 0i64;
    for (mut rest, units) in
        [(date, &[('D', 86_400_000)][..]), (time, &[('H', 3_600_000), ('M', 60_000), ('S', 1_000)][..])]
    {
        for &(letter, unit_ms) in units {
            let Some((mut number, after)) = rest.split_once(letter) else { continue };
            if let Some((seconds, fraction)) = number.split_once(['.', ',']).filter(|_| letter == 'S') {
                whole(fraction)?;
                ms = ms.checked_add(whole(&format!("{fraction:0<3.3}"))?)?;
                number = seconds;
            }
            ms = ms.checked_add(whole(number)?.checked_mul(unit_ms)?)?;
            rest = after;
        }
        if !rest.is_empty() {
            return None;
        }
    }
    Some(ms)
}

/// Checks the group configs whose values have a syntax of their own.
pub(super) fn validate_text(name: &str, value: &str) -> Result<(), ConfigError> {
    let is_topic_letter = |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '.' | '_' | '-');
    let is_topic = !value.starts_with("__") && value.len() <= 249 && value.chars().all(is_topic_letter);
    let allowed = if name == OFFSET_RESET.name() && OffsetReset::parse(value).is_none() {
        "earliest, latest, or by_duration: and an ISO 8601 duration, such as by_duration:PT2H"
    } else if name == DEAD_LETTER_TOPIC.name() && !is_topic {
        "a topic name that does not begin with __"
    } else {
        return Ok(());
    };
    Err(ConfigError(format!("invalid value '{value:.255}' for {name}: it must be {allowed}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_as_iso_8601() {
        let good = [("PT2H", 7_200_000), ("p1dt1m", 86_460_000), ("PT0.5S", 500), ("PT1.23456S", 1_234), ("P0D", 0)];
        for (text, ms) in good {
            assert_eq!(duration_ms(text), Some(ms), "{text}");
        }
        for bad in
            ["", "P", "PT", "P1DT", "1H", "P1H", "PT-1H", "PT1M1H", "PT1.5H", "P1W", "PT1.S", "P999999999999999D"]
        {
            assert_eq!(duration_ms(bad), None, "{bad}");
        }
    }

    #[test]
    fn a_groups_own_values_stay_within_the_brokers_bounds() {
        let broker = BrokerConfigs::default().with_overrides([
            ("group.share.record.lock.duration.ms", "500"),
            ("group.share.session.timeout.ms", "3000"),
        ]);
        let defaults = ShareDefaults::of(&broker);
        let plain = defaults.settings(|_| None);
        assert_eq!((plain.lock_duration_ms, plain.delivery_count_limit, plain.record_locks_max), (500, 5, 2_000));
        assert_eq!((plain.heartbeat_interval_ms, plain.offset_reset), (1_000, OffsetReset::Latest));
        let own = [
            (LOCK_DURATION.name(), "1"),
            (DELIVERY_COUNT_LIMIT.name(), "99"),
            (OFFSET_RESET.name(), "by_duration:PT1S"),
        ];
        let own = defaults.settings(|name| own.iter().find(|(own, _)| *own == name).map(|(_, value)| *value));
        assert_eq!((own.lock_duration_ms, own.delivery_count_limit), (15_000, 10));
        assert_eq!(own.offset_reset, OffsetReset::ByDuration { ms: 1_000 });
    }
}
