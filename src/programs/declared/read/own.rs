//! Reads a document of our own format.

use super::node::{Node, Value};
use super::reader::{Reader, checked_password};
use super::schemas;
use crate::declaration::{Owner, Topic, User};
use crate::error::Mistake;
use highwater_admin_api::access::sentence;
use highwater_cli::options;
use highwater_quota::entity;
use highwater_text::quoting;

const SECTIONS: [&str; 7] = ["topics", "groups", "cluster", "acls", "quotas", "users", "schemas"];
const RATES: [&str; 5] = [
    "producer_byte_rate",
    "consumer_byte_rate",
    "request_percentage",
    "controller_mutation_rate",
    "connection_creation_rate",
];
/// For each part of a quota's entity: its key, the key of its default, and its name in Kafka.
pub(crate) const ENTITY_KEYS: [(&str, &str, &str); 3] = [
    ("user", "defaultUser", entity::USER),
    ("clientId", "defaultClientId", entity::CLIENT_ID),
    ("ip", "defaultIp", entity::IP),
];

pub(super) fn read(reader: &mut Reader, document: &Node) -> Result<(), Mistake> {
    let of_anchors = document.entries()?.iter().map(|entry| entry.key.as_str()).filter(|key| holds_anchors(key));
    document.allow(&Vec::from_iter(SECTIONS.into_iter().chain(of_anchors)))?;
    reader.each(document.get("topics"), topic);
    reader.each(document.get("groups"), group);
    reader.each(document.get("acls"), acl);
    reader.each(document.get("quotas"), quota);
    reader.each(document.get("users"), user);
    reader.each(document.get("schemas"), schemas::read);
    let Some(cluster) = document.get("cluster") else { return Ok(()) };
    cluster.allow(&["configs"])?;
    reader.declared.add_owner(&Owner::Cluster, &cluster.place)?;
    reader.configs(&Owner::Cluster, cluster.get("configs"))
}

/// As in compose files, such a key at the top means nothing itself.
pub(super) fn holds_anchors(key: &str) -> bool {
    key.starts_with("x-")
}

fn topic(reader: &mut Reader, node: &Node) -> Result<(), Mistake> {
    node.allow(&["name", "partitions", "replicationFactor", "configs"])?;
    let topic = Topic {
        place: node.place.clone(),
        partitions: node.number("partitions", 1, i32::MAX)?,
        replication_factor: node.number("replicationFactor", 1, i16::MAX.into())?,
    };
    let name = node.name("name")?;
    reader.declared.add_topic(name, topic)?;
    reader.configs(&Owner::Topic(name.into()), node.get("configs"))
}

fn group(reader: &mut Reader, node: &Node) -> Result<(), Mistake> {
    node.allow(&["name", "configs"])?;
    let owner = Owner::Group(node.name("name")?.into());
    reader.declared.add_owner(&owner, &node.place)?;
    reader.configs(&owner, node.get("configs"))
}

/// Sentences may overlap, because "produce to" and "consume" both allow to describe a topic.
fn acl(reader: &mut Reader, node: &Node) -> Result<(), Mistake> {
    let acls = quoting::split(node.text()?).and_then(|words| sentence::parse(&words));
    for acl in acls.map_err(|reason| node.place.mistake(format!("{reason}; `highwater acl --help` shows examples")))? {
        sentence::check_effect(&acl).map_err(|reason| node.place.mistake(reason))?;
        reader.declared.acls.entry(acl).or_insert_with(|| node.place.clone());
    }
    Ok(())
}

fn quota(reader: &mut Reader, node: &Node) -> Result<(), Mistake> {
    let keys = ENTITY_KEYS.iter().flat_map(|(key, of_default, _)| [*key, *of_default]);
    node.allow(&Vec::from_iter(keys.chain(RATES)))?;
    let mut parts = Vec::new();
    for (key, of_default, kind) in ENTITY_KEYS {
        if node.find(key).is_some() {
            parts.push((kind, Some(node.name(key)?)));
        }
        parts.extend(node.is_true(of_default)?.then_some((kind, None)));
    }
    let entity = entity::parse(&parts).map_err(|error| node.place.mistake(error))?;
    let rates = Vec::from_iter(RATES.into_iter().filter_map(|name| Some((name, node.get(name)?))));
    reader.quota(&entity, &rates, &node.place)
}

fn user(reader: &mut Reader, node: &Node) -> Result<(), Mistake> {
    node.allow(&["name", "password"])?;
    let name = node.name("name")?;
    let password = match node.get("password") {
        None => reader.generated_password(name, &node.place)?,
        Some(source) => Some(password(reader, source)?),
    };
    reader.declared.add_user(name, User { place: node.place.clone(), password })
}

/// No mistake here repeats a key, which may be a password that stands in the wrong place.
fn password(reader: &mut Reader, source: &Node) -> Result<String, Mistake> {
    let (place, entries) = (&source.place, if let Value::Map(entries) = &*source.value { &entries[..] } else { &[] });
    match entries {
        [only] if only.key == "file" => {
            let path = options::path(source.name("file")?).map_err(|reason| place.mistake(reason))?;
            reader.password_in(&reader.directory.join(path), place)
        }
        [only] if only.key == "env" => {
            let name = source.name("env")?;
            let text = std::env::var(name)
                .map_err(|_| place.mistake(format!("the variable {name} is not set, or no text")))?;
            checked_password(&text, &format!("the variable {name}"), place)
        }
        _ => Err(place.mistake("a password cannot stand in this file; write {file: PATH} or {env: NAME}")),
    }
}
