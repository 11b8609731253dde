//! Broker configs under Kafka's names: the lookup of their definitions, and the values that a node was started with.

use super::definition::{self, ConfigError, Definition, Effect};
use super::{general, refused, without_effect};
use std::collections::BTreeMap;
use std::sync::LazyLock;

static DEFINITIONS: LazyLock<Vec<Definition>> = LazyLock::new(|| {
    let unused = without_effect::FAMILIES.iter().flat_map(|family| family.definitions(Effect::None));
    let refused = refused::FAMILIES.iter().flat_map(|family| family.definitions(Effect::Refused));
    let mut all: Vec<Definition> = general::DEFINITIONS.iter().copied().chain(unused).chain(refused).collect();
    all.extend(super::acl::DEFINITIONS);
    all.extend(super::assignment_interval::broker_definitions());
    all.extend(super::console::DEFINITIONS);
    all.extend(super::balance::DEFINITIONS);
    all.extend(super::mirror::DEFINITIONS);
    all.extend(super::share_definitions::BROKER_DEFINITIONS);
    all.extend(super::limits::DEFINITIONS);
    all.extend(super::client_metrics::DEFINITIONS);
    all.extend(super::tls::DEFINITIONS);
    all.extend(super::streams_definitions::DEFINITIONS);
    all.extend(super::sasl::DEFINITIONS);
    all.extend(super::admin::DEFINITIONS);
    all.extend(super::tier::DEFINITIONS);
    all.sort_by_key(|definition| definition.name);
    all
});

/// All broker configs of Highwater and of Kafka 4.3, sorted by name.
pub fn definitions() -> &'static [Definition] {
    &DEFINITIONS
}

pub fn find(name: &str) -> Option<&'static Definition> {
    definition::find_known(&DEFINITIONS, name)
}

/// Tells whether the value of a config must stay out of logs. An unknown name may be that of a secret with the prefix of
/// a listener.
pub fn may_be_secret(name: &str) -> bool {
    find(name).is_none_or(|definition| definition.kind == super::definition::Kind::Secret)
}

/// Returns the definition of a broker config that Highwater's own code names. An undefined name is a bug in the caller.
pub fn defined(name: &str) -> &'static Definition {
    find(name).expect("callers ask only for defined broker configs")
}

/// Broker configs that are the same for the whole cluster, and are kept in its metadata. They decide which records may
/// be lost and which replica may lead, so different values on different brokers would break those guarantees. A node's
/// file only gives the first controller the initial values.
pub const CLUSTER_WIDE: [&str; 3] = ["highwater.durability", "min.insync.replicas", "unclean.leader.election.enable"];

/// Broker configs that can be changed while brokers run, in addition to the defaults of topic configs.
pub const DYNAMIC: [&str; 13] = [
    "follower.replication.throttled.rate",
    "highwater.disk.reserve.bytes",
    "highwater.slow.request.ms",
    "leader.replication.throttled.rate",
    "log.cleaner.backoff.ms",
    "log.cleaner.dedupe.buffer.size",
    "log.cleaner.enable",
    "log.cleaner.io.max.bytes.per.second",
    "log.cleaner.threads",
    "max.connections",
    "mirror.replication.throttled.rate",
    "producer.id.expiration.ms",
    "replica.alter.log.dirs.io.max.bytes.per.second",
];

/// Checks one broker config before it is set.
pub fn validate(name: &str, value: &str) -> Result<(), ConfigError> {
    normalise(name, value).map(|_| ())
}

/// Checks one broker config, and returns its value in canonical form.
pub fn normalise(name: &str, value: &str) -> Result<String, ConfigError> {
    definition::find(&DEFINITIONS, name)?.normalise(value)
}

/// Checks that the session timeout is several heartbeats long, so that a broker that is only late is not fenced.
pub fn validate_session(broker: &BrokerConfigs) -> Result<(), ConfigError> {
    const INTERVAL: &str = "broker.heartbeat.interval.ms";
    const TIMEOUT: &str = "broker.session.timeout.ms";
    let (interval, timeout) = (broker.int(INTERVAL), broker.int(TIMEOUT));
    if interval <= timeout / 4 {
        return Ok(());
    }
    Err(ConfigError(format!("{INTERVAL} ({interval}) must be at most a quarter of {TIMEOUT} ({timeout})")))
}

/// The broker configs that a node was started with: the given values, validated, and the defaults for the rest. The
/// cluster's metadata may override those that can change while brokers run.
#[derive(Clone, Default, PartialEq)]
pub struct BrokerConfigs {
    pub given: BTreeMap<String, String>,
}

/// Leaves out the values, because some are secrets.
impl std::fmt::Debug for BrokerConfigs {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.given.keys()).finish()
    }
}

impl BrokerConfigs {
    /// Returns the given value of a config, or else its default. An undefined name is a bug in the caller.
    pub fn text(&self, name: &str) -> &str {
        if let Some(value) = self.given.get(name) {
            return value;
        }
        defined(name).default
    }

    /// Like [`BrokerConfigs::text`], for a config that is a whole number.
    pub fn int(&self, name: &str) -> i64 {
        self.text(name).trim().parse().expect("integer configs are checked when they are given")
    }

    pub fn boolean(&self, name: &str) -> bool {
        self.text(name) == "true"
    }

    pub fn has_acls(&self) -> bool {
        !self.text(super::acl::AUTHORIZER).is_empty()
    }

    /// Sets `log.retention.ms`, `log.roll.ms` and `log.roll.jitter.ms` from Kafka's configs in minutes or hours, if only those are given.
    pub(super) fn convert_hours(&mut self) {
        const MINUTE: i64 = 60_000;
        let coarser = [
            ("log.retention.ms", "log.retention.minutes", MINUTE),
            ("log.retention.ms", "log.retention.hours", 60 * MINUTE),
            ("log.roll.ms", "log.roll.hours", 60 * MINUTE),
            ("log.roll.jitter.ms", "log.roll.jitter.hours", 60 * MINUTE),
        ];
        for (name, coarse, unit) in coarser {
            let count = self.given.get(coarse).and_then(|value| value.parse::<i64>().ok());
            if let Some(count) = count.filter(|_| !self.given.contains_key(name)) {
                let ms = if count < 0 { -1 } else { count.saturating_mul(unit) };
                self.given.insert(name.to_string(), ms.to_string());
            }
        }
    }

    /// Returns the given configs that have no effect, each with the reason. Values that equal Kafka's default are left
    /// out.
    pub fn without_effect(&self) -> impl Iterator<Item = (&str, &str, &'static str)> {
        self.given.iter().filter_map(|(name, value)| {
            let definition = definition::find(&DEFINITIONS, name).ok()?;
            let is_idle = definition.effect == Effect::None && *value != definition.default;
            is_idle.then_some((name.as_str(), value.as_str(), definition.doc))
        })
    }

    /// Returns these values with others in place of them. Invalid ones are left out.
    pub fn with_overrides<'a>(&self, overrides: impl IntoIterator<Item = (&'a str, &'a str)>) -> BrokerConfigs {
        let mut merged = self.clone();
        for (name, value) in overrides {
            if let Ok(value) = normalise(name, value) {
                merged.given.insert(name.to_string(), value);
            }
        }
        merged
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_default_passes_its_own_check_and_names_are_sorted() {
        for definition in definitions() {
            assert_eq!(definition.normalise(definition.default).as_deref(), Ok(definition.default));
            assert!(!definition.doc.is_empty(), "{} has no doc", definition.name);
        }
        assert!(definitions().windows(2).all(|pair| pair[0].name < pair[1].name));
    }

    /// Kafka's defaults of configs that have an effect here, where they differ from Highwater's.
    #[test]
    fn a_file_made_for_kafka_is_understood_or_explained() {
        let kafkas = [
            ("broker.heartbeat.interval.ms", "2000"),
            ("broker.session.timeout.ms", "9000"),
            ("default.replication.factor", "1"),
            ("group.consumer.max.size", "2147483647"),
            ("group.consumer.migration.policy", "BIDIRECTIONAL"),
            ("group.max.size", "2147483647"),
            ("max.connections", "2147483647"),
            ("min.insync.replicas", "1"),
            ("replica.lag.time.max.ms", "30000"),
            ("replica.selector.class", ""),
            ("ssl.client.auth", "none"),
            ("num.io.threads", "16"),
        ];
        for (name, value) in kafkas {
            assert_eq!(validate(name, value), Ok(()), "{name}");
        }
        let given = BrokerConfigs::default().with_overrides(kafkas);
        let idle: Vec<_> = given.without_effect().map(|(name, value, _)| (name, value)).collect();
        assert_eq!(idle, [("num.io.threads", "16")], "said at start, and no default is");
        for (name, value, advice) in [
            ("ssl.keystore.location", "node.jks", "tls.certificate"),
            ("log.dirs", "/data", "data_dir"),
            ("node.id", "7", "node_id"),
            ("authorizer.class.name", "x.Y", "standard"),
        ] {
            let error = validate(name, value).unwrap_err().0;
            assert!(error.contains(name) && error.contains(advice), "{error}");
        }
    }

    #[test]
    fn coarser_times_count_where_no_finer_one_is_given() {
        let with = |pairs: &[(&str, &str)]| {
            let mut configs = BrokerConfigs::default().with_overrides(pairs.iter().copied());
            configs.convert_hours();
            ["log.retention.ms", "log.roll.ms", "log.roll.jitter.ms"].map(|name| configs.int(name))
        };
        let hours = [("log.retention.hours", "24"), ("log.roll.hours", "1"), ("log.roll.jitter.hours", "2")];
        assert_eq!(with(&hours), [86_400_000, 3_600_000, 7_200_000]);
        assert_eq!(with(&[("log.retention.hours", "24"), ("log.retention.minutes", "5")])[0], 300_000);
        assert_eq!(with(&[("log.retention.minutes", "5"), ("log.retention.ms", "7")])[0], 7);
        assert_eq!(with(&[("log.retention.hours", "-1")])[0], -1);
    }

    #[test]
    fn an_override_that_does_not_check_is_left_out() {
        let configs = BrokerConfigs::default().with_overrides([("num.partitions", "6"), ("message.max.bytes", "many")]);
        assert_eq!(configs.int("num.partitions"), 6);
        assert_eq!(configs.int("message.max.bytes"), 1_048_588);
    }
}
