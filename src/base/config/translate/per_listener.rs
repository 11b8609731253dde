//! Sorts the settings `listener.name.NAME.…` by listener, and falls back to the node's settings as Kafka does.

use super::settings::{Setting, Translation};
use crate::broker;
use std::collections::BTreeMap;

pub(crate) const JAAS: &str = "sasl.jaas.config";
pub(crate) const MECHANISMS: &str = crate::sasl::MECHANISMS.name();
pub(crate) const CLIENT_AUTH: &str = crate::tls::CLIENT_AUTH.name();
/// Kafka's settings of stores, with the fields that they become.
pub(crate) const STORE_FIELDS: [(&str, &str); 8] = [
    ("ssl.keystore.location", "certificate"),
    ("ssl.keystore.certificate.chain", "certificate_pem"),
    ("ssl.keystore.key", "certificate_pem"),
    ("ssl.keystore.password", "store_password"),
    ("ssl.key.password", "key_password"),
    ("ssl.truststore.location", "ca"),
    ("ssl.truststore.certificates", "ca_pem"),
    ("ssl.truststore.password", "ca_password"),
];
/// The content of a store tells its type.
const STORE_TYPES: [&str; 2] = ["ssl.keystore.type", "ssl.truststore.type"];
const MECHANISM_PREFIXES: [&str; 5] = ["plain.", "scram.sha.256.", "scram.sha.512.", "oauthbearer.", "gssapi."];

/// The settings that each listener may have for itself. Those of the whole node have an empty listener name.
pub(crate) struct ListenerSettings(BTreeMap<(String, String), Setting>);

impl ListenerSettings {
    /// Takes these settings. Any other setting of a listener becomes one of the whole node, unless the values differ.
    pub(crate) fn take(t: &mut Translation<'_>, names: &[&str]) -> ListenerSettings {
        let mut found = BTreeMap::new();
        let stores = || STORE_FIELDS.iter().map(|(name, _)| *name).chain(STORE_TYPES);
        for name in stores().chain([JAAS]) {
            found.extend(t.settings.take(name).map(|setting| ((String::new(), name.to_string()), setting)));
        }
        let prefixed: Vec<_> =
            t.settings.by_name.extract_if(.., |name, _| name.starts_with("listener.name.")).collect();
        for (full_name, setting) in prefixed {
            let Some((listener, mechanism, name)) = split(&full_name, names) else {
                let origin = setting.origin;
                t.findings.warn(format!("{origin}: {full_name} is not used: this node has no such listener or config"));
                continue;
            };
            if stores().chain([JAAS, MECHANISMS, CLIENT_AUTH]).any(|known| known == name) {
                found.insert((listener.to_string(), format!("{mechanism}{name}")), setting);
            } else if name.ends_with("callback.handler.class") {
                // Each mechanism has its own class.
                if !super::broker_configs::is_standard_class(&setting.value) {
                    t.settings.by_name.insert(name.to_string(), setting);
                }
            } else if t.settings.get(name).is_some_and(|other| other != setting.value) {
                let origin = setting.origin;
                t.findings.error(format!("{origin}: all listeners of a node share {name}; give it only one value"));
            } else {
                t.findings.warn(format!("{}: {name} applies to all listeners of this node", setting.origin));
                t.settings.by_name.insert(name.to_string(), setting);
            }
        }
        ListenerSettings(found)
    }

    /// Returns a setting that was given for this listener.
    pub(crate) fn own(&self, listener: &str, name: &str) -> Option<&Setting> {
        self.0.get(&(listener.to_string(), name.to_string()))
    }

    pub(crate) fn get(&self, listener: &str, name: &str) -> Option<&Setting> {
        self.own(listener, name).or_else(|| self.own("", name))
    }

    /// Returns the origin of some setting whose name contains `word`.
    pub(crate) fn origin_of_any(&self, word: &str) -> Option<&str> {
        self.0.iter().find(|((_, name), _)| name.contains(word)).map(|(_, setting)| setting.origin.as_str())
    }
}

/// Returns the listener, the mechanism with its dot, and the config. Variables do not tell `.`, `_` and `-` apart.
fn split<'a>(full_name: &str, listeners: &[&'a str]) -> Option<(&'a str, &'static str, &'static str)> {
    let dotted = |text: &str| text.to_lowercase().replace(['_', '-'], ".");
    let full_name = dotted(full_name);
    listeners.iter().find_map(|listener| {
        let rest = full_name.strip_prefix(&format!("listener.name.{}.", dotted(listener)))?;
        let config =
            |mechanism: &'static str| Some((*listener, mechanism, broker::find(rest.strip_prefix(mechanism)?)?.name));
        config("").or_else(|| MECHANISM_PREFIXES.into_iter().find_map(config))
    })
}
