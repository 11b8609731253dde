//! The configs of streams groups (KIP-1071), and their values in force.

use super::bounded::{Bounded, MemberSessions, SessionKeys};
use super::declare::*;
use super::given::BrokerConfigs;

pub(crate) const SESSION_KEYS: SessionKeys = [SESSION_TIMEOUT, HEARTBEAT_INTERVAL];

configs! {
    GROUP_CONFIGS: Group;
    /// Silence after which a member of a streams group is out of the group.
    SESSION_TIMEOUT: i32 = define("streams.session.timeout.ms", "45000", POSITIVE)
        .on_brokers("group.streams.session.timeout.ms")
        .within(MIN_SESSION_TIMEOUT, MAX_SESSION_TIMEOUT);
    /// How often members of a streams group are told to send heartbeats.
    HEARTBEAT_INTERVAL: i32 = define("streams.heartbeat.interval.ms", "5000", POSITIVE)
        .on_brokers("group.streams.heartbeat.interval.ms")
        .within(MIN_HEARTBEAT_INTERVAL, MAX_HEARTBEAT_INTERVAL);
    /// How long a streams group waits for more members after its first one, before it assigns tasks.
    INITIAL_DELAY: i32 = define("streams.initial.rebalance.delay.ms", "3000", int(0, I32))
        .on_brokers("group.streams.initial.rebalance.delay.ms");
    /// How many other instances keep a copy of each stateful task of a streams group.
    STANDBY_REPLICAS: i32 = define("streams.num.standby.replicas", "0", int(0, I32))
        .on_brokers("group.streams.num.standby.replicas")
        .at_most(STANDBY_REPLICAS_MAX);
}

configs! {
    BROKER_CONFIGS: Broker;
    /// The shortest session timeout that a streams group may be given.
    MIN_SESSION_TIMEOUT: i32 = define("group.streams.min.session.timeout.ms", "45000", POSITIVE);
    /// The longest session timeout that a streams group may be given.
    MAX_SESSION_TIMEOUT: i32 = define("group.streams.max.session.timeout.ms", "60000", POSITIVE);
    /// The shortest heartbeat interval that a streams group may be given.
    MIN_HEARTBEAT_INTERVAL: i32 = define("group.streams.min.heartbeat.interval.ms", "5000", POSITIVE);
    /// The longest heartbeat interval that a streams group may be given.
    MAX_HEARTBEAT_INTERVAL: i32 = define("group.streams.max.heartbeat.interval.ms", "15000", POSITIVE);
    /// The most members of one streams group. Each thread is a member.
    GROUP_SIZE_MAX: usize = define("group.streams.max.size", "2147483647", POSITIVE);
    /// The most standby replicas that a streams group may be given.
    STANDBY_REPLICAS_MAX: i32 = define("group.streams.max.standby.replicas", "2", int(0, I32));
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
#[derive(Clone, Copy, Debug)]
pub struct StreamsDefaults {
    pub group_size_max: usize,
    sessions: MemberSessions,
    initial_delay_ms: Bounded,
    standby_replicas: Bounded,
}

impl StreamsDefaults {
    pub fn of(broker: &BrokerConfigs) -> StreamsDefaults {
        StreamsDefaults {
            group_size_max: broker.get(GROUP_SIZE_MAX),
            sessions: MemberSessions::of(broker, SESSION_KEYS),
            initial_delay_ms: Bounded::of(broker, INITIAL_DELAY),
            standby_replicas: Bounded::of(broker, STANDBY_REPLICAS),
        }
    }

    /// Returns the settings of a group. `own` looks up the group's own configs.
    pub fn for_group<'a>(&self, own: impl Fn(&str) -> Option<&'a str>) -> StreamsSettings {
        let (session_timeout_ms, heartbeat_interval_ms) = self.sessions.in_force(&own);
        StreamsSettings {
            session_timeout_ms,
            heartbeat_interval_ms,
            initial_delay_ms: self.initial_delay_ms.in_force(&own),
            standby_replicas: self.standby_replicas.in_force(&own),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_groups_own_values_stay_within_the_brokers_bounds() {
        let broker = BrokerConfigs::default().with_overrides([("group.streams.session.timeout.ms", "3000")]);
        let settings = StreamsDefaults::of(&broker).for_group(|name| (name == STANDBY_REPLICAS.name()).then_some("7"));
        let StreamsSettings { session_timeout_ms, heartbeat_interval_ms, standby_replicas, .. } = settings;
        assert_eq!((session_timeout_ms, heartbeat_interval_ms, standby_replicas), (3_000, 1_000, 2));
        let checked = |value| crate::group::normalise(STANDBY_REPLICAS.name(), value, &broker);
        assert_eq!(checked("2").as_deref(), Ok("2"));
        assert!(checked("3").unwrap_err().0.contains(STANDBY_REPLICAS_MAX.name()));
    }
}
