//! `highwater export`.

use crate::calls::Calls;
use crate::declaration::Owner;
use crate::read::documents::ENTITY_KEYS;
use crate::state::ClusterState;
use crate::writer::Item;
use clap::Args;
use highwater_admin_api::access::sentence;
use highwater_cli::cluster_access::ClusterAccess;
use highwater_cli::output::{self, Format};
use highwater_config::sign_on::GROUPS_CLAIM;
use highwater_metadata::access::principal::Principal;
use highwater_proto::admin::SchemaVersion;
use highwater_registry::names::{context_label, is_context};
use highwater_text::words::{listed, named};
use std::collections::BTreeSet;
use std::io::Write;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater export > cluster.yaml
  highwater export | highwater apply -f - --profile staging

The export has no passwords, no internal topics and no mirrors.")]
pub struct Export {}

type Entries = Vec<(String, Item)>;

pub async fn run(_: Export, access: &ClusterAccess, format: Format) -> anyhow::Result<()> {
    let (document, left_out) = document(&Calls::connect(access).await?.describe().await?);
    left_out.iter().for_each(|note| output::note(&format!("note: {}", note.replace('\n', " "))));
    if format == Format::Json {
        return output::json(&document.to_json());
    }
    let mut out = output::many_lines();
    out.write_all(document.to_yaml().as_bytes())?;
    Ok(out.flush()?)
}

/// Also returns a note for each way in which the document would not reproduce the cluster.
pub(crate) fn document(state: &ClusterState) -> (Item, Vec<String>) {
    let mut refused = Vec::new();
    let mut configs = |owner: &Owner| {
        let (valid, others): (Vec<_>, Vec<_>) = state
            .settings
            .get(owner)
            .into_iter()
            .flatten()
            .partition(|(name, value)| owner.normalise(name, value).is_ok());
        refused.extend(others.into_iter().map(|(name, _)| format!("{name} of {owner}")));
        let values = Entries::from_iter(valid.into_iter().map(|(name, value)| (name.clone(), Item::of_config(value))));
        (!values.is_empty()).then(|| entry("configs", Item::Map(values)))
    };
    let (mirrors, topics): (Vec<_>, Vec<_>) = state.topics.iter().partition(|(_, topic)| topic.is_mirror);
    let topics = Vec::from_iter(topics.into_iter().map(|(name, topic)| {
        let factor = topic.replication_factor.map(|factor| bare("replicationFactor", factor));
        let own = [text("name", name), bare("partitions", topic.partitions)].into_iter().chain(factor);
        Item::Map(own.chain(configs(&Owner::Topic(name.clone()))).collect())
    }));
    let (mut groups, mut quotas, mut scopes) = (Vec::new(), Vec::new(), BTreeSet::from_iter(state.subjects.keys()));
    for (owner, values) in &state.settings {
        match owner {
            Owner::Group(name) => {
                groups.push(Item::Map([text("name", name)].into_iter().chain(configs(owner)).collect()))
            }
            Owner::Quota(entity) => {
                let parts = ENTITY_KEYS.iter().zip(entity).filter_map(|((key, of_default, _), name)| {
                    Some(if name.as_ref()?.is_empty() { bare(of_default, true) } else { text(key, name.as_ref()?) })
                });
                quotas.push(Item::Map(parts.chain(values.iter().map(|(name, rate)| bare(name, rate))).collect()));
            }
            Owner::Scope(scope) => drop(scopes.insert(scope)),
            Owner::Cluster | Owner::Topic(_) => {}
        }
    }
    let cluster = configs(&Owner::Cluster).map(|configs| entry("cluster", Item::Map(vec![configs])));
    let (mut acls, idle): (Vec<_>, Vec<_>) = state.acls.iter().partition(|acl| sentence::check_effect(acl).is_ok());
    acls.sort_by_key(|acl| &acl.entry.principal);
    let lists = [
        ("topics", topics),
        ("groups", groups),
        ("users", state.users.keys().map(|name| Item::Map(vec![text("name", name)])).collect()),
        ("acls", acls.into_iter().map(|acl| Item::Text(sentence::write(acl))).collect()),
        ("quotas", quotas),
        ("schemas", scopes.into_iter().map(|scope| of_scope(state, scope)).collect()),
    ];
    let lists =
        lists.into_iter().filter(|(_, items)| !items.is_empty()).map(|(key, items)| entry(key, Item::List(items)));
    let mirrors = Vec::from_iter(mirrors.into_iter().map(|(name, _)| name));
    let notes = [
        (!mirrors.is_empty())
            .then(|| format!("a link writes {}, which the export leaves out", named("topic", &mirrors))),
        (!refused.is_empty())
            .then(|| format!("the export leaves out values that this release refuses: {}", listed(refused))),
        (!idle.is_empty()).then(|| {
            format!("the export leaves out ACLs without an effect: {}", listed(idle.into_iter().map(sentence::write)))
        }),
        (!state.file_defaults.is_empty()).then(|| {
            let values = Vec::from_iter(state.file_defaults.iter().map(|(name, value)| format!("{name}={value}")));
            format!(
                "the export leaves out the defaults that topics inherit from the nodes' files: {}",
                values.join(", ")
            )
        }),
        (!state.stores_groups_claim() && state.acls.iter().any(|acl| acl.entry.principal.kind == Principal::GROUP))
            .then(|| format!("the export lacks {GROUPS_CLAIM}, without which its ACLs for groups have no effect")),
        state.hides_objects.then(|| "the export leaves out the objects that the ACLs hide from you".into()),
        state.note_on_schedules(|_| true),
    ];
    let notes = notes.into_iter().flatten().chain(state.overridden_configs.values().cloned());
    (Item::Map(cluster.into_iter().chain(lists).collect()), notes.collect())
}

fn of_scope(state: &ClusterState, scope: &str) -> Item {
    let name = if is_context(scope) { text("context", context_label(scope)) } else { text("subject", scope) };
    let settings = state.settings.get(&Owner::Scope(scope.into())).into_iter().flatten();
    let versions =
        state.subjects.get(scope).map(|all| entry("versions", Item::List(all.iter().map(of_version).collect())));
    Item::Map([name].into_iter().chain(settings.filter_map(|(key, value)| json(key, value))).chain(versions).collect())
}

/// The id is part of the export, because records name their schemas by it.
fn of_version(version: &SchemaVersion) -> Item {
    let references = Vec::from_iter(version.references.iter().map(|one| {
        Item::Map(vec![text("name", &one.name), text("subject", &one.subject), bare("version", one.version)])
    }));
    let entries = [
        Some(bare("version", version.version)),
        Some(bare("id", version.id)),
        version.deleted.then(|| bare("deleted", true)),
        Some(text("format", &version.format.to_lowercase())),
        (!references.is_empty()).then(|| entry("references", Item::List(references))),
        json("metadata", &version.metadata),
        json("ruleSet", &version.rule_set),
        Some(text("text", &version.text)),
    ];
    Item::Map(entries.into_iter().flatten().collect())
}

fn entry(key: &str, value: Item) -> (String, Item) {
    (key.into(), value)
}

fn text(key: &str, value: &str) -> (String, Item) {
    entry(key, Item::Text(value.into()))
}

fn bare(key: &str, value: impl ToString) -> (String, Item) {
    entry(key, Item::Bare(value.to_string()))
}

fn json(key: &str, value: &str) -> Option<(String, Item)> {
    Some(entry(key, Item::of_json(&value.parse().ok()?)))
}
