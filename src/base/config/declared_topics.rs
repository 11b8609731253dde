//! The topics that a node's configuration declares: tables `[topics.NAME]`, or the short list `topics`.
//!
//! To spread the replicas, a node waits up to 10 seconds for three brokers before it creates the topics, unless it is
//! the only controller.

use super::definition::{ConfigError, items, unknown};
use super::findings::Findings;
use super::tls::FlatKeys;
use super::topic;
use std::collections::BTreeMap;

const FIELDS: [&str; 2] = ["partitions", "replication_factor"];
const CONFIGS: &str = ".configs";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeclaredTopic {
    /// −1 stands for `num.partitions`.
    pub partitions: i32,
    /// −1 stands for `default.replication.factor`.
    pub replication_factor: i16,
    pub configs: BTreeMap<String, String>,
}

/// Returns the position of the dot after the table of a key that begins with `topics`.
pub(super) fn table_end(key: &str) -> Option<usize> {
    let is_field = FIELDS.iter().any(|field| key.ends_with(&format!(".{field}")));
    key.rfind(&format!("{CONFIGS}.")).filter(|_| !is_field).map(|at| at + CONFIGS.len()).or(key.rfind('.'))
}

/// Replaces the list `topics` by tables. Each item is `NAME[:PARTITIONS[:REPLICAS[:CLEANUP_POLICY]]]`.
pub(super) fn expand_list(flat: &mut FlatKeys) {
    for item in items(&flat.remove("topics").unwrap_or_default().replace('\n', ",")) {
        let mut parts = item.splitn(4, ':').map(str::trim);
        let name = parts.next().unwrap_or_default();
        let values = parts.zip(["partitions", "replication_factor", "configs.cleanup.policy"]);
        for (value, field) in values.filter(|(value, _)| !value.is_empty()).chain([("-1", "partitions")]) {
            flat.entry(format!("topics.{name}.{field}")).or_insert_with(|| value.to_string());
        }
    }
}

pub(super) fn read(flat: &FlatKeys, findings: &mut Findings) -> BTreeMap<String, DeclaredTopic> {
    let mut topics = BTreeMap::new();
    for (key, value) in flat.iter().filter(|(key, _)| key.starts_with("topics.")) {
        findings.keep(set(&mut topics, key, value).map_err(|error| ConfigError(format!("{key}: {error}"))));
    }
    for (name, declared) in &topics {
        if let Err(error) = topic::validate_lags(|config| declared.configs.get(config).map(String::as_str)) {
            findings.error(format!("topics.{name}: {error}"));
        }
    }
    topics
}

fn set(topics: &mut BTreeMap<String, DeclaredTopic>, key: &str, value: &str) -> Result<(), ConfigError> {
    let (table, field) = key.split_at(table_end(key).unwrap_or(0));
    let field = field.trim_start_matches('.');
    let name = table.strip_prefix("topics.").ok_or_else(|| ConfigError("write a table [topics.NAME]".into()))?;
    let of_configs = name.strip_suffix(CONFIGS).filter(|_| !FIELDS.contains(&field));
    let name = of_configs.unwrap_or(name);
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    if !(1..=249).contains(&name.len()) || !name.bytes().all(is_allowed) || matches!(name, "." | "..") {
        return Err(ConfigError("a topic's name has 1 to 249 ASCII letters, digits, '.', '_' and '-'".into()));
    }
    let unset = DeclaredTopic { partitions: -1, replication_factor: -1, configs: BTreeMap::new() };
    let declared = topics.entry(name.to_string()).or_insert(unset);
    let count = |max: i16| {
        let count = value.trim().parse().ok().filter(|count| *count == -1 || (1..=max).contains(count));
        count.ok_or_else(|| ConfigError(format!("'{value}' must be a number from 1 to {max}, or -1 for the default")))
    };
    match field {
        _ if of_configs.is_some() => {
            declared.configs.insert(field.to_string(), topic::normalise(field, value)?);
        }
        "partitions" => declared.partitions = i32::from(count(10_000)?),
        "replication_factor" => declared.replication_factor = count(i16::MAX)?,
        _ => return Err(unknown("key", field, FIELDS.into_iter().chain(["configs"]))),
    }
    Ok(())
}
