//! Replays the topic in which Confluent's registry, Karapace and Redpanda keep their state, usually `_schemas`.
//!
//! Keys are compared by their meaning, because registries have changed their spelling between releases.

use super::copy::Copied;
use super::names::{context_of, is_context, qualified};
use super::settings::Mode;
use super::skipped::Skipped;
use serde::Deserialize;
use serde_json::Value;

#[derive(Deserialize)]
struct Key {
    keytype: String,
    subject: Option<String>,
    version: Option<i32>,
    /// Redpanda's nodes write the offset that they expect. A record that got another one has lost a race.
    seq: Option<i64>,
}

/// Applies one record of the topic. The error tells what is wrong with the record.
pub fn replay(state: &mut Copied, offset: i64, key: &[u8], value: Option<&[u8]>) -> Result<(), String> {
    let key: Key = serde_json::from_slice(key).map_err(|_| "its key is not that of a schema registry")?;
    let scope = qualified("", key.subject.as_deref().unwrap_or_default());
    let value = value.filter(|value| !value.is_empty());
    if value.is_some() && key.seq.is_some_and(|expected| expected != offset) {
        return Ok(());
    }
    if key.keytype == "SCHEMA" {
        replay_version(state, (scope, key.version.unwrap_or(0)), value);
        return Ok(());
    }
    let value: Option<Value> = value.map(serde_json::from_slice).transpose().map_err(malformed)?;
    match (key.keytype.as_str(), value) {
        ("CONFIG", Some(value)) => drop(state.configs.insert(scope, serde_json::from_value(value).map_err(malformed)?)),
        ("CONFIG", None) => drop(state.configs.remove(&scope)),
        ("MODE", value) => match value.and_then(|value| Mode::parse(value["mode"].as_str()?).ok()) {
            Some(mode) => drop(state.modes.insert(scope, mode)),
            None => drop(state.modes.remove(&scope)),
        },
        // Marks the versions up to the given one as deleted.
        ("DELETE_SUBJECT", Some(value)) => {
            let last = value["version"].as_i64().and_then(|last| i32::try_from(last).ok()).unwrap_or(0).max(0);
            state
                .versions
                .range_mut((scope.clone(), 0)..=(scope, last))
                .for_each(|(_, entry)| entry.deleted = Some(true));
        }
        // Removes the deleted versions of a subject or a context, before an import.
        ("CLEAR_SUBJECT", Some(_)) => state.versions.retain(|(subject, _), entry| {
            let is_meant = if is_context(&scope) { context_of(subject) == scope } else { *subject == scope };
            !(is_meant && entry.deleted == Some(true))
        }),
        _ => {}
    }
    Ok(())
}

fn replay_version(state: &mut Copied, place: (String, i32), value: Option<&[u8]>) {
    state.unreadable.remove(&place);
    match value.map(serde_json::from_slice) {
        // Karapace drops the settings of a subject with its last version, and writes no record for that.
        None => {
            if state.versions.remove(&place).is_some() && state.versions_of(&place.0).next().is_none() {
                state.configs.remove(&place.0);
                state.modes.remove(&place.0);
            }
        }
        Some(Ok(json)) => state.add_json(place, json),
        Some(Err(error)) => _ = state.add_unreadable(Skipped::new(place, malformed(error))),
    }
}

fn malformed(error: serde_json::Error) -> String {
    format!("its value is malformed: {:.200}", error.to_string())
}
