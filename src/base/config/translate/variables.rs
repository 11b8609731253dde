//! Reads the environment variables of the images apache/kafka, confluentinc/cp-kafka and bitnami/kafka.
//!
//! In a name, `_` stands for a dot, `__` for an underscore and `___` for a hyphen.

use super::bitnami;
use super::settings::{Setting, Settings, is_safeguard, read_text};
use crate::broker;
use crate::environment::is_service_link;
use crate::findings::Findings;
use std::collections::BTreeMap;
use std::path::Path;

/// Variables of the JVM and of Kafka's scripts, without `KAFKA_`.
const LAUNCHER_NAMES: [&str; 9] =
    ["OPTS", "HOME", "VERSION", "DEBUG", "DATA_DIR", "CONF_DIR", "SECRETS_DIR", "CLUSTER_ID", "RESTART_ATTEMPTS"];
const LAUNCHER_PREFIXES: [&str; 6] = ["JMX_", "JVM_", "LOG4J_", "TOOLS_LOG4J_", "GC_", "HEAP_"];
const JAAS_PROPERTY: &str = "-Djava.security.auth.login.config=";
/// The images of Apache and Confluent look here for stores, and for files with their passwords.
const SECRETS_DIRECTORY: &str = "/etc/kafka/secrets";

/// Returns the name of the setting, the variable and the value. `KAFKA_CFG_…` comes last, so that it wins.
pub(super) fn named(environment: &BTreeMap<String, String>) -> Vec<(String, &str, &str)> {
    let mut found = Vec::new();
    for (variable, value) in environment {
        let Some(name) = variable.strip_prefix("KAFKA_") else { continue };
        let is_launchers = LAUNCHER_NAMES.contains(&name)
            || name.ends_with("_OPTS")
            || LAUNCHER_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
        if !is_launchers && !is_service_link(name, value) {
            let name = name.strip_prefix("CFG_").unwrap_or(name).to_lowercase();
            let name = name.replace('_', ".").replace("...", "-").replace("..", "_");
            found.push((name, variable.as_str(), value.as_str()));
        }
    }
    found.sort_by_key(|(_, variable, _)| variable.starts_with("KAFKA_CFG_"));
    found
}

pub(crate) fn has_broker_configs(environment: &BTreeMap<String, String>) -> bool {
    let is_known = |name: &str| broker::find(name).is_some() || ["zookeeper.connect", "create.topics"].contains(&name);
    environment.keys().any(|variable| bitnami::is_own(variable))
        || named(environment).iter().any(|(name, ..)| is_known(name))
}

/// Adds the variables to the settings of the file, if there is one.
pub(crate) fn read(environment: &BTreeMap<String, String>, settings: &mut Settings, findings: &mut Findings) {
    settings.is_container = settings.by_name.is_empty();
    for (name, variable, value) in named(environment).into_iter().filter(|(_, variable, _)| !bitnami::is_own(variable))
    {
        settings.set(&name, value, variable);
    }
    for variable in ["JAVA_TOOL_OPTIONS", "EXTRA_ARGS", "KAFKA_OPTS"] {
        let options = environment.get(variable).into_iter().flat_map(|options| options.split_whitespace());
        for option in options.map(|option| option.trim_matches(['"', '\''])) {
            let name = option.split('=').next().unwrap_or_default();
            if let Some(path) = option.strip_prefix(JAAS_PROPERTY) {
                settings.jaas_file =
                    Some(Setting { value: path.trim_matches(['=', '"']).into(), origin: variable.into() });
            } else if is_safeguard(name) && !name.contains("jmxremote") {
                findings.warn(format!("{variable}: {name} is not used, because Highwater has no JVM"));
            }
        }
    }
    for variable in ["CLUSTER_ID", "KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"] {
        if environment.contains_key(variable) {
            findings.note(format!("{variable} is not used: a new cluster draws its own id"));
        }
    }
    read_secrets(settings, findings);
    bitnami::read(environment, settings, findings);
}

/// Turns `KAFKA_SSL_KEYSTORE_FILENAME`, `KAFKA_SSL_KEY_CREDENTIALS` and the like into Kafka's settings.
fn read_secrets(settings: &mut Settings, findings: &mut Findings) {
    for part in ["keystore", "truststore", "key"] {
        let path = |setting: &Setting| Path::new(SECRETS_DIRECTORY).join(&setting.value);
        if let Some(file) = settings.take(&format!("ssl.{part}.filename")) {
            settings.set(&format!("ssl.{part}.location"), &path(&file).to_string_lossy(), &file.origin);
        }
        if let Some(file) = settings.take(&format!("ssl.{part}.credentials"))
            && let Some(password) = findings.keep(read_text(&path(&file), &file.origin))
        {
            settings.set(&format!("ssl.{part}.password"), &password, &file.origin);
        }
    }
}
