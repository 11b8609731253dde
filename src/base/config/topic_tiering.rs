//! The topic configs of tiered storage (KIP-405, KIP-950, KIP-1241): their values in force, and the rules between them.

use super::declare::*;
use super::definition::ConfigError;
use super::key::{InForce, Key, Topic};

configs! {
    TOPIC_CONFIGS: Topic;
    /// Uploads the topic's records to the bucket of highwater.tier.url. The brokers keep only the local retention.
    ENABLE: bool = define("remote.storage.enable", "false", BOOLEAN);
    /// Stops the uploads of a tiered topic. Its records in the bucket stay readable until they expire.
    COPY_DISABLE: bool = define("remote.log.copy.disable", "false", BOOLEAN);
    /// Allows remote.storage.enable to be turned off, which deletes the topic's records in the bucket.
    DELETE_ON_DISABLE: bool = define("remote.log.delete.on.disable", "false", BOOLEAN);
    /// Makes every replica of a tiered topic download all its records from the bucket, and keep them. `highwater tier
    /// disable` sets it.
    DOWNLOAD: bool = define("highwater.tier.download", "false", BOOLEAN);
    /// Bytes of a tiered partition that stay on each broker after their upload; -2 means retention.bytes.
    LOCAL_RETENTION_BYTES: i64 = define("local.retention.bytes", "-2", at_least(-2))
        .on_brokers("log.local.retention.bytes")
        .broker_text("The default of local.retention.bytes of tiered topics.");
    /// How long records of a tiered topic stay on the brokers if they are uploaded; -2 means retention.ms.
    LOCAL_RETENTION_MS: i64 = define("local.retention.ms", "-2", at_least(-2))
        .on_brokers("log.local.retention.ms")
        .broker_text("The default of local.retention.ms of tiered topics.");
    /// Ends the wait of remote.copy.lag.ms for records behind which the log has this many bytes; -1 means the local
    /// retention.
    COPY_LAG_BYTES: i64 = define("remote.copy.lag.bytes", "-1", at_least(-1))
        .on_brokers("log.remote.copy.lag.bytes")
        .broker_text("The default of remote.copy.lag.bytes of tiered topics.");
    /// The age at which records of a tiered topic may be uploaded; -1 means the local retention.
    COPY_LAG_MS: i64 = define("remote.copy.lag.ms", "0", at_least(-1))
        .on_brokers("log.remote.copy.lag.ms")
        .broker_text("The default of remote.copy.lag.ms of tiered topics.");
}

/// The value of a local retention that stands for the topic's whole retention.
const AS_RETENTION: i64 = -2;

/// The configs in force of a tiered topic. Times are in milliseconds and sizes in bytes; −1 means no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tiering {
    pub local_retention_ms: i64,
    pub local_retention_bytes: i64,
    /// Records wait for their upload until they are this old, or until `copy_lag_bytes` follow them.
    pub copy_lag_ms: i64,
    pub copy_lag_bytes: i64,
    pub is_copy_disabled: bool,
    /// Every replica gets all records back from the bucket, and keeps them.
    pub downloads: bool,
}

impl Tiering {
    /// The brokers' defaults are not checked against each topic, so values that exceed their limit are lowered to it.
    pub(super) fn resolve(topic: InForce<'_>, retention_ms: i64, retention_bytes: i64) -> Tiering {
        let local_retention_ms = within(LOCAL_RETENTION_MS.of(topic), retention_ms);
        let local_retention_bytes = within(LOCAL_RETENTION_BYTES.of(topic), retention_bytes);
        Tiering {
            local_retention_ms,
            local_retention_bytes,
            copy_lag_ms: within(COPY_LAG_MS.of(topic), local_retention_ms),
            copy_lag_bytes: within(COPY_LAG_BYTES.of(topic), local_retention_bytes),
            is_copy_disabled: COPY_DISABLE.of(topic),
            downloads: DOWNLOAD.of(topic),
        }
    }
}

/// Returns the lower of two limits. A negative one is no limit.
fn within(value: i64, limit: i64) -> i64 {
    [value, limit].into_iter().filter(|one| *one >= 0).min().unwrap_or(-1)
}

/// Checks the limits of a tiered topic against each other, as Kafka does. `retentions` holds its retention by time and
/// by size. `own` looks up its own configs. An inherited local retention or lag is not checked, because it is lowered
/// where it is used.
pub fn validate<'a>(
    retentions: [(Key<i64, Topic>, i64); 2],
    own: impl Fn(&str) -> Option<&'a str>,
) -> Result<(), ConfigError> {
    let is_copy_disabled = COPY_DISABLE.stored_or_default(&own);
    let limits = [(LOCAL_RETENTION_MS, COPY_LAG_MS), (LOCAL_RETENTION_BYTES, COPY_LAG_BYTES)];
    for ((whole_name, whole), (local_name, lag_name)) in retentions.into_iter().zip(limits) {
        let (local, lag) = (local_name.stored_or_default(&own), lag_name.stored_or_default(&own));
        if whole >= 0 && (local == -1 || local > whole) {
            return Err(ConfigError(format!("{local_name} ({local}) must not exceed {whole_name} ({whole})")));
        }
        if is_copy_disabled && local != AS_RETENTION && local != whole {
            return Err(ConfigError(format!(
                "with {COPY_DISABLE}=true, {local_name} must be -2 or equal {whole_name} ({whole}), because new \
                 records stay on the brokers"
            )));
        }
        let local = within(local, whole);
        if local >= 0 && lag > local {
            return Err(ConfigError(format!("{lag_name} ({lag}) must not exceed the local retention ({local})")));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(unit: &str, [whole, local, lag]: [i64; 3], is_copy_disabled: bool) -> Result<(), ConfigError> {
        let (local, lag) = (local.to_string(), lag.to_string());
        let own = |name: &str| match name.strip_suffix(unit) {
            Some("local.retention.") => Some(local.as_str()),
            Some("remote.copy.lag.") => Some(lag.as_str()),
            _ => (is_copy_disabled && name == COPY_DISABLE.name()).then_some("true"),
        };
        let retentions = [crate::topic::RETENTION_MS, crate::topic::RETENTION_BYTES];
        validate(retentions.map(|key| (key, if key.name().ends_with(unit) { whole } else { -1 })), own)
    }

    #[test]
    fn local_retention_and_copy_lag_fit_into_the_retention() {
        for unit in ["ms", "bytes"] {
            for good in [[100, -2, 100], [100, 100, 0], [-1, -1, 5_000], [-1, 7, -1]] {
                assert_eq!(checked(unit, good, false), Ok(()), "{unit} {good:?}");
            }
            for bad in [[100, 101, 0], [100, -1, 0], [100, 50, 51], [100, -2, 101]] {
                assert!(checked(unit, bad, false).is_err(), "{unit} {bad:?}");
            }
            assert!(checked(unit, [100, 50, 0], true).is_err());
            assert_eq!(checked(unit, [100, 100, 0], true), Ok(()));
        }
    }

    #[test]
    fn derived_values_follow_the_next_limit() {
        let resolved = |[whole, local, lag]: [i64; 3]| {
            let topic: InForce<'_> = &|definition| match definition.name {
                "local.retention.ms" => local.to_string().into(),
                "remote.copy.lag.ms" => lag.to_string().into(),
                _ => definition.default.into(),
            };
            let tiering = Tiering::resolve(topic, whole, -1);
            (tiering.local_retention_ms, tiering.copy_lag_ms)
        };
        assert_eq!(resolved([100, -2, -1]), (100, 100));
        assert_eq!(resolved([100, 500, 0]), (100, 0));
        assert_eq!(resolved([-1, -2, -1]), (-1, -1));
        assert_eq!(resolved([-1, 30, 20]), (30, 20));
    }
}
