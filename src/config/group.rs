//! Configs of single groups (the GROUP resource). Most have a default among the brokers' `group.*` configs.

use super::broker::{self, BrokerConfigs};
use super::definition::{self, ConfigError, Definition, Effect, Kind};
use super::{share, streams};
use std::sync::LazyLock;

pub const SESSION_TIMEOUT: &str = "consumer.session.timeout.ms";
pub const HEARTBEAT_INTERVAL: &str = "consumer.heartbeat.interval.ms";

const BROKER_SESSION_TIMEOUT: &str = "group.consumer.session.timeout.ms";
const BROKER_HEARTBEAT_INTERVAL: &str = "group.consumer.heartbeat.interval.ms";

const I32: i64 = i32::MAX as i64;

/// The protocols whose groups have a session timeout and a heartbeat interval of their own.
pub const PROTOCOLS: &[&str] = &["consumer", "share", "streams"];

static DEFINITIONS: LazyLock<Vec<Definition>> = LazyLock::new(|| {
    let mut all = CONSUMER_DEFINITIONS.to_vec();
    all.extend(super::share_definitions::GROUP_DEFINITIONS);
    all.extend(streams::GROUP_DEFINITIONS);
    all.extend(super::assignment_interval::CONFIGS.iter().map(|configs| configs.group));
    all.sort_by_key(|definition| definition.name);
    all
});

const CONSUMER_DEFINITIONS: &[Definition] = &[
    Definition {
        name: HEARTBEAT_INTERVAL,
        default: "3000",
        kind: Kind::Int { min: 1, max: I32 },
        doc: "How often members of the consumer protocol are told to send heartbeats (Kafka: 5000).",
        broker_synonym: Some(BROKER_HEARTBEAT_INTERVAL),
        effect: Effect::Works,
    },
    Definition {
        name: SESSION_TIMEOUT,
        default: "45000",
        kind: Kind::Int { min: 1, max: I32 },
        doc: "Silence after which a member of the consumer protocol is out of the group.",
        broker_synonym: Some(BROKER_SESSION_TIMEOUT),
        effect: Effect::Works,
    },
];

/// All group configs, sorted by name.
pub fn definitions() -> &'static [Definition] {
    &DEFINITIONS
}

/// Checks one group config, including the limits that the brokers set, and returns its value in canonical form.
pub fn normalise(name: &str, value: &str, broker: &BrokerConfigs) -> Result<String, ConfigError> {
    let definition = definition::find(&DEFINITIONS, name)?;
    let value = definition.normalise(value)?;
    share::validate_text(name, &value)?;
    streams::validate_standbys(name, &value, broker)?;
    let (Some((protocol, rest)), Ok(number)) = (name.split_once('.'), value.parse::<i64>()) else { return Ok(value) };
    let [min, max] = ["min", "max"].map(|bound| format!("group.{protocol}.{bound}.{rest}"));
    if definition.effect != Effect::Works || broker::find(&min).is_none() || broker::find(&max).is_none() {
        return Ok(value);
    }
    let (low, high) = (broker.int(&min), broker.int(&max));
    if !(low..=high).contains(&number) {
        let fault = if number < low { "low" } else { "high" };
        return Err(ConfigError(format!(
            "{name} must be from {low} ({min}) to {high} ({max}), so {number} is too {fault}"
        )));
    }
    Ok(value)
}

/// Returns the names of a protocol's session timeout and heartbeat interval.
pub fn pair_of(protocol: &str) -> [String; 2] {
    [format!("{protocol}.session.timeout.ms"), format!("{protocol}.heartbeat.interval.ms")]
}

/// Checks the session timeout and heartbeat interval of a group; `None` stands for the brokers' value. The interval
/// must be shorter than the timeout. Otherwise members expire and rejoin without end.
pub fn validate_pair(
    protocol: &str,
    session: Option<&str>,
    interval: Option<&str>,
    broker: &BrokerConfigs,
) -> Result<(), ConfigError> {
    let in_force = |value: Option<&str>, name: &str| {
        // Ignore a value that is not a number. An older version may have stored one.
        value.and_then(|value| value.trim().parse().ok()).unwrap_or_else(|| broker.int(&format!("group.{name}")))
    };
    let [session_name, interval_name] = pair_of(protocol);
    let (session, interval) = (in_force(session, &session_name), in_force(interval, &interval_name));
    if interval < session {
        return Ok(());
    }
    Err(ConfigError(format!(
        "{interval_name} ({interval}) must be less than {session_name} ({session}); what a group does not set is \
         the brokers' group.{interval_name} or group.{session_name}"
    )))
}

/// Checks the brokers' own values by the same rule as [`validate_pair`].
pub fn validate_broker(broker: &BrokerConfigs) -> Result<(), ConfigError> {
    let (session, interval) = (broker.int(BROKER_SESSION_TIMEOUT), broker.int(BROKER_HEARTBEAT_INTERVAL));
    if interval < session {
        return Ok(());
    }
    Err(ConfigError(format!(
        "{BROKER_HEARTBEAT_INTERVAL} ({interval}) must be less than {BROKER_SESSION_TIMEOUT} ({session})"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_the_brokers() {
        let broker = BrokerConfigs::default();
        assert!(DEFINITIONS.windows(2).all(|pair| pair[0].name < pair[1].name));
        for definition in definitions() {
            assert!(definition.broker_synonym.is_none_or(|synonym| broker.text(synonym) == definition.default));
            normalise(definition.name, definition.default, &broker).unwrap();
        }
    }

    #[test]
    fn the_brokers_bounds_count() {
        let broker = BrokerConfigs::default().with_overrides([("group.consumer.max.session.timeout.ms", "50000")]);
        assert!(normalise(SESSION_TIMEOUT, "50000", &broker).is_ok());
        for (name, value) in [(SESSION_TIMEOUT, "50001"), (SESSION_TIMEOUT, "x"), (HEARTBEAT_INTERVAL, "1"), ("x", "1")]
        {
            assert!(normalise(name, value, &broker).is_err(), "{name} {value}");
        }
    }

    #[test]
    fn share_configs_have_bounds_and_a_syntax() {
        let broker = BrokerConfigs::default();
        for (name, good, bad) in [
            (share::LOCK_DURATION, "15000", "14999"),
            (share::DELIVERY_COUNT_LIMIT, "10", "11"),
            (share::RECORD_LOCKS_MAX, "4000", "4001"),
            (share::OFFSET_RESET, "by_duration:P1D", "none"),
            (share::DEAD_LETTER_TOPIC, "dlq.jobs", "__consumer_offsets"),
        ] {
            assert_eq!(normalise(name, good, &broker).as_deref(), Ok(good));
            assert!(normalise(name, bad, &broker).unwrap_err().0.contains(name), "{name} {bad}");
        }
    }

    #[test]
    fn heartbeats_come_more_often_than_sessions_end() {
        let broker = BrokerConfigs::default().with_overrides([
            ("group.consumer.session.timeout.ms", "9000"),
            ("group.consumer.heartbeat.interval.ms", "4000"),
        ]);
        assert_eq!(validate_broker(&broker), Ok(()));
        let fine = [(None, None), (Some("4001"), None), (None, Some("8999")), (Some("20000"), Some("19999"))];
        for (session, interval) in fine {
            assert_eq!(validate_pair("consumer", session, interval, &broker), Ok(()));
        }
        for (session, interval) in [(Some("4000"), None), (None, Some("9000")), (Some("20000"), Some("20001"))] {
            let error = validate_pair("consumer", session, interval, &broker).unwrap_err();
            assert!(error.0.contains(session.or(interval).unwrap()), "{error}");
        }
        let bad = broker.with_overrides([("group.consumer.session.timeout.ms", "4000")]);
        assert!(validate_broker(&bad).unwrap_err().0.contains("(4000)"));
    }
}
