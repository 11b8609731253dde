//! All broker configs under Kafka's names: the lookup of their definitions, and checks of their values.

use super::definition::{self, ConfigError, Definition, Effect};
use super::general::{BROKER_HEARTBEAT_INTERVAL, BROKER_SESSION_TIMEOUT};
use super::{
    acl, admin, assignment_interval, balance, client_metrics, console, consumer, coordinator, declare, general, group,
    limits, mirror, refused, sasl, schemas, share, sign_on, storage, streams, tier, tls, topic, transaction,
    without_effect,
};
use std::sync::LazyLock;

pub use super::given::BrokerConfigs;

static DEFINITIONS: LazyLock<Vec<Definition>> = LazyLock::new(|| {
    let mut all = declare::sorted(&[
        acl::BROKER_CONFIGS,
        admin::BROKER_CONFIGS,
        assignment_interval::BROKER_CONFIGS,
        balance::BROKER_CONFIGS,
        client_metrics::BROKER_CONFIGS,
        console::BROKER_CONFIGS,
        consumer::BROKER_CONFIGS,
        coordinator::BROKER_CONFIGS,
        general::BROKER_CONFIGS,
        limits::BROKER_CONFIGS,
        mirror::BROKER_CONFIGS,
        sasl::BROKER_CONFIGS,
        schemas::BROKER_CONFIGS,
        share::BROKER_CONFIGS,
        sign_on::BROKER_CONFIGS,
        storage::BROKER_CONFIGS,
        streams::BROKER_CONFIGS,
        tier::BROKER_CONFIGS,
        tls::BROKER_CONFIGS,
        transaction::BROKER_CONFIGS,
    ]);
    // The defaults of all topic configs can change while brokers run.
    let of_topics = topic::definitions().iter().filter_map(Definition::synonym);
    all.extend(of_topics.map(|one| if one.change.is_dynamic() { one } else { one.dynamic() }));
    all.extend(group::definitions().iter().filter_map(Definition::synonym));
    let unused = without_effect::FAMILIES.iter().flat_map(|family| family.definitions());
    all.extend(unused.map(Definition::without_effect));
    let refused = refused::FAMILIES.iter().flat_map(|family| family.definitions());
    all.extend(refused.map(|one| Definition { effect: Effect::Refused, ..one }));
    all.sort_by_key(|definition| definition.name);
    all
});

/// All broker configs of Highwater and of Kafka 4.3, sorted by name.
pub fn definitions() -> &'static [Definition] {
    &DEFINITIONS
}

pub(crate) fn find(name: &str) -> Option<&'static Definition> {
    definition::find_known(&DEFINITIONS, name)
}

/// Tells whether the value of a config must stay out of logs. An unknown name may be that of a secret with the prefix of
/// a listener.
pub fn may_be_secret(name: &str) -> bool {
    find(name).is_none_or(|definition| definition.kind == super::definition::Kind::Secret)
}

/// Checks one broker config before it is set.
pub fn validate(name: &str, value: &str) -> Result<(), ConfigError> {
    normalise(name, value).map(|_| ())
}

/// Checks one broker config, and returns its value in canonical form.
pub fn normalise(name: &str, value: &str) -> Result<String, ConfigError> {
    definition::find(&DEFINITIONS, name)?.normalise(value)
}

/// Checks that the session timeout is several heartbeats long, so that a broker that is only late is not fenced.
pub(crate) fn validate_session(broker: &BrokerConfigs) -> Result<(), ConfigError> {
    let [interval, timeout] =
        [BROKER_HEARTBEAT_INTERVAL, BROKER_SESSION_TIMEOUT].map(|key| broker.get(key).as_millis());
    if interval <= timeout / 4 {
        return Ok(());
    }
    Err(ConfigError(format!(
        "{BROKER_HEARTBEAT_INTERVAL} ({interval}) must be at most a quarter of {BROKER_SESSION_TIMEOUT} ({timeout})"
    )))
}

impl BrokerConfigs {
    pub fn has_acls(&self) -> bool {
        !self.text(acl::AUTHORIZER).is_empty()
    }

    /// Sets `log.retention.ms`, `log.roll.ms` and `log.roll.jitter.ms` from Kafka's configs in minutes or hours, if only those are given.
    pub(super) fn convert_hours(&mut self) {
        const MINUTE: i64 = 60_000;
        let coarser = [
            (topic::RETENTION_MS, storage::RETENTION_MINUTES, MINUTE),
            (topic::RETENTION_MS, storage::RETENTION_HOURS, 60 * MINUTE),
            (topic::SEGMENT_MS, storage::ROLL_HOURS, 60 * MINUTE),
            (topic::SEGMENT_JITTER_MS, storage::ROLL_JITTER_HOURS, 60 * MINUTE),
        ];
        for (fine, coarse, unit) in coarser {
            let name = fine.definition().broker_name();
            if let Some(count) = self.explicit(coarse).flatten().filter(|_| !self.given.contains_key(name)) {
                let ms = if count < 0 { -1 } else { count.saturating_mul(unit) };
                self.given.insert(name.to_string(), ms.to_string());
            }
        }
    }

    /// Returns the given configs that have no effect, each with the reason. Values that equal Kafka's default are left
    /// out.
    pub(crate) fn without_effect(&self) -> impl Iterator<Item = (&str, &str, &'static str)> {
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
            [topic::RETENTION_MS, topic::SEGMENT_MS, topic::SEGMENT_JITTER_MS].map(|key| configs.inherited(key))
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
        assert_eq!(configs.get(general::NUM_PARTITIONS), 6);
        assert_eq!(configs.inherited(topic::MAX_MESSAGE_BYTES), 1_048_588);
    }
}
