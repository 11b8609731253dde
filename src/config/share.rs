//! The configs in force of a share group: its own values within the brokers' bounds, else the brokers' defaults.

use super::broker::BrokerConfigs;
use super::definition::ConfigError;
pub use super::share_definitions::*;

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
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareDefaults {
    pub sessions_max: usize,
    pub group_size_max: usize,
    pub dead_letter_prefix: String,
    pub creates_dead_letter_topics: bool,
    pub member_sessions: MemberSessions,
    lock_duration_ms: Bounded,
    delivery_count_limit: Bounded,
    record_locks_max: Bounded,
}

/// The broker's defaults and bounds for the session timeout and the heartbeat interval.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberSessions {
    timeout_ms: Bounded,
    interval_ms: Bounded,
}

impl MemberSessions {
    pub const FOR_TESTS: MemberSessions = MemberSessions {
        timeout_ms: Bounded { default: 45_000, min: 6_000, max: 60_000 },
        interval_ms: Bounded { default: 5_000, min: 1_000, max: 15_000 },
    };

    /// Returns a group's session timeout and heartbeat interval, in milliseconds. `own` looks up its own configs.
    pub fn in_force<'a>(&self, own: impl Fn(&str) -> Option<&'a str>) -> (i32, i32) {
        let timeout = self.timeout_ms.in_force(own(SESSION_TIMEOUT));
        let interval = self.interval_ms.in_force(own(HEARTBEAT_INTERVAL));
        // With a longer interval, members would expire between two heartbeats.
        (timeout, if interval < timeout { interval } else { (timeout / 3).max(1) })
    }
}

/// A broker's default for a group config, and the bounds for a group's own value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Bounded {
    default: i32,
    min: i32,
    max: i32,
}

impl Bounded {
    fn of(broker: &BrokerConfigs, name: &str) -> Bounded {
        let name = name.trim_start_matches("share.");
        let int = |bound: &str| i32::try_from(broker.int(&format!("group.share.{bound}{name}"))).unwrap_or(i32::MAX);
        Bounded { default: int(""), min: int("min."), max: int("max.") }
    }

    /// The bounds apply even if they became narrower after the group's value was set.
    fn in_force(self, own: Option<&str>) -> i32 {
        own.and_then(|own| own.parse::<i32>().ok()).map_or(self.default, |own| own.min(self.max).max(self.min))
    }
}

impl ShareDefaults {
    pub fn of(broker: &BrokerConfigs) -> ShareDefaults {
        let count = |name: &str| usize::try_from(broker.int(name)).unwrap_or(usize::MAX);
        ShareDefaults {
            sessions_max: count(SESSIONS_MAX),
            group_size_max: count(GROUP_SIZE_MAX),
            dead_letter_prefix: broker.text(DEAD_LETTER_PREFIX).to_string(),
            creates_dead_letter_topics: broker.boolean(DEAD_LETTER_AUTO_CREATE),
            member_sessions: MemberSessions {
                timeout_ms: Bounded::of(broker, SESSION_TIMEOUT),
                interval_ms: Bounded::of(broker, HEARTBEAT_INTERVAL),
            },
            lock_duration_ms: Bounded::of(broker, LOCK_DURATION),
            delivery_count_limit: Bounded::of(broker, DELIVERY_COUNT_LIMIT),
            record_locks_max: Bounded::of(broker, RECORD_LOCKS_MAX),
        }
    }

    /// Returns the settings of a group. `own` looks up the group's own configs.
    pub fn settings<'a>(&self, own: impl Fn(&str) -> Option<&'a str>) -> ShareSettings {
        let (session_timeout_ms, heartbeat_interval_ms) = self.member_sessions.in_force(&own);
        let limit = self.delivery_count_limit.in_force(own(DELIVERY_COUNT_LIMIT));
        ShareSettings {
            session_timeout_ms,
            heartbeat_interval_ms,
            lock_duration_ms: self.lock_duration_ms.in_force(own(LOCK_DURATION)),
            delivery_count_limit: i16::try_from(limit).unwrap_or(i16::MAX),
            record_locks_max: usize::try_from(self.record_locks_max.in_force(own(RECORD_LOCKS_MAX))).unwrap_or(1),
            offset_reset: own(OFFSET_RESET).and_then(OffsetReset::parse).unwrap_or(OffsetReset::Latest),
            read_committed: own(ISOLATION_LEVEL) == Some("read_committed"),
            allows_renew: own(RENEW_ENABLE) != Some("false"),
            dead_letter_topic: own(DEAD_LETTER_TOPIC).filter(|name| !name.is_empty()).map(String::from),
            copies_dead_records: own(DEAD_LETTER_COPY) == Some("true"),
        }
    }
}

impl OffsetReset {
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
    let allowed = match name {
        OFFSET_RESET if OffsetReset::parse(value).is_none() => {
            "earliest, latest, or by_duration: and an ISO 8601 duration, such as by_duration:PT2H"
        }
        DEAD_LETTER_TOPIC if value.starts_with("__") || value.len() > 249 || !value.chars().all(is_topic_letter) => {
            "a topic name that does not begin with __"
        }
        _ => return Ok(()),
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
        let own = [(LOCK_DURATION, "1"), (DELIVERY_COUNT_LIMIT, "99"), (OFFSET_RESET, "by_duration:PT1S")];
        let own = defaults.settings(|name| own.iter().find(|(own, _)| *own == name).map(|(_, value)| *value));
        assert_eq!((own.lock_duration_ms, own.delivery_count_limit), (15_000, 10));
        assert_eq!(own.offset_reset, OffsetReset::ByDuration { ms: 1_000 });
    }
}
