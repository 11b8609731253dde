//! The configs in force of a streams group: its own values within the brokers' bounds, else the brokers' defaults.

use super::broker::BrokerConfigs;
use super::definition::ConfigError;
pub use super::streams_definitions::*;

/// Checks a group's own number of standbys against the brokers' bound. Other configs pass.
pub(super) fn validate_standbys(name: &str, value: &str, broker: &BrokerConfigs) -> Result<(), ConfigError> {
    let max = broker.int(STANDBY_REPLICAS_MAX);
    if name == STANDBY_REPLICAS && value.parse::<i64>().is_ok_and(|replicas| replicas > max) {
        return Err(ConfigError(format!("{name} must be at most {max} ({STANDBY_REPLICAS_MAX})")));
    }
    Ok(())
}

/// The configs in force of one streams group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamsSettings {
    pub session_timeout_ms: i32,
    pub heartbeat_interval_ms: i32,
    pub initial_delay_ms: i32,
    pub standby_replicas: i32,
}

/// The broker's configs for all streams groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamsDefaults {
    pub group_size_max: usize,
    defaults: StreamsSettings,
    session_bounds_ms: [i32; 2],
    interval_bounds_ms: [i32; 2],
    standby_replicas_max: i32,
}

impl StreamsDefaults {
    pub fn of(broker: &BrokerConfigs) -> StreamsDefaults {
        let int = |name: &str| i32::try_from(broker.int(name)).unwrap_or(i32::MAX);
        let bounds = |rest: &str| ["min", "max"].map(|bound| int(&format!("group.streams.{bound}.{rest}")));
        StreamsDefaults {
            group_size_max: usize::try_from(broker.int("group.streams.max.size")).unwrap_or(1),
            defaults: StreamsSettings {
                session_timeout_ms: int(BROKER_SESSION_TIMEOUT.name),
                heartbeat_interval_ms: int(BROKER_HEARTBEAT_INTERVAL.name),
                initial_delay_ms: int(BROKER_INITIAL_DELAY.name),
                standby_replicas: int(BROKER_STANDBY_REPLICAS.name),
            },
            session_bounds_ms: bounds("session.timeout.ms"),
            interval_bounds_ms: bounds("heartbeat.interval.ms"),
            standby_replicas_max: int(STANDBY_REPLICAS_MAX),
        }
    }

    /// Returns a group's settings. The bounds apply even if they became narrower after its own values were set.
    pub fn for_group<'a>(&self, own: impl Fn(&str) -> Option<&'a str>) -> StreamsSettings {
        let in_force = |name: &str, default: i32, [min, max]: [i32; 2]| {
            own(name).and_then(|own| own.parse::<i32>().ok()).map_or(default, |own| own.min(max).max(min))
        };
        let defaults = &self.defaults;
        let session = in_force(SESSION_TIMEOUT, defaults.session_timeout_ms, self.session_bounds_ms);
        let interval = in_force(HEARTBEAT_INTERVAL, defaults.heartbeat_interval_ms, self.interval_bounds_ms);
        StreamsSettings {
            session_timeout_ms: session,
            // Members would otherwise expire between two heartbeats, and join again without end.
            heartbeat_interval_ms: if interval < session { interval } else { (session / 3).max(1) },
            initial_delay_ms: in_force(INITIAL_DELAY, defaults.initial_delay_ms, [0, i32::MAX]),
            standby_replicas: in_force(STANDBY_REPLICAS, defaults.standby_replicas, [0, self.standby_replicas_max]),
        }
    }
}

impl StreamsDefaults {
    /// Kafka's defaults, but without an initial delay.
    pub const FOR_TESTS: StreamsDefaults = StreamsDefaults {
        group_size_max: 5_000,
        defaults: StreamsSettings {
            session_timeout_ms: 45_000,
            heartbeat_interval_ms: 5_000,
            initial_delay_ms: 0,
            standby_replicas: 0,
        },
        session_bounds_ms: [45_000, 60_000],
        interval_bounds_ms: [5_000, 15_000],
        standby_replicas_max: 2,
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_groups_own_values_stay_within_the_brokers_bounds() {
        let broker = BrokerConfigs::default().with_overrides([("group.streams.session.timeout.ms", "3000")]);
        let settings = StreamsDefaults::of(&broker).for_group(|name| (name == STANDBY_REPLICAS).then_some("7"));
        let StreamsSettings { session_timeout_ms, heartbeat_interval_ms, standby_replicas, .. } = settings;
        assert_eq!((session_timeout_ms, heartbeat_interval_ms, standby_replicas), (3_000, 1_000, 2));
        assert_eq!(validate_standbys(STANDBY_REPLICAS, "2", &broker), Ok(()));
        assert!(validate_standbys(STANDBY_REPLICAS, "3", &broker).unwrap_err().0.contains(STANDBY_REPLICAS_MAX));
    }
}
