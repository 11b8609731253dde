//! Translates the SASL mechanisms of listeners, and the users of their JAAS configs.

use super::endpoints::Endpoint;
use super::per_listener::{JAAS, ListenerSettings, MECHANISMS};
use super::settings::{Setting, Translation, read_text};
use crate::definition::{ConfigError, items};
use crate::jaas::{self, LoginModule};
use crate::listener::{MECHANISMS_FIELD, USERS_TABLE};
use std::path::Path;

const MODULES: [&str; 4] = ["PlainLoginModule", "ScramLoginModule", "OAuthBearerLoginModule", "Krb5LoginModule"];

pub(crate) fn write_listener(t: &mut Translation<'_>, endpoint: &Endpoint, listeners: &ListenerSettings) {
    let (table, shown) = (format!("listeners.{}", endpoint.name), endpoint.name.to_uppercase());
    let own = listeners.own(&endpoint.name, MECHANISMS).map(|setting| usable_mechanisms(t, setting));
    if let Some(own) = &own {
        t.put(format!("{table}.{MECHANISMS_FIELD}"), own);
    }
    let mechanisms = own.or_else(|| t.settings.get(MECHANISMS).map(str::to_uppercase)).unwrap_or_default();
    let found = login_modules(t, &endpoint.name, listeners);
    let modules = t.findings.keep(found).unwrap_or_default();
    for module in modules.iter().filter(|module| !MODULES.contains(&module.name())) {
        let class = &module.class;
        t.findings
            .error(format!("the listener {shown} names the login module {class}, but Highwater loads no classes"));
    }
    let plain = modules.iter().filter(|module| module.name() == "PlainLoginModule").flat_map(LoginModule::users);
    let mut users: Vec<(String, String)> = plain.map(|(name, password)| (name.into(), password.into())).collect();
    if !items(&mechanisms).any(|mechanism| mechanism == "PLAIN") {
        if !users.is_empty() {
            t.findings.warn(format!("the JAAS users of {shown} cannot log in, because {MECHANISMS} lacks PLAIN"));
        }
        users.clear();
    } else if users.is_empty() {
        users = t.settings.image_users.clone();
    }
    for (name, password) in users {
        t.put(format!("{table}.{USERS_TABLE}.{name}"), password);
    }
    if mechanisms.contains("SCRAM") {
        for (name, password) in t.settings.image_users.clone() {
            t.put(format!("initial_users.{name}"), password);
            t.findings.note("KAFKA_CLIENT_USERS become SCRAM users once; later, change them with `highwater user`");
        }
    }
}

/// Returns the list in capitals, without Kerberos if it has other mechanisms.
pub(crate) fn usable_mechanisms(t: &mut Translation<'_>, setting: &Setting) -> String {
    let all = setting.value.to_uppercase();
    let others: Vec<&str> = items(&all).filter(|mechanism| *mechanism != "GSSAPI").collect();
    if others.is_empty() {
        return all;
    }
    if all.contains("GSSAPI") {
        t.findings.warn(format!("{}: GSSAPI is not offered, because Highwater has no Kerberos", setting.origin));
    }
    others.join(",")
}

/// Returns the listener's login modules. As in Kafka, a setting wins over the JAAS file.
fn login_modules(
    t: &Translation<'_>,
    listener: &str,
    listeners: &ListenerSettings,
) -> Result<Vec<LoginModule>, ConfigError> {
    let located = |setting: &Setting, error: jaas::JaasError| ConfigError(format!("{}: {error}", setting.origin));
    let parse = |setting: &Setting| jaas::parse(&setting.value).map_err(|error| located(setting, error));
    let mut modules: Vec<LoginModule> = Vec::new();
    for mechanism in ["scram.sha.256", "scram.sha.512", "oauthbearer"] {
        if let Some(setting) = listeners.own(listener, &format!("{mechanism}.{JAAS}")) {
            modules.extend(parse(setting)?.into_iter().filter(|module| module.name() != "PlainLoginModule"));
        }
    }
    match (listeners.own(listener, &format!("plain.{JAAS}")), &t.settings.jaas_file, listeners.get(listener, JAAS)) {
        (Some(setting), ..) | (None, None, Some(setting)) => modules.extend(parse(setting)?),
        (None, Some(file), _) => {
            let text = read_text(Path::new(&file.value), &file.origin)?;
            let mut sections = jaas::parse_file(&text).map_err(|error| located(file, error))?;
            let section =
                sections.remove(&format!("{listener}.KafkaServer")).or_else(|| sections.remove("KafkaServer"));
            modules.extend(section.unwrap_or_default());
            // Taken literally, the placeholder would be a password that is easy to guess.
            if let Some((user, _)) = modules.iter().flat_map(LoginModule::users).find(|(_, text)| text.contains("${")) {
                return Err(ConfigError(format!(
                    "{}: the password of {user} in {} names a property of the JVM; write the password itself",
                    file.origin, file.value
                )));
            }
        }
        (None, None, None) => {}
    }
    Ok(modules)
}
