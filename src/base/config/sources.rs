//! Merges the sources of a node's configuration into dotted keys (`listeners.internal.bind`), and checks the result.
//!
//! Each source can set every key, and a later one wins: Kafka's settings, the TOML file, `HIGHWATER_…` variables, flags.

use super::definition::ConfigError;
use super::environment::key_of_variable;
use super::findings::{Findings, Severity};
use super::node::{self, NodeConfig};
use super::tls::FlatKeys;
use super::translate::settings::Settings;
use super::translate::{beside, variables, whole_node};
use super::{declared_topics, kafka_data, keys, paths, properties, toml_file};
use std::collections::BTreeMap;
use std::path::Path;

/// The outcome of reading all sources. It has no `Debug`, because the keys hold secrets.
pub struct Loaded {
    pub keys: BTreeMap<String, String>,
    /// `None` if the file has a syntax error. If `findings` has other errors, defaults stand in for the faulty values.
    pub config: Option<NodeConfig>,
    pub findings: Findings,
}

impl NodeConfig {
    /// Like [`load`], for callers that need no warnings. The error has one line for each problem.
    pub fn load(
        file: Option<(&Path, &str)>,
        environment: impl IntoIterator<Item = (String, String)>,
        overrides: &[(String, String)],
    ) -> Result<NodeConfig, ConfigError> {
        let Loaded { config, findings, .. } = load(file, &environment.into_iter().collect(), overrides);
        let errors = || ConfigError(findings.of(Severity::Error).collect::<Vec<_>>().join("\n"));
        config.filter(|_| !findings.has_errors()).ok_or_else(errors)
    }
}

/// Reads the text of a TOML or properties file, environment variables, and `key=value` overrides.
pub(crate) fn load(
    file: Option<(&Path, &str)>,
    environment: &BTreeMap<String, String>,
    overrides: &[(String, String)],
) -> Loaded {
    let mut findings = Findings::default();
    let merged = merge(file, environment, overrides, &mut findings);
    let Some(mut keys) = findings.keep(merged) else { return Loaded { keys: FlatKeys::new(), config: None, findings } };
    declared_topics::expand_list(&mut keys);
    findings.keep(paths::expand_all(&mut keys, environment.get("HOME").map(String::as_str)));
    let config = node::assemble(keys.clone(), &mut findings);
    for directory in config.log_dirs.iter().chain([&config.data_dir]).filter(|path| !path.as_os_str().is_empty()) {
        findings.keep(kafka_data::check(directory));
    }
    for (name, value, reason) in config.kafka.without_effect() {
        findings.warn(format!("{name}={value} changes nothing. {reason}"));
    }
    Loaded { keys, config: Some(config), findings }
}

fn merge(
    file: Option<(&Path, &str)>,
    environment: &BTreeMap<String, String>,
    overrides: &[(String, String)],
    findings: &mut Findings,
) -> Result<FlatKeys, ConfigError> {
    let properties = file.filter(|(path, text)| is_properties(path, text));
    let (mut settings, mut own) = match (properties, file) {
        (Some((path, text)), _) => (Settings::of_file(path, text)?, FlatKeys::new()),
        (None, Some((path, text))) => (Settings::default(), toml_file::read(path, text)?),
        (None, None) => Default::default(),
    };
    let default_dir = environment.get("HIGHWATER_DATA_DIR");
    let (own_flags, config_flags): (Vec<_>, Vec<_>) = overrides.iter().cloned().partition(|(key, _)| keys::is_own(key));
    let has_id = own.contains_key("node_id")
        || environment.contains_key("HIGHWATER_NODE_ID")
        || own_flags.iter().any(|(key, _)| key == "node_id");
    let is_kafkas = properties.is_some() || !has_id && variables::has_broker_configs(environment);
    // The image sets HIGHWATER_DATA_DIR, and Kafka's log.dirs names the volume. So there the variable is only a default.
    let variables = environment.iter().filter(|(variable, _)| !is_kafkas || *variable != "HIGHWATER_DATA_DIR");
    own.extend(variables.filter_map(|(variable, value)| Some((key_of_variable(variable, value)?, value.clone()))));
    if !is_kafkas {
        let as_key = |key: &String| if keys::is_own(key) { key.clone() } else { format!("kafka.{key}") };
        own.extend(overrides.iter().map(|(key, value)| (as_key(key), value.clone())));
        beside::apply(environment, &mut own, findings);
        return Ok(own);
    }
    for (name, _) in &config_flags {
        own.remove(&format!("kafka.{name}"));
    }
    own.extend(own_flags);
    variables::read(environment, &mut settings, findings);
    config_flags.iter().for_each(|(name, value)| settings.set(name, value, super::translate::settings::FLAG));
    Ok(whole_node::translate(settings, own, default_dir.map(String::as_str), findings))
}

/// Tells whether a file has Kafka's format. A valid file of Highwater never counts as one, whatever its name.
pub(crate) fn is_properties(path: &Path, text: &str) -> bool {
    let is_kafkas = |key: &str| ["process.roles", "node.id", "broker.id", "zookeeper.connect"].contains(&key);
    let has_extension = path.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("properties"));
    match toml_file::read(path, text) {
        Ok(flat) => flat.keys().any(|key| is_kafkas(key) || has_extension && !keys::is_own(key)),
        Err(_) => has_extension || properties::parse(text).is_ok_and(|all| all.iter().any(|one| is_kafkas(&one.key))),
    }
}
