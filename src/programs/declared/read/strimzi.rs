//! Reads Strimzi's `KafkaTopic` and `KafkaUser`, in the versions `v1alpha1` to `v1`. Notes each field that it does not use.

use super::node::{Node, Value};
use super::reader::Reader;
use crate::declaration::{Owner, Topic, User};
use crate::error::Mistake;
use highwater_admin_api::access::sentence;
use highwater_config::definition::unknown;
use highwater_metadata::access::acl::*;
use highwater_metadata::access::principal::Principal;
use highwater_metadata::group_partition::is_internal;
use highwater_quota::entity;
use highwater_security::acl::resource::CLUSTER_NAME;
use highwater_security::acl::validation::validate;

const GROUP: &str = "kafka.strimzi.io/";
const KINDS: [&str; 11] = [
    "KafkaTopic",
    "KafkaUser",
    "Kafka",
    "KafkaNodePool",
    "KafkaConnect",
    "KafkaConnectS2I",
    "KafkaConnector",
    "KafkaBridge",
    "KafkaMirrorMaker",
    "KafkaMirrorMaker2",
    "KafkaRebalance",
];
const MANAGED: &str = "strimzi.io/managed";
const RATES: [(&str, &str); 4] = [
    ("producerByteRate", "producer_byte_rate"),
    ("consumerByteRate", "consumer_byte_rate"),
    ("requestPercentage", "request_percentage"),
    ("controllerMutationRate", "controller_mutation_rate"),
];
const OPERATIONS: [(&str, Operation); 11] = [
    ("Read", Operation::Read),
    ("Write", Operation::Write),
    ("Create", Operation::Create),
    ("Delete", Operation::Delete),
    ("Alter", Operation::Alter),
    ("Describe", Operation::Describe),
    ("ClusterAction", Operation::ClusterAction),
    ("AlterConfigs", Operation::AlterConfigs),
    ("DescribeConfigs", Operation::DescribeConfigs),
    ("IdempotentWrite", Operation::IdempotentWrite),
    ("All", Operation::All),
];
const RESOURCES: [(&str, ResourceType); 4] = [
    ("topic", ResourceType::Topic),
    ("group", ResourceType::Group),
    ("cluster", ResourceType::Cluster),
    ("transactionalId", ResourceType::TransactionalId),
];

/// Reads a document with a `kind`. Returns whether it could declare something.
pub(super) fn read(reader: &mut Reader, document: &Node) -> Result<bool, Mistake> {
    let kind = document.name("kind")?;
    let is_strimzi = document.optional_text("apiVersion")?.is_some_and(|version| version.starts_with(GROUP));
    match kind {
        "KafkaTopic" | "KafkaUser" if !is_strimzi => {
            return Err(document.place.mistake(format!("a {kind} needs an apiVersion that begins with {GROUP}")));
        }
        "KafkaTopic" => topic(reader, document)?,
        "KafkaUser" => user(reader, document)?,
        "List" | "KafkaTopicList" | "KafkaUserList" => {
            reader.each(document.get("items"), |reader, item| read(reader, item).map(drop));
        }
        _ if is_strimzi && !KINDS.contains(&kind) => {
            return Err(document.place.mistake(unknown("kind", kind, KINDS.into_iter())));
        }
        _ => {
            reader.declared.note_unused(format!("the whole {kind:.100}"), &document.place);
            return Ok(false);
        }
    }
    Ok(true)
}

/// Notes the fields of a map that are not among `used`. A typo outside `metadata` is a mistake: it could turn a denial into a
/// permission.
fn uses(reader: &mut Reader, map: Option<&Node>, path: &str, used: &[&str]) -> Result<(), Mistake> {
    for entry in map.map_or(Ok(&[][..]), Node::entries)?.iter().filter(|entry| !used.contains(&entry.key.as_str())) {
        let is_meant = |known: &&str| {
            entry.key.len() <= known.len() + 1
                && strsim::damerau_levenshtein(&known.to_lowercase(), &entry.key.to_lowercase()) <= 1
        };
        if !path.contains(".metadata") && used.iter().any(is_meant) {
            return Err(entry.place.mistake(unknown("key", &entry.key, used.iter().copied().filter(is_meant))));
        }
        reader.declared.note_unused(format!("{path}.{:.100}", entry.key), &entry.place);
    }
    Ok(())
}

fn choice<T: Copy>(node: &Node, noun: &str, known: &[(&str, T)]) -> Result<T, Mistake> {
    let text = node.text()?;
    let found = known.iter().find(|(name, _)| name.eq_ignore_ascii_case(text)).map(|(_, value)| *value);
    found.ok_or_else(|| node.place.mistake(unknown(noun, text, known.iter().map(|(name, _)| *name))))
}

fn topic(reader: &mut Reader, document: &Node) -> Result<(), Mistake> {
    let no_spec = Node { place: document.place.clone(), value: Value::Map(Vec::new()).into() };
    let (metadata, spec) = (document.require("metadata")?, document.find("spec").unwrap_or(&no_spec));
    let annotations = metadata.get("annotations");
    uses(reader, Some(document), "KafkaTopic", &["apiVersion", "kind", "metadata", "spec"])?;
    uses(reader, Some(metadata), "KafkaTopic.metadata", &["name", "annotations"])?;
    uses(reader, annotations, "KafkaTopic.metadata.annotations", &[MANAGED])?;
    uses(reader, Some(spec), "KafkaTopic.spec", &["topicName", "partitions", "replicas", "config"])?;
    let name = spec.optional_text("topicName")?.map_or_else(|| metadata.name("name"), Ok)?;
    let is_unmanaged = annotations
        .and_then(|all| all.get(MANAGED))
        .is_some_and(|value| value.text().is_ok_and(|text| text.eq_ignore_ascii_case("false")));
    // Older topic operators made a KafkaTopic for each internal topic too.
    if is_unmanaged || is_internal(name) {
        let reason = if is_unmanaged { format!("with {MANAGED}: false") } else { "of an internal topic".into() };
        reader.declared.note_unused(format!("the whole KafkaTopic {reason}"), &document.place);
        reader.declared.unmanaged_topics.insert(name.into());
        return Ok(());
    }
    let topic = Topic {
        place: document.place.clone(),
        partitions: spec.number("partitions", 1, i32::MAX)?,
        replication_factor: spec.number("replicas", 1, i16::MAX.into())?,
    };
    reader.declared.add_topic(name, topic)?;
    reader.configs(&Owner::Topic(name.into()), spec.get("config"))
}

fn user(reader: &mut Reader, document: &Node) -> Result<(), Mistake> {
    let (metadata, spec, place) = (document.require("metadata")?, document.require("spec")?, &document.place);
    uses(reader, Some(document), "KafkaUser", &["apiVersion", "kind", "metadata", "spec"])?;
    uses(reader, Some(metadata), "KafkaUser.metadata", &["name"])?;
    uses(reader, Some(spec), "KafkaUser.spec", &["authentication", "authorization", "quotas"])?;
    let mut name = metadata.name("name")?.to_string();
    if let Some(login) = spec.get("authentication") {
        let kind = login.require("type")?;
        let has_password = choice(kind, "type", &[("scram-sha-512", true), ("tls", false), ("tls-external", false)])?;
        uses(
            reader,
            Some(login),
            "KafkaUser.spec.authentication",
            &["type", "password"][..1 + usize::from(has_password)],
        )?;
        if has_password {
            let password = match login.get("password") {
                Some(source) => Some(password(reader, source)?),
                None => reader.generated_password(&name, place)?,
            };
            reader.declared.add_user(&name, User { place: place.clone(), password })?;
        } else {
            name = format!("CN={name}");
            if kind.text()? == "tls" {
                let part = "the request for a certificate in a KafkaUser, which `highwater security client` can make,";
                reader.declared.note_unused(part.into(), &kind.place);
            }
        }
    }
    if let Some(authorization) = spec.get("authorization") {
        uses(reader, Some(authorization), "KafkaUser.spec.authorization", &["type", "acls"])?;
        choice(authorization.require("type")?, "type", &[("simple", ())])?;
        reader.each(authorization.get("acls"), |reader, rule| acl_rule(reader, rule, &name));
    }
    let Some(quotas) = spec.get("quotas") else { return Ok(()) };
    uses(reader, Some(quotas), "KafkaUser.spec.quotas", &RATES.map(|(field, _)| field))?;
    let rates = Vec::from_iter(RATES.into_iter().filter_map(|(field, name)| Some((name, quotas.get(field)?))));
    let entity = entity::parse(&[(entity::USER, Some(&name))]).map_err(|error| place.mistake(error))?;
    reader.quota(&entity, &rates, &quotas.place)
}

fn password(reader: &mut Reader, source: &Node) -> Result<String, Mistake> {
    const PATH: &str = "KafkaUser.spec.authentication.password";
    let value_from = source.require("valueFrom")?;
    let secret = value_from.require("secretKeyRef")?;
    uses(reader, Some(source), PATH, &["valueFrom"])?;
    uses(reader, Some(value_from), &format!("{PATH}.valueFrom"), &["secretKeyRef"])?;
    uses(reader, Some(secret), &format!("{PATH}.valueFrom.secretKeyRef"), &["name", "key"])?;
    let (name, key) = (secret.name("name")?, secret.name("key")?);
    let advice = || secret.place.mistake(format!("give --secrets DIR, and put the password into DIR/{name}/{key}"));
    reader.password_in(&reader.secret_path(name, key).ok_or_else(advice)?, &secret.place)
}

fn acl_rule(reader: &mut Reader, rule: &Node, user: &str) -> Result<(), Mistake> {
    const PATH: &str = "KafkaUser.spec.authorization.acls[]";
    let resource = rule.require("resource")?;
    let resource_type = choice(resource.require("type")?, "resource type", &RESOURCES)?;
    let is_cluster = resource_type == ResourceType::Cluster;
    // Any other field may have been meant to deny, as Kafka's `permissionType` does.
    rule.allow(&["resource", "operation", "operations", "host", "type"])?;
    let used: &[&str] = if is_cluster { &["type"] } else { &["type", "name", "patternType"] };
    uses(reader, Some(resource), &format!("{PATH}.resource"), used)?;
    let pattern_types = [("literal", PatternType::Literal), ("prefix", PatternType::Prefixed)];
    let pattern_type =
        resource.get("patternType").filter(|_| !is_cluster).map(|it| choice(it, "patternType", &pattern_types));
    let pattern = ResourcePattern {
        resource_type,
        pattern_type: pattern_type.transpose()?.unwrap_or(PatternType::Literal),
        name: if is_cluster { CLUSTER_NAME } else { resource.name("name")? }.into(),
    };
    let permissions = [("allow", Permission::Allow), ("deny", Permission::Deny)];
    let permission = rule.find("type").map_or(Ok(Permission::Allow), |it| choice(it, "type", &permissions))?;
    let host = rule.find("host").map_or(Ok("*"), Node::text)?;
    let operations = match (rule.get("operation"), rule.get("operations")) {
        (Some(one), None) => std::slice::from_ref(one),
        (None, Some(list)) => list.items()?,
        _ => return Err(rule.place.mistake("an ACL needs either `operations` or `operation`")),
    };
    for node in operations {
        let operation = choice(node, "operation", &OPERATIONS)?;
        let entry = AclEntry { principal: Principal::user(user), host: host.into(), operation, permission };
        let acl = Acl { pattern: pattern.clone(), entry };
        validate(&acl).map_err(|error| rule.place.mistake(error))?;
        match sentence::check_effect(&acl) {
            Ok(()) => drop(reader.declared.acls.entry(acl).or_insert_with(|| node.place.clone())),
            // Kafka stores a permission without an effect. Such a denial would only seem to protect something.
            Err(reason) if permission == Permission::Deny => return Err(node.place.mistake(reason)),
            Err(reason) => reader.declared.note_unused(format!("an ACL without an effect ({reason})"), &node.place),
        }
    }
    Ok(())
}
