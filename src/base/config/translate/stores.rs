//! Translates the key stores and trust stores of listeners.

use super::endpoints::Endpoint;
use super::per_listener::{CLIENT_AUTH, ListenerSettings, STORE_FIELDS};
use super::settings::Translation;
use crate::tls::SecurityProtocol;

/// Writes the TLS keys of a Kafka listener. Returns false if it lacks a store, which is reported.
pub(crate) fn write_listener(t: &mut Translation<'_>, endpoint: &Endpoint, listeners: &ListenerSettings) -> bool {
    let (table, shown) = (format!("listeners.{}", endpoint.name), endpoint.name.to_uppercase());
    write(t, &table, &endpoint.name, listeners);
    let has = |t: &Translation<'_>, field: &str| {
        let keys = [format!("{table}.{field}"), format!("{table}.{field}_pem")];
        t.own.contains_key(&format!("tls.{field}"))
            || keys.iter().any(|key| t.keys.contains_key(key) || t.own.contains_key(key))
    };
    if let Some(own) = listeners.own(&endpoint.name, CLIENT_AUTH) {
        t.put(format!("{table}.client_auth"), &own.value);
    }
    let problem = if !has(t, "certificate") {
        format!("{shown} speaks {}, so set ssl.keystore.location", endpoint.protocol.name())
    } else if asks_for_certificates(t, endpoint, listeners) && !has(t, "ca") {
        format!("{shown} asks for client certificates, so set ssl.truststore.location")
    } else {
        return true;
    };
    t.findings.error(format!("the listener {problem}"));
    t.keys.retain(|key, _| !key.starts_with(&format!("{table}.")));
    false
}

/// As in Kafka, the node's `ssl.client.auth` does not apply to SASL_SSL.
pub(crate) fn asks_for_certificates(t: &Translation<'_>, endpoint: &Endpoint, listeners: &ListenerSettings) -> bool {
    let shared = t.settings.get(CLIENT_AUTH).filter(|_| endpoint.protocol == SecurityProtocol::Ssl);
    let own = listeners.own(&endpoint.name, CLIENT_AUTH).map(|setting| setting.value.as_str());
    endpoint.protocol.has_tls() && own.or(shared).is_some_and(|auth| !auth.eq_ignore_ascii_case("none"))
}

/// Writes the stores of `listener` into `table`.
pub(crate) fn write(t: &mut Translation<'_>, table: &str, listener: &str, listeners: &ListenerSettings) {
    for (name, field) in STORE_FIELDS {
        if let Some(setting) = listeners.get(listener, name) {
            let value = t.keys.entry(format!("{table}.{field}")).or_default();
            // The chain and the key share one field.
            *value = if value.is_empty() { setting.value.clone() } else { format!("{value}\n{}", setting.value) };
        }
    }
    // A listener's own file wins over the node's PEM text. Otherwise the text wins, as in Kafka.
    for (location, field) in [("ssl.keystore.location", "certificate"), ("ssl.truststore.location", "ca")] {
        let (file, text) = (format!("{table}.{field}"), format!("{table}.{field}_pem"));
        if t.keys.contains_key(&text) {
            t.keys.remove(if listeners.own(listener, location).is_some() { &text } else { &file });
        }
    }
}
