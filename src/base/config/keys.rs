//! The names of a node's own keys, in dotted form.

use super::declared_topics;
use super::definition::{ConfigError, unknown};
use super::listener::{ADDRESS_FIELDS, FIELDS, MECHANISMS_FIELD, USERS_TABLE};
use super::tls;

pub(super) const TOP_KEYS: [&str; 9] = [
    "node_id",
    "data_dir",
    "log_dirs",
    "roles",
    "rack",
    "controllers",
    "bootstrap_controllers",
    "existing_cluster",
    "topics",
];
pub(super) const FIXED_LISTENERS: [(&str, u16); 3] =
    [("replica_listener", 9095), ("cluster_listener", 9093), ("admin_listener", 9094)];
pub(super) const SCHEMA_LISTENER: &str = "schema_listener";
pub(super) const INITIAL_USERS: &str = "initial_users";

/// Splits a key into its table and its name in that table. The names of users and configs may hold dots.
pub(super) fn table_and_field(key: &str) -> (&str, &str) {
    let after = |table: &str| key.find(&format!(".{table}.")).map(|at| at + 1 + table.len());
    let dot = match key.split('.').next() {
        Some("listeners") => after(USERS_TABLE).or(key.rfind('.')),
        Some("topics") => declared_topics::table_end(key),
        _ => key.find('.'),
    };
    dot.map_or(("", key), |dot| (&key[..dot], &key[dot + 1..]))
}

/// Tells whether the key gives a user's password.
pub(super) fn is_user(key: &str) -> bool {
    let (table, _) = table_and_field(key);
    table == INITIAL_USERS || table.starts_with("listeners.") && table.ends_with(&format!(".{USERS_TABLE}"))
}

/// Tells whether the key lies in one of the node's tables, or is a key outside them. Other keys are broker configs.
pub(super) fn is_own(key: &str) -> bool {
    TOP_KEYS.contains(&key)
        || ["kafka.", "tls.", "listeners.", "topics.", "initial_users.", "schema_listener."]
            .iter()
            .any(|table| key.starts_with(table))
        || FIXED_LISTENERS.iter().any(|(table, _)| key.starts_with(table))
}

/// Refuses an unknown key, and names the nearest known one. The keys of topics and broker configs are checked elsewhere.
pub(super) fn check(key: &str) -> Result<(), ConfigError> {
    if is_user(key) || key.starts_with("topics.") {
        return Ok(());
    }
    let known = keys_like(key);
    match key.split_once('.') {
        _ if known.iter().any(|known| known == key) => Ok(()),
        Some(("replica_listener" | "cluster_listener", field)) if FIELDS.contains(&field) => {
            Err(ConfigError(format!("unknown key '{key}'; set tls.between_nodes to secure the ports for other nodes")))
        }
        _ if super::broker::find(key).is_some() => Err(ConfigError(format!(
            "unknown key '{key}'; a TOML file has Kafka's configs under [kafka], and `highwater config convert` \
             translates a whole server.properties"
        ))),
        _ => Err(unknown("key", key, known.iter().map(String::as_str).chain(["kafka.<Kafka's name>"]))),
    }
}

/// Returns the node's own keys. Those of a Kafka listener have the name that `key` gives it.
fn keys_like(key: &str) -> Vec<String> {
    let named = key.strip_prefix("listeners.").and_then(|rest| rest.rsplit_once('.'));
    let name = named.map(|(name, _)| name).filter(|name| !name.is_empty()).unwrap_or("<name>");
    let listener = format!("listeners.{name}");
    let tables: [(&str, &[&str]); 7] = [
        (&listener, &FIELDS),
        (&listener, &[MECHANISMS_FIELD]),
        ("admin_listener", &FIELDS),
        (SCHEMA_LISTENER, &FIELDS),
        (SCHEMA_LISTENER, &[MECHANISMS_FIELD]),
        ("replica_listener", &ADDRESS_FIELDS),
        ("cluster_listener", &ADDRESS_FIELDS),
    ];
    let fields = tables.iter().flat_map(|(table, fields)| fields.iter().map(move |field| format!("{table}.{field}")));
    TOP_KEYS.into_iter().chain(tls::KEYS).map(str::to_string).chain(fields).collect()
}
