//! Turns `HIGHWATER_…` variables into keys of the node's configuration.

use super::listener::{FIELDS, MECHANISMS_FIELD};

/// Variables that belong to the command line and the log, and not to the node's configuration.
const OTHER_VARIABLES: [&str; 7] = ["ADMIN", "BOOTSTRAP", "LOG", "LOG_FORMAT", "CONFIG", "CLIENT_CONFIG", "PROFILE"];
/// Without the feature this name is unknown and so an error. Otherwise a test of the deliberate bugs could run a binary
/// without them and not notice.
const CHAOS_VARIABLE: Option<&str> = if highwater_platform::bugs::ARE_BUILT_IN { Some("CHAOS_BUG") } else { None };

/// Returns the key that a variable sets, such as `kafka.num.partitions` for `HIGHWATER_KAFKA_NUM_PARTITIONS`. Returns
/// `None` if the variable is not meant for the node's configuration.
pub(super) fn key_of_variable(variable: &str, value: &str) -> Option<String> {
    let name = variable.strip_prefix("HIGHWATER_")?;
    let is_other = OTHER_VARIABLES.contains(&name) || CHAOS_VARIABLE == Some(name) || is_service_link(name, value);
    (!is_other).then(|| key_of(name.to_lowercase()))
}

/// Tells whether Kubernetes has set the variable. It does so in every pod of a namespace that has a Service named
/// `highwater`, `highwater-kafka` or the like.
pub(super) fn is_service_link(name: &str, value: &str) -> bool {
    let words: Vec<&str> = name.split('_').collect();
    let is_protocol = |word: &str| ["tcp", "udp", "sctp"].iter().any(|known| word.eq_ignore_ascii_case(known));
    match words[..] {
        [.., "SERVICE", "HOST"] => true,
        _ if words.windows(2).any(|pair| pair == ["SERVICE", "PORT"]) => true,
        [.., "PORT", port, protocol, "PROTO" | "PORT" | "ADDR"] | [.., "PORT", port, protocol]
            if port.parse::<u16>().is_ok() && is_protocol(protocol) =>
        {
            true
        }
        [.., "PORT"] => value.split_once("://").is_some_and(|(scheme, _)| is_protocol(scheme)),
        _ => false,
    }
}

fn key_of(name: String) -> String {
    if let Some(config) = name.strip_prefix("kafka_") {
        return format!("kafka.{}", config.replace('_', "."));
    }
    if let Some(field) = name.strip_prefix("tls_") {
        return format!("tls.{field}");
    }
    for suffix in FIELDS.into_iter().chain([MECHANISMS_FIELD]) {
        if let Some(listener) = name.strip_suffix(&format!("_{suffix}")) {
            return match listener.strip_prefix("listeners_") {
                Some(listener) => format!("listeners.{listener}.{suffix}"),
                None => format!("{listener}.{suffix}"),
            };
        }
    }
    name
}
