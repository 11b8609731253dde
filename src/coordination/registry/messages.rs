//! Translates between the registry's types and the messages of the admin API, for both of its ends.

use super::content::{Content, Entry, Reference, from_json, json};
use super::copy::Copied;
use super::error::{ErrorKind, Outcome, RegistryError};
use super::settings::Mode;
use super::skipped::{SETTINGS, Skipped};
use highwater_proto::admin::{SchemaReference, SchemaScope, SchemaVersion, SkippedSchema};
use highwater_schema::source::Format;

pub fn of_entry(entry: Entry) -> SchemaVersion {
    let Content { format, references, metadata, rule_set, text } = entry.content;
    let references =
        references.into_iter().map(|Reference { name, subject, version }| SchemaReference { name, subject, version });
    SchemaVersion {
        subject: entry.subject.unwrap_or_default(),
        version: entry.version.unwrap_or(0),
        id: entry.id.unwrap_or(0),
        guid: entry.guid.unwrap_or_default(),
        format: format.name().to_string(),
        text,
        references: references.collect(),
        metadata: json(&metadata),
        rule_set: json(&rule_set),
        deleted: entry.deleted == Some(true),
        registered_ms: entry.registered_ms,
    }
}

pub fn to_entry(message: SchemaVersion) -> Outcome<Entry> {
    let format = Format::parse(&message.format)
        .ok_or_else(|| RegistryError::invalid_schema("the format must be AVRO, PROTOBUF or JSON"))?;
    let references = message.references.into_iter().map(|SchemaReference { name, subject, version }| Reference {
        name,
        subject,
        version,
    });
    Ok(Entry {
        subject: Some(message.subject),
        version: Some(message.version),
        id: Some(message.id),
        guid: Some(message.guid).filter(|guid| !guid.is_empty()),
        content: Content {
            format,
            references: references.collect(),
            metadata: from_json(&message.metadata).map_err(RegistryError::invalid_schema)?,
            rule_set: from_json(&message.rule_set).map_err(RegistryError::invalid_schema)?,
            text: message.text,
        },
        registered_ms: message.registered_ms,
        deleted: Some(message.deleted),
    })
}

pub fn of_skipped(Skipped { subject, version, id, guid, reason, .. }: Skipped) -> SkippedSchema {
    let guid = guid.map(|guid| guid.to_string()).unwrap_or_default();
    SkippedSchema { subject, version: Some(version).filter(|version| *version != SETTINGS), id, guid, reason }
}

pub fn to_skipped(SkippedSchema { subject, version, id, guid, reason }: SkippedSchema) -> Skipped {
    Skipped { id, guid: guid.parse().ok(), ..Skipped::new((subject, version.unwrap_or(SETTINGS)), reason) }
}

/// Returns the configs and modes, each in a message of its own.
pub fn scopes_of(copied: &Copied) -> Vec<SchemaScope> {
    let configs = copied.configs.iter().map(|(scope, config)| SchemaScope {
        scope: scope.clone(),
        config: json(&Some(config)),
        mode: String::new(),
    });
    let modes = copied.modes.iter().map(|(scope, mode)| SchemaScope {
        scope: scope.clone(),
        config: String::new(),
        mode: mode.name().into(),
    });
    configs.chain(modes).collect()
}

pub fn add_all(copied: &mut Copied, versions: Vec<SchemaVersion>, scopes: Vec<SchemaScope>) -> Outcome<()> {
    for version in versions {
        copied.add(to_entry(version)?);
    }
    for SchemaScope { scope, config, mode } in scopes {
        let config =
            from_json(&config).map_err(|error| ErrorKind::InvalidConfig.because(format!("Invalid config: {error}")))?;
        copied.configs.extend(config.map(|config| (scope.clone(), config)));
        if !mode.is_empty() {
            copied.modes.insert(scope, Mode::parse(&mode)?);
        }
    }
    Ok(())
}
