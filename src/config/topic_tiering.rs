//! The topic configs of tiered storage (KIP-405, KIP-950, KIP-1241): their values in force, and the rules between them.

use super::definition::ConfigError;

pub const ENABLE: &str = "remote.storage.enable";
pub const COPY_DISABLE: &str = "remote.log.copy.disable";
pub const DELETE_ON_DISABLE: &str = "remote.log.delete.on.disable";
pub const DOWNLOAD: &str = "highwater.tier.download";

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
    /// `int` returns the value in force of a topic config. The brokers' defaults are not checked against each topic, so
    /// values that exceed their limit are lowered to it.
    pub fn resolve(int: impl Fn(&str) -> i64, is_copy_disabled: bool) -> Tiering {
        let local_retention_ms = within(int("local.retention.ms"), int("retention.ms"));
        let local_retention_bytes = within(int("local.retention.bytes"), int("retention.bytes"));
        Tiering {
            local_retention_ms,
            local_retention_bytes,
            copy_lag_ms: within(int("remote.copy.lag.ms"), local_retention_ms),
            copy_lag_bytes: within(int("remote.copy.lag.bytes"), local_retention_bytes),
            is_copy_disabled,
            downloads: false,
        }
    }
}

/// Returns the lower of two limits. A negative one is no limit.
fn within(value: i64, limit: i64) -> i64 {
    [value, limit].into_iter().filter(|one| *one >= 0).min().unwrap_or(-1)
}

/// Checks the limits of a tiered topic against each other, as Kafka does. `int` returns a topic config's value.
pub fn validate(int: impl Fn(&str) -> i64, is_copy_disabled: bool) -> Result<(), ConfigError> {
    for unit in ["ms", "bytes"] {
        let [whole_name, local_name, lag_name] =
            ["retention", "local.retention", "remote.copy.lag"].map(|name| format!("{name}.{unit}"));
        let (whole, local, lag) = (int(&whole_name), int(&local_name), int(&lag_name));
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

    fn configs(unit: &str, [whole, local, lag]: [i64; 3]) -> impl Fn(&str) -> i64 {
        move |name| match name.strip_suffix(unit) {
            Some("retention.") => whole,
            Some("local.retention.") => local,
            Some("remote.copy.lag.") => lag,
            _ if name.starts_with("local.") => AS_RETENTION,
            _ => -1,
        }
    }

    #[test]
    fn local_retention_and_copy_lag_fit_into_the_retention() {
        for unit in ["ms", "bytes"] {
            for good in [[100, -2, 100], [100, 100, 0], [-1, -1, 5_000], [-1, 7, -1]] {
                assert_eq!(validate(configs(unit, good), false), Ok(()), "{unit} {good:?}");
            }
            for bad in [[100, 101, 0], [100, -1, 0], [100, 50, 51], [100, -2, 101]] {
                assert!(validate(configs(unit, bad), false).is_err(), "{unit} {bad:?}");
            }
            assert!(validate(configs(unit, [100, 50, 0]), true).is_err());
            assert_eq!(validate(configs(unit, [100, 100, 0]), true), Ok(()));
        }
    }

    #[test]
    fn derived_values_follow_the_next_limit() {
        let resolved = |values| {
            let tiering = Tiering::resolve(configs("ms", values), false);
            (tiering.local_retention_ms, tiering.copy_lag_ms)
        };
        assert_eq!(resolved([100, -2, -1]), (100, 100));
        assert_eq!(resolved([100, 500, 0]), (100, 0));
        assert_eq!(resolved([-1, -2, -1]), (-1, -1));
        assert_eq!(resolved([-1, 30, 20]), (30, 20));
    }
}
