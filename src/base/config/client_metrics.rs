//! Configs of client metrics (KIP-714): those of a subscription (the CLIENT_METRICS resource), and the brokers' limits.

use super::declare::*;
use super::definition::{self, ConfigError, Definition, items};
use regex::bytes::{Regex, RegexBuilder};
use std::sync::LazyLock;

configs! {
    SUBSCRIPTION_CONFIGS: Subscription;
    /// The time between two pushes of a client.
    INTERVAL: u32 = define("interval.ms", "300000", int(100, 3_600_000));
    /// Tests of the form selector=pattern, all of which a client must pass.
    MATCH: String = define("match", "", LIST);
    /// Prefixes of the names of the metrics to push, or * for all.
    METRICS: String = define("metrics", "", LIST);
}

configs! {
    BROKER_CONFIGS: Broker;
    /// Whether the broker offers clients to push their metrics (KIP-714).
    ENABLE: bool = define("highwater.client.metrics.enable", "true", BOOLEAN);
    /// Memory for the newest metrics of all clients. Above it, the broker forgets the client that was silent longest.
    /// Unless it is set, a node with little memory takes less.
    TABLE_BYTES_MAX: usize = define("highwater.client.metrics.max.bytes", "67108864", at_least(1 << 20));
    /// The most subscriptions to client metrics.
    SUBSCRIPTIONS_MAX: usize = define("highwater.client.metrics.subscriptions.max", "100", int(0, I32));
    /// The largest push of a client's metrics, as sent. Decompressed, it may be 8 times as large.
    PUSH_BYTES_MAX: Option<usize> = define("telemetry.max.bytes", "1048576", int(-1, I32));
}

/// The item of `metrics` that stands for all metrics.
pub const ALL_METRICS: &str = "*";

/// The properties of a client that `match` can test.
pub const SELECTORS: [&str; 6] = [
    "client_instance_id",
    "client_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];

const VALUE_BYTES_MAX: usize = 16 << 10;
/// The memory of one compiled pattern.
const PATTERN_BYTES_MAX: usize = 128 << 10;

/// All configs of a subscription, sorted by name.
pub fn definitions() -> &'static [Definition] {
    static ALL: LazyLock<Vec<Definition>> = LazyLock::new(|| sorted(&[SUBSCRIPTION_CONFIGS]));
    &ALL
}

/// Checks one config of a subscription, and returns its value in canonical form.
pub fn normalise(name: &str, value: &str) -> Result<String, ConfigError> {
    if value.len() > VALUE_BYTES_MAX {
        return Err(ConfigError(format!("a config of a subscription may have {VALUE_BYTES_MAX} bytes at most")));
    }
    let value = definition::find(definitions(), name)?.normalise(value)?;
    if name == MATCH.name() {
        patterns(&value)?;
    }
    Ok(value)
}

/// Compiles a value of `match` into a pattern for each of [`SELECTORS`]. As in Kafka, the last test of a selector counts.
pub fn patterns(value: &str) -> Result<[Option<Regex>; SELECTORS.len()], ConfigError> {
    let invalid = |test: &str, reason: &str| ConfigError(format!("invalid test '{test}' in {MATCH}: {reason}"));
    let mut tests = [None; SELECTORS.len()];
    for test in items(value) {
        let Some((selector, pattern)) = test.split_once('=').filter(|(_, pattern)| !pattern.is_empty()) else {
            return Err(invalid(test, "write selector=pattern, such as client_id=orders-.*; a pattern has no comma"));
        };
        let place = SELECTORS.iter().position(|known| *known == selector.trim());
        let place = place.ok_or_else(|| invalid(test, &format!("the selectors are {}", SELECTORS.join(", "))))?;
        tests[place] = Some((test, pattern.trim()));
    }
    let mut patterns = [const { None }; SELECTORS.len()];
    for (compiled, test) in patterns.iter_mut().zip(tests) {
        let Some((test, pattern)) = test else { continue };
        // The pattern must compile by itself too. Otherwise `a)|(b` would escape from the anchors.
        let anchored = compile(pattern).and_then(|_| compile(&format!("^(?:{pattern})$")));
        let reason = |error: regex::Error| error.to_string().lines().last().unwrap_or_default().replace("error: ", "");
        *compiled = Some(anchored.map_err(|error| invalid(test, &reason(error)))?);
    }
    Ok(patterns)
}

/// Classes such as `\w` hold only ASCII, as in Java.
fn compile(pattern: &str) -> Result<Regex, regex::Error> {
    RegexBuilder::new(pattern).unicode(false).size_limit(PATTERN_BYTES_MAX).dfa_size_limit(PATTERN_BYTES_MAX).build()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrong_values_are_refused_with_the_reason() {
        for (name, value, reason) in [
            (INTERVAL.name(), "99", "from 100 to 3600000"),
            ("metric", "*", "did you mean 'metrics'"),
            (MATCH.name(), "client_id", "write selector=pattern"),
            (MATCH.name(), "client_id=", "write selector=pattern"),
            (MATCH.name(), "client.id=a", "the selectors are client_instance_id"),
            (MATCH.name(), "client_id=a)|(b", "unopened group"),
            (MATCH.name(), "client_id=((a{99}){99}){99}", "size limit"),
            (METRICS.name(), &"m".repeat(VALUE_BYTES_MAX + 1), "bytes at most"),
        ] {
            let error = normalise(name, value).unwrap_err().0;
            assert!(error.contains(reason), "{name}: {error}");
        }
        assert_eq!(normalise(MATCH.name(), " client_id=a.* , client_id=a.*").unwrap(), "client_id=a.*");
    }
}
