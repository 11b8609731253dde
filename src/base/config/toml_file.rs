//! Reads a node's TOML file into dotted keys, and writes such keys as a file.

use super::definition::{ConfigError, items};
use super::keys::{self, TOP_KEYS};
use super::tls::FlatKeys;
use std::collections::BTreeMap;
use std::path::Path;
use toml::Value;

const LISTS: [&str; 5] = ["log_dirs", "roles", "controllers", "bootstrap_controllers", "tls.node_names"];

pub(super) fn read(path: &Path, text: &str) -> Result<FlatKeys, ConfigError> {
    let table: toml::Table = text.parse().map_err(|error| syntax_error(path, text, &error))?;
    let mut flat = FlatKeys::new();
    flatten("", &Value::Table(table), &mut flat)
        .map_err(|error| ConfigError(format!("{}: {error}", path.display())))?;
    Ok(flat)
}

/// Names the faulty line without quoting it, because it may hold a secret.
fn syntax_error(path: &Path, text: &str, error: &toml::de::Error) -> ConfigError {
    let before = text.bytes().take(error.span().map_or(0, |span| span.start));
    let line = 1 + before.filter(|byte| *byte == b'\n').count();
    ConfigError(format!("{}: TOML parse error at line {line}: {}", path.display(), error.message()))
}

fn flatten(prefix: &str, value: &Value, into: &mut FlatKeys) -> Result<(), String> {
    let text = match value {
        // An empty table declares a topic with all defaults.
        Value::Table(table) if table.is_empty() && prefix.starts_with("topics.") => {
            let topic = prefix.strip_suffix(".configs").filter(|topic| *topic != "topics").unwrap_or(prefix);
            into.entry(format!("{topic}.partitions")).or_insert_with(|| "-1".into());
            return Ok(());
        }
        Value::Table(table) => {
            for (key, value) in table {
                let key = if prefix.is_empty() { key.clone() } else { format!("{prefix}.{key}") };
                flatten(&key, value, into)?;
            }
            return Ok(());
        }
        Value::Array(items) => {
            let items: Option<Vec<&str>> = items.iter().map(Value::as_str).collect();
            items.ok_or_else(|| format!("{prefix} must be a list of strings"))?.join(",")
        }
        Value::String(text) => text.clone(),
        Value::Integer(number) => number.to_string(),
        Value::Boolean(flag) => flag.to_string(),
        Value::Float(number) => number.to_string(),
        Value::Datetime(_) => return Err(format!("{prefix} may not be a date")),
    };
    into.insert(prefix.to_string(), text);
    Ok(())
}

/// Returns the text of a file that has exactly these keys.
pub fn write(flat: &BTreeMap<String, String>) -> String {
    let mut tables = BTreeMap::<_, Vec<_>>::new();
    for (key, value) in flat {
        let (table, field) = keys::table_and_field(key);
        let place = [
            "",
            "listeners",
            "cluster_listener",
            "admin_listener",
            "replica_listener",
            "schema_listener",
            "tls",
            "kafka",
        ]
        .iter()
        .position(|first| table.split('.').next() == Some(*first));
        let order = TOP_KEYS.iter().chain(&["bind", "advertised", "protocol"]).position(|known| *known == field);
        let line = format!("{} = {}\n", name(field), typed(key, value));
        tables.entry((place.unwrap_or(usize::MAX), table)).or_default().push((order.unwrap_or(usize::MAX), line));
    }
    let mut text = String::new();
    for ((_, table), mut lines) in tables {
        if !table.is_empty() {
            text += &format!("\n[{}]\n", header(table));
        }
        lines.sort();
        text.extend(lines.into_iter().map(|(_, line)| line));
    }
    text
}

/// Quotes the name of a listener or topic as a whole, because it may hold dots.
fn header(table: &str) -> String {
    let Some((first, rest)) = table.split_once('.') else { return name(table) };
    match rest.rsplit_once('.').filter(|(_, last)| ["configs", super::listener::USERS_TABLE].contains(last)) {
        Some((middle, last)) => format!("{first}.{}.{last}", name(middle)),
        None => format!("{first}.{}", name(rest)),
    }
}

fn name(text: &str) -> String {
    let is_bare = !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '-'));
    if is_bare { text.to_string() } else { serde_json::Value::from(text).to_string() }
}

fn typed(key: &str, value: &str) -> Value {
    let may_be_number = key == "node_id" || key.starts_with("kafka.") || key.starts_with("topics.");
    match (value.parse::<i64>(), value.parse::<bool>()) {
        _ if LISTS.contains(&key) => Value::Array(items(value).map(Value::from).collect()),
        (Ok(number), _) if may_be_number && number.to_string() == value => Value::Integer(number),
        (_, Ok(flag)) if may_be_number => Value::Boolean(flag),
        _ => Value::from(value),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn written_keys_are_read_back() {
        let flat = [
            ("node_id", "1"),
            ("roles", "broker,controller"),
            ("listeners.a.b.bind", "[::]:1"),
            ("listeners.a.b.plain_users.ann@x.ca", "\"007\\\n"),
            ("initial_users.b.c", "007"),
            ("topics.a.configs.partitions", "3"),
            ("topics.x.y.configs.retention.ms", "-1"),
            ("kafka.delete.topic.enable", "false"),
        ];
        let flat: FlatKeys = flat.map(|(key, value)| (key.to_string(), value.to_string())).into();
        assert_eq!(read(Path::new("a"), &write(&flat)), Ok(flat));
    }
}
