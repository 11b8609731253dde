//! Decides which login of `highwater login` a command may use. A token goes only to the addresses that its login named,
//! and only under the same CAs.

use super::addresses::{self, Port};
use super::output;
use super::profile_file::config_directory;
use anyhow::Context;
use highwater_platform::tls::connector::Connector;
use highwater_security::client_settings::ClientSettings;
use highwater_security::oidc::login_file::{LoginFile, LoginScope, SavedLogin, TrustedCas};
use std::path::{Path, PathBuf};

/// Returns `None` for a user without a home directory.
pub(crate) fn file() -> Option<LoginFile> {
    Some(LoginFile { directory: config_directory()?.join("logins") })
}

/// Returns the logins that go with these settings, the newest first. Credentials in the settings always win, because
/// they are the way in while the issuer is down.
pub(crate) fn usable_with(settings: &ClientSettings) -> Vec<SavedLogin> {
    let Some(file) = file().filter(|_| !has_credentials(settings)) else { return Vec::new() };
    let logins = file.read().unwrap_or_else(|error| {
        output::note(&format!("warning: {error:#}; `highwater login` replaces it, and `highwater logout` removes it"));
        Vec::new()
    });
    logins.into_iter().rev().filter(|login| has_same_cas(&login.cluster, settings)).collect()
}

pub(crate) fn has_credentials(settings: &ClientSettings) -> bool {
    settings.authorization.is_some() || settings.login.is_some()
}

/// Without a file of settings, a command takes over the CAs of the login.
pub(crate) fn has_same_cas(scope: &LoginScope, settings: &ClientSettings) -> bool {
    match cas_of(settings) {
        Some(trust) => trust == scope.trust,
        None => !matches!(scope.trust, TrustedCas::ClientSettings(_)),
    }
}

/// Returns `None` if there is no file of settings.
pub(crate) fn cas_of(settings: &ClientSettings) -> Option<TrustedCas> {
    let of_file = || settings.file.as_deref().map(full_path).map(TrustedCas::ClientSettings);
    settings.ca.as_deref().map(full_path).map(TrustedCas::File).or_else(of_file)
}

/// Tells whether the login names all of these addresses, and there is one.
pub(crate) fn covers(scope: &LoginScope, port: Port, addresses: &[String]) -> bool {
    let named = if port == Port::Admin { &scope.admin } else { &scope.bootstrap };
    !addresses.is_empty() && addresses.iter().all(|address| named.iter().any(|one| addresses::is_same(one, address)))
}

pub(crate) fn shares_admin_address(scope: &LoginScope, addresses: &[String]) -> bool {
    addresses.chunks(1).any(|address| covers(scope, Port::Admin, address))
}

/// Returns settings with TLS on both ports, and no credentials.
pub(crate) fn settings_of(trust: &TrustedCas) -> anyhow::Result<ClientSettings> {
    let ca = if let TrustedCas::File(path) = trust { Some(path.clone()) } else { None };
    let connector = Connector::from_files(ca.as_deref(), None);
    let connector = connector.context("cannot use the login's CA; name the right file with `highwater login --ca`")?;
    Ok(ClientSettings { ca, kafka_connector: connector.clone(), admin_connector: connector, ..Default::default() })
}

/// Resolves only the directory, because the file may be a link that changes with each new CA.
pub(crate) fn full_path(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.into());
    let resolved = || Some(path.parent()?.canonicalize().ok()?.join(path.file_name()?));
    resolved().unwrap_or(path)
}
