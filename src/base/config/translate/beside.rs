//! Handles `KAFKA_…` variables on a node that has a configuration of Highwater's own.
//!
//! Such variables may be meant for other programs. Only those about security and retention apply.

use super::settings::{Settings, is_safeguard};
use super::{bitnami, variables};
use crate::broker;
use crate::definition::Effect;
use crate::findings::Findings;
use crate::tls::FlatKeys;
use std::collections::BTreeMap;

const REASON: &str = "this node has a node_id, so Kafka's variables do not configure it";

pub(crate) fn apply(environment: &BTreeMap<String, String>, own: &mut FlatKeys, findings: &mut Findings) {
    let mut settings = Settings::default();
    for (name, variable, value) in variables::named(environment) {
        settings.set(&name, value, variable);
    }
    let is_secure = |protocol: &String| protocol.ends_with("SSL") || protocol.starts_with("SASL");
    let has_protocol = own.keys().any(|key| key.starts_with("listeners.") && key.ends_with(".protocol"));
    if !has_protocol && bitnami::protocols_in_use(&settings).iter().any(is_secure) {
        findings.error(format!(
            "Kafka's variables ask for a listener with TLS or SASL, but {REASON}; replace node_id by KAFKA_NODE_ID, \
             or set listeners.NAME.protocol"
        ));
    }
    let given = own.clone();
    for (name, setting) in settings.by_name {
        let (variable, effect) = (setting.origin, broker::find(&name).map(|definition| definition.effect));
        if !is_safeguard(&name) || effect != Some(Effect::Works) {
            if effect.is_some() || is_safeguard(&name) || name == "create.topics" {
                findings.warn(format!("{variable} is not used: {REASON}"));
            }
        } else if let Some(key) =
            given.keys().find(|key| key.strip_prefix("kafka.").is_some_and(|other| overlap(other, &name)))
        {
            findings.warn(format!("{variable} is not used, because {key} is set"));
        } else {
            match broker::normalise(&name, &setting.value) {
                Ok(value) => {
                    findings.warn(format!("{variable} sets {name}; remove it if it is meant for another program"));
                    own.insert(format!("kafka.{name}"), value);
                }
                Err(error) => findings.error(format!("{variable}: {error}")),
            }
        }
    }
}

/// Tells whether two configs set the same thing, perhaps in different units.
fn overlap(one: &str, other: &str) -> bool {
    let is_time = |name: &str| ["log.retention.ms", "log.retention.minutes", "log.retention.hours"].contains(&name);
    one == other || is_time(one) && is_time(other)
}
