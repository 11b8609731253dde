//! Reads the subjects and contexts of our own format, and puts their versions in order.

use super::node::Node;
use super::reader::Reader;
use crate::declaration::Owner;
use crate::error::{Mistake, Place};
use highwater_admin_api::members::MODE;
use highwater_cli::options;
use highwater_cli::schema::register::guess_format;
use highwater_proto::admin::{SchemaReference, SchemaVersion};
use highwater_registry::messages;
use highwater_registry::names::{context_named, context_of, is_context, qualified};
use highwater_registry::settings::{self, Config, Mode};
use highwater_schema::Schema;
use highwater_schema::source::Format;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// The fields of a config, by their names in the registry's REST API.
const CONFIG_KEYS: [&str; 12] = [
    "compatibility",
    "compatibilityPolicy",
    "compatibilityGroup",
    "alias",
    "normalize",
    "validateFields",
    "validateRules",
    "validateNewSchemas",
    "defaultMetadata",
    "overrideMetadata",
    "defaultRuleSet",
    "overrideRuleSet",
];
const VERSION_KEYS: [&str; 9] =
    ["file", "text", "format", "references", "metadata", "ruleSet", "version", "id", "deleted"];

pub(super) fn read(reader: &mut Reader, node: &Node) -> Result<(), Mistake> {
    if node.find("context").is_some() {
        node.allow(&[&["context", MODE], &CONFIG_KEYS[..]].concat())?;
        return scope_settings(reader, node, context_named(node.name("context")?));
    }
    // A subject with one version may have the keys of that version itself.
    let own: &[&str] = if node.find("versions").is_some() { &[] } else { &VERSION_KEYS };
    node.allow(&[&["subject", "versions", MODE], own, &CONFIG_KEYS].concat())?;
    let subject = qualified("", node.name("subject")?);
    if is_context(&subject) {
        return Err(node.place.mistake("this name is that of a context; write `context` for `subject`"));
    }
    scope_settings(reader, node, subject.clone())?;
    reader.each(node.get("versions"), |reader, one| {
        one.allow(&VERSION_KEYS).and_then(|()| version(reader, one, &subject))
    });
    if own.iter().any(|key| node.find(key).is_some()) { version(reader, node, &subject) } else { Ok(()) }
}

fn scope_settings(reader: &mut Reader, node: &Node, scope: String) -> Result<(), Mistake> {
    let owner = Owner::Scope(scope);
    reader.declared.add_owner(&owner, &node.place)?;
    for (key, value) in CONFIG_KEYS.into_iter().filter_map(|key| Some((key, node.get(key)?))) {
        let config = settings::changed(Config::default(), &[(key.to_string(), value.to_json())].into_iter().collect());
        if let Some(normal) = config.map_err(|error| value.place.mistake(error))?.as_request().get(key) {
            reader.declared.add_value(&owner, key, &normal.to_string(), &value.place)?;
        }
    }
    let Some(value) = node.get(MODE) else { return Ok(()) };
    let mode = Mode::parse(value.text()?).map_err(|error| value.place.mistake(error))?;
    reader.declared.add_value(&owner, MODE, &serde_json::json!(mode.name()).to_string(), &value.place)
}

fn version(reader: &mut Reader, node: &Node, subject: &str) -> Result<(), Mistake> {
    let place = &node.place;
    let (path, text) = match (node.optional_text("file")?, node.optional_text("text")?) {
        (Some(file), None) => {
            let path = reader.directory.join(options::path(file).map_err(|reason| place.mistake(reason))?);
            (path.clone(), reader.attachment(&path, place)?)
        }
        (None, Some(text)) => (PathBuf::new(), text.to_string()),
        _ => return Err(place.mistake("a version needs either `file` or `text`")),
    };
    let format = node.optional_text("format")?.map_or_else(|| guess_format(&path, &text), Format::parse);
    let format = format.ok_or_else(|| place.mistake("give the schema's `format`: avro, protobuf or json"))?;
    let (number, id, deleted) =
        (node.number("version", 1, i32::MAX)?, node.number("id", 0, i32::MAX)?, node.is_true("deleted")?);
    if number.is_some() != id.is_some() || (deleted && id.is_none()) {
        return Err(place.mistake("give `version` and `id` together or not at all; `deleted` needs both"));
    }
    let references = node.get("references").map_or(Ok(&[][..]), Node::items)?;
    let references = references.iter().map(reference).collect::<Result<Vec<_>, _>>()?;
    // An export may hold a copied schema that no longer parses. The cluster checks the schemas with references.
    if references.is_empty() && id.is_none() {
        Schema::parse(format, &text, &[]).map_err(|flaw| {
            place.mistake(format!(
                "the schema is not valid: {flaw}; if it is a copy from another registry, give its `version` and `id`"
            ))
        })?;
    }
    let json = |key| node.get(key).map(|value| value.to_json().to_string()).unwrap_or_default();
    let version = SchemaVersion {
        subject: subject.into(),
        version: number.unwrap_or(0),
        id: id.unwrap_or(0),
        format: format.name().into(),
        text,
        references,
        metadata: json("metadata"),
        rule_set: json("ruleSet"),
        deleted,
        ..SchemaVersion::default()
    };
    messages::to_entry(version.clone()).map_err(|error| place.mistake(error))?;
    reader.declared.versions.push((place.clone(), version));
    Ok(())
}

fn reference(node: &Node) -> Result<SchemaReference, Mistake> {
    node.allow(&["name", "subject", "version"])?;
    let version = node.number("version", 1, i32::MAX)?.unwrap_or(-1);
    Ok(SchemaReference { name: node.name("name")?.into(), subject: node.name("subject")?.into(), version })
}

/// Puts each version behind the earlier ones of its subject, and behind those that it refers to.
pub(super) fn in_order(versions: Vec<(Place, SchemaVersion)>) -> Vec<(Place, SchemaVersion)> {
    let mut by_subject = BTreeMap::<&str, Vec<usize>>::new();
    for (at, (_, version)) in versions.iter().enumerate() {
        by_subject.entry(&version.subject).or_default().push(at);
    }
    let needed = |at: usize| {
        let own = &versions[at].1;
        let referred = own.references.iter().filter_map(|reference| {
            let all = by_subject.get(qualified(context_of(&own.subject), &reference.subject).as_str())?;
            let numbered = all.iter().find(|other| versions[**other].1.version == reference.version);
            let counted = usize::try_from(reference.version - 1).ok().and_then(|index| all.get(index));
            numbered.or(counted).or(all.last()).copied()
        });
        let earlier = at.checked_sub(1).filter(|earlier| versions[*earlier].1.subject == own.subject);
        Vec::from_iter(referred.chain(earlier))
    };
    let (mut ordered, mut is_seen) = (Vec::new(), vec![false; versions.len()]);
    let mut pending = Vec::from_iter((0..versions.len()).rev().map(|at| (at, false)));
    while let Some((at, is_ready)) = pending.pop() {
        if is_ready {
            ordered.push(versions[at].clone());
        } else if !std::mem::replace(&mut is_seen[at], true) {
            pending.push((at, true));
            pending.extend(needed(at).into_iter().map(|other| (other, false)));
        }
    }
    ordered
}
