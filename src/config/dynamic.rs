//! Broker configs that may be changed while brokers run.

use super::{assignment_interval, balance, broker, definition::Effect, limits, tier, topic};

/// The configs of Kafka listeners. As in Kafka they are set for one broker at a time, so a mistake shuts clients out of
/// that broker only, and can be undone through another.
pub const PER_BROKER: [&str; 4] =
    ["sasl.enabled.mechanisms", "ssl.cipher.suites", "ssl.client.auth", "ssl.enabled.protocols"];

/// Tells whether a broker config may be changed while brokers run. That holds for configs that take effect at once, for
/// the defaults of topic configs, and for configs without any effect.
pub fn is_dynamic(name: &str) -> bool {
    broker::DYNAMIC.contains(&name)
        || PER_BROKER.contains(&name)
        || balance::is_balancer_config(name)
        || limits::DYNAMIC.contains(&name)
        || assignment_interval::broker_definitions().any(|definition| definition.name == name)
        || tier::DYNAMIC.contains(&name)
        || topic::definitions().iter().any(|definition| definition.broker_synonym == Some(name))
        || broker::find(name).is_some_and(|definition| definition.effect == Effect::None)
}

/// Returns the reason why a broker config cannot be changed while brokers run, with the way to set it.
pub fn refusal(name: &str) -> String {
    match broker::find(name) {
        Some(definition) if definition.effect == Effect::Refused => format!("{name} cannot be set. {}", definition.doc),
        _ => format!("{name} cannot change while the node runs; set it in the node's configuration"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tuning_that_changes_nothing_is_accepted_at_any_time() {
        for name in ["log.retention.ms", "max.connections", "log.cleaner.threads", "num.io.threads"] {
            assert!(is_dynamic(name), "{name}");
        }
        for name in ["num.partitions", "listeners", "ssl.keystore.location", "no.such.config"] {
            assert!(!is_dynamic(name), "{name}");
        }
    }
}
