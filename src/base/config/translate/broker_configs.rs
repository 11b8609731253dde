//! Passes the remaining settings on as broker configs, and reports each one that Highwater does not know.

use super::settings::{FLAG, Setting, Translation, is_safeguard};
use crate::broker;
use crate::definition::{Effect, Kind, items};

/// Configs for which Kafka has no minimum, and whose lower values mean about the same as our minimum.
const WITHOUT_MINIMUM: [&str; 9] = [
    "connections.max.reauth.ms",
    "group.initial.rebalance.delay.ms",
    "group.min.session.timeout.ms",
    "log.flush.interval.ms",
    "log.retention.bytes",
    "log.retention.hours",
    "log.retention.minutes",
    "log.retention.ms",
    "replica.fetch.wait.max.ms",
];

pub(crate) fn write(t: &mut Translation<'_>) {
    adapt(t);
    for (name, Setting { value, origin }) in std::mem::take(&mut t.settings.by_name) {
        match broker::normalise(&name, &value) {
            // The cluster port always opens first.
            _ if name == "early.start.listeners" => {}
            _ if name.ends_with("callback.handler.class") && is_standard_class(&value) => {}
            Ok(value) => t.put(format!("kafka.{name}"), value),
            Err(error) if origin == FLAG || broker::find(&name).is_some() || is_misspelt_safeguard(&name) => {
                t.findings.error(format!("{origin}: {error}"));
            }
            Err(_) if name.starts_with("confluent.") => {
                t.findings.warn(format!("{origin}: {name} is not used: Highwater has none of Confluent's additions"));
            }
            // Kafka starts with unknown settings, too. A line that lost its backslash may be a password, so it is not shown.
            Err(_) if !name.contains('.') => {
                t.findings.warn(format!("{origin} is not used: Highwater has no such config"))
            }
            Err(_) => t.findings.warn(format!("{origin}: {name} is not used: Highwater has no such config")),
        }
    }
}

/// Tells whether a class is Kafka's own, and does what Highwater does without a setting.
pub(crate) fn is_standard_class(class: &str) -> bool {
    let name = class.strip_prefix("org.apache.kafka.common.security.").and_then(|rest| rest.rsplit('.').next());
    let standard = [
        "PlainServerCallbackHandler",
        "ScramServerCallbackHandler",
        "OAuthBearerValidatorCallbackHandler",
        "OAuthBearerLoginCallbackHandler",
    ];
    name.is_some_and(|name| standard.contains(&name))
}

/// Changes values that Kafka accepts into the nearest ones that Highwater accepts.
fn adapt(t: &mut Translation<'_>) {
    if let Some(Setting { value, origin }) = t.settings.by_name.get_mut("ssl.enabled.protocols") {
        let (old, current): (Vec<_>, Vec<_>) =
            items(value).partition(|one| ["TLSv1", "TLSv1.1", "SSLv3"].contains(one));
        if !old.is_empty() && !current.is_empty() {
            t.findings.warn(format!("{origin}: Highwater does not offer {}", old.join(" and ")));
            *value = current.join(",");
        }
    }
    if let Some(setting) = t.settings.take("controller.quorum.auto.join.enable").filter(|one| one.value != "false") {
        t.findings
            .warn(format!("{}: a controller that joins later votes only after `highwater quorum add`", setting.origin));
    }
    if let Some(idle) = t.settings.by_name.get_mut("connections.max.idle.ms").filter(|one| one.value.starts_with('-')) {
        t.findings.note(format!("{}: idle connections are closed after a year", idle.origin));
        idle.value = (365 * 86_400_000_i64).to_string();
    }
    for name in WITHOUT_MINIMUM {
        if let Some(setting) = t.settings.by_name.get_mut(name)
            && let Some(Kind::Int { min, .. }) = broker::find(name).map(|definition| definition.kind)
            && setting.value.parse().is_ok_and(|value: i64| value < min)
        {
            t.findings.note(format!("{}: {name}={} counts as {min}", setting.origin, setting.value));
            setting.value = min.to_string();
        }
    }
    // Highwater's own session timeout is shorter than Kafka's heartbeat interval.
    if t.settings.get("broker.heartbeat.interval.ms").is_some() {
        t.settings.set_default("broker.session.timeout.ms", "9000", "Kafka's default");
    }
}

fn is_misspelt_safeguard(name: &str) -> bool {
    let mut working = broker::definitions().iter().filter(|one| one.effect == Effect::Works && is_safeguard(one.name));
    working.any(|known| known.name.len().abs_diff(name.len()) <= 2 && strsim::levenshtein(known.name, name) <= 2)
}
