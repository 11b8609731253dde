//! Reads `ssl.enabled.protocols` and `ssl.cipher.suites`.

use highwater_config::definition::items;
use highwater_config::key::Key;
use highwater_config::tls::{PROTOCOLS, SUITES};
use highwater_platform::tls::crypto::{Algorithms, suite_name};
use highwater_platform::tls::error::TlsError;
use rustls::version::{TLS12, TLS13};
use std::sync::Arc;

/// Returns the allowed versions and suites. An empty list allows all, as in Kafka. `value` looks a config up.
pub fn allowed(value: impl Fn(Key<String>) -> String) -> Result<Algorithms, TlsError> {
    let mut algorithms = Algorithms::default();
    let versions = value(PROTOCOLS);
    if !versions.is_empty() {
        algorithms.versions = items(&versions).map(|name| if name == "TLSv1.2" { &TLS12 } else { &TLS13 }).collect();
    }
    let known = &algorithms.provider.cipher_suites;
    let find = |name: &str| {
        known.iter().copied().find(|suite| suite_name(suite) == name).ok_or_else(|| {
            let names: Vec<String> = known.iter().map(suite_name).collect();
            let reason = format!("'{name}' is not supported; choose from {}", names.join(", "));
            TlsError::Setting { name: SUITES.name(), reason }
        })
    };
    let suites = items(&value(SUITES)).map(find).collect::<Result<Vec<_>, _>>()?;
    if !suites.is_empty() {
        Arc::make_mut(&mut algorithms.provider).cipher_suites = suites;
    }
    if !algorithms.provider.cipher_suites.iter().any(|suite| algorithms.versions.contains(&suite.version())) {
        return Err(TlsError::Setting {
            name: SUITES.name(),
            reason: format!("list a suite for a version in {PROTOCOLS}"),
        });
    }
    Ok(algorithms)
}
