//! Configs of single groups (the GROUP resource). Most have a default among the brokers' `group.*` configs.

use super::bounded::SessionKeys;
use super::declare::sorted;
use super::definition::{self, ConfigError, Definition};
use super::given::BrokerConfigs;
use super::{assignment_interval, consumer, share, streams};
use std::sync::LazyLock;

/// The configs of the protocols whose groups have a session timeout and a heartbeat interval of their own.
pub const SESSION_KEYS: [SessionKeys; 3] = [consumer::SESSION_KEYS, share::SESSION_KEYS, streams::SESSION_KEYS];

static DEFINITIONS: LazyLock<Vec<Definition>> = LazyLock::new(|| {
    sorted(&[
        assignment_interval::GROUP_CONFIGS,
        consumer::GROUP_CONFIGS,
        share::GROUP_CONFIGS,
        share::JOB_CONFIGS,
        streams::GROUP_CONFIGS,
    ])
});

/// All group configs, sorted by name.
pub fn definitions() -> &'static [Definition] {
    &DEFINITIONS
}

/// Checks one group config, including the limits that the brokers set, and returns its value in canonical form.
pub fn normalise(name: &str, value: &str, broker: &BrokerConfigs) -> Result<String, ConfigError> {
    let definition = definition::find(&DEFINITIONS, name)?;
    let value = definition.normalise(value)?;
    share::validate_text(name, &value)?;
    let Ok(number) = value.parse::<i64>() else { return Ok(value) };
    let bound = |bound: Option<&Definition>| Some((bound?.name, broker.text_of(bound?).parse::<i64>().ok()?));
    match definition.broker_bounds.map(bound) {
        [Some((min, low)), Some((max, high))] if !(low..=high).contains(&number) => {
            let fault = if number < low { "low" } else { "high" };
            Err(ConfigError(format!("{name} must be from {low} ({min}) to {high} ({max}), so {number} is too {fault}")))
        }
        [None, Some((max, high))] if number > high => {
            Err(ConfigError(format!("{name} must be at most {high} ({max})")))
        }
        _ => Ok(value),
    }
}

/// Checks the session timeout and heartbeat interval of a group. `own` looks up its own configs. The interval must be
/// shorter than the timeout. Otherwise members expire and rejoin without end.
pub fn validate_pair<'a>(
    keys: SessionKeys,
    own: impl Fn(&str) -> Option<&'a str>,
    broker: &BrokerConfigs,
) -> Result<(), ConfigError> {
    let [session, interval] = keys.map(|key| key.stored(&own).unwrap_or_else(|| broker.inherited(key)));
    if interval < session {
        return Ok(());
    }
    let [session_name, interval_name] = keys;
    Err(ConfigError(format!(
        "{interval_name} ({interval}) must be less than {session_name} ({session}); what a group does not set is \
         the brokers' group.{interval_name} or group.{session_name}"
    )))
}

/// Checks the brokers' own values by the same rule as [`validate_pair`].
pub(crate) fn validate_broker(broker: &BrokerConfigs) -> Result<(), ConfigError> {
    let [(session_name, session), (interval_name, interval)] =
        consumer::SESSION_KEYS.map(|key| (key.definition().broker_name(), broker.inherited(key)));
    if interval < session {
        return Ok(());
    }
    Err(ConfigError(format!("{interval_name} ({interval}) must be less than {session_name} ({session})")))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SESSION_TIMEOUT: &str = consumer::SESSION_TIMEOUT.name();
    const HEARTBEAT_INTERVAL: &str = consumer::HEARTBEAT_INTERVAL.name();

    #[test]
    fn every_default_is_within_the_brokers_bounds() {
        let broker = BrokerConfigs::default();
        assert!(DEFINITIONS.windows(2).all(|pair| pair[0].name < pair[1].name));
        for definition in definitions() {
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
            (share::LOCK_DURATION.name(), "15000", "14999"),
            (share::DELIVERY_COUNT_LIMIT.name(), "10", "11"),
            (share::RECORD_LOCKS.name(), "4000", "4001"),
            (share::OFFSET_RESET.name(), "by_duration:P1D", "none"),
            (share::DEAD_LETTER_TOPIC.name(), "dlq.jobs", "__consumer_offsets"),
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
        let checked = |session: Option<&'static str>, interval: Option<&'static str>| {
            validate_pair(
                consumer::SESSION_KEYS,
                |name| if name == SESSION_TIMEOUT { session } else { interval },
                &broker,
            )
        };
        let fine = [(None, None), (Some("4001"), None), (None, Some("8999")), (Some("20000"), Some("19999"))];
        for (session, interval) in fine {
            assert_eq!(checked(session, interval), Ok(()));
        }
        for (session, interval) in [(Some("4000"), None), (None, Some("9000")), (Some("20000"), Some("20001"))] {
            let error = checked(session, interval).unwrap_err();
            assert!(error.0.contains(session.or(interval).unwrap()), "{error}");
        }
        let bad = broker.with_overrides([("group.consumer.session.timeout.ms", "4000")]);
        assert!(validate_broker(&bad).unwrap_err().0.contains("(4000)"));
    }
}
