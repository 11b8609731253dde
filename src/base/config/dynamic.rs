//! Broker configs that may be changed while brokers run.

use super::broker;
use super::definition::{Change, Effect};

/// Returns the way to change the broker config with this name.
pub fn change_of(name: &str) -> Change {
    broker::find(name).map_or(Change::Restart, |definition| definition.change)
}

/// Tells whether a broker config may be changed while brokers run. That holds for configs that take effect at once, for
/// the defaults of topic configs, and for configs without any effect.
pub fn is_dynamic(name: &str) -> bool {
    change_of(name).is_dynamic()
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
