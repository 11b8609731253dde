//! Translates the settings of a whole node, step by step.

use super::endpoints::{self, Endpoint, Endpoints, Voter};
use super::per_listener::{CLIENT_AUTH, ListenerSettings, MECHANISMS};
use super::settings::{Settings, Translation};
use super::{between_nodes, broker_configs, logins, ports, stores};
use crate::acl::{ALLOW_EVERYONE, AUTHORIZER, SUPER_USERS};
use crate::definition::{Change, items};
use crate::findings::Findings;
use crate::tls::{FlatKeys, SecurityProtocol};
use crate::{broker, keys};

/// Returns the node's keys. Those in `own` win. `default_dir` holds the data if no setting names a directory.
pub(crate) fn translate(
    settings: Settings,
    own: FlatKeys,
    default_dir: Option<&str>,
    findings: &mut Findings,
) -> FlatKeys {
    let t = &mut Translation { settings, own, keys: FlatKeys::new(), findings };
    take_own_keys(t);
    refuse_zookeeper(t);
    let voters = endpoints::take_voters(t);
    let (id, roles) = write_identity(t, &voters);
    write_directories(t, default_dir);
    let has_role = |role| items(&roles).any(|given| given == role);
    let endpoints = Endpoints::take(t, voters, &id, has_role("broker"), has_role("controller"));
    let names = endpoints.clients.iter().map(|one| one.name.as_str()).chain([endpoints.controller_name.as_str()]);
    let listeners = ListenerSettings::take(t, &names.collect::<Vec<_>>());
    write_listeners(t, &endpoints, &listeners);
    warn_of_idle_safeguards(t, &endpoints, &listeners);
    let is_secured = is_secured(t, &endpoints, &listeners);
    between_nodes::write(t, &endpoints, &listeners, is_secured);
    ports::write(t, &endpoints, is_secured);
    if endpoints.controller.is_none() {
        warn_of_cluster_wide(t);
    }
    broker_configs::write(t);
    let mut keys = std::mem::take(&mut t.keys);
    keys.append(&mut t.own);
    keys
}

/// Tells whether an open port without TLS would give more than the node's listeners do.
fn is_secured(t: &Translation<'_>, endpoints: &Endpoints, listeners: &ListenerSettings) -> bool {
    let is_guarded = |one: &Endpoint| one.protocol.has_sasl() || stores::asks_for_certificates(t, one, listeners);
    let clients = &endpoints.clients;
    let is_own_guard = |(key, value): (&String, &String)| {
        let is_guard = key.ends_with(".protocol") && value.to_uppercase().contains("SASL")
            || key.ends_with(".client_auth") && !value.eq_ignore_ascii_case("none");
        key.starts_with("listeners.") && is_guard
    };
    has_authorizer(t)
        || t.own.iter().any(is_own_guard)
        || endpoints.controller_protocol != SecurityProtocol::Plaintext
        || clients.iter().any(is_guarded)
        || !clients.is_empty() && clients.iter().all(|one| one.protocol.has_tls())
}

fn has_authorizer(t: &Translation<'_>) -> bool {
    t.settings.get(AUTHORIZER.name()).is_some() || t.own.contains_key(&format!("kafka.{AUTHORIZER}"))
}

/// Takes settings such as `highwater.admin_listener.bind`, which name one of the node's own keys.
fn take_own_keys(t: &mut Translation<'_>) {
    let is_own =
        |name: &String| broker::find(name).is_none() && name.strip_prefix("highwater.").is_some_and(keys::is_own);
    for (name, setting) in t.settings.by_name.extract_if(.., |name, _| is_own(name)) {
        t.own.entry(name["highwater.".len()..].to_string()).or_insert(setting.value);
    }
    if let Some(list) = t.settings.take_value("create.topics") {
        let separator = t.settings.take_value("create.topics.separator").unwrap_or(",".into());
        t.put("topics", list.replace(&separator, ","));
    }
}

fn refuse_zookeeper(t: &mut Translation<'_>) {
    if t.settings.get("process.roles").is_none()
        && let Some(setting) = t.settings.take("zookeeper.connect")
    {
        t.findings.error(format!(
            "{}: these settings are for Kafka with ZooKeeper, which Highwater does not use. Remove zookeeper.connect. \
             For several nodes, also set node.id and controller.quorum.voters, as docs/start/coming-from-kafka.md shows",
            setting.origin
        ));
    }
}

/// Returns the node's id and roles.
fn write_identity(t: &mut Translation<'_>, voters: &[Voter]) -> (String, String) {
    let given_roles = t.settings.take_value("process.roles").map(|roles| roles.to_lowercase());
    let roles = t.own.get("roles").cloned().or(given_roles).unwrap_or("broker,controller".into());
    let (node, broker) = (t.settings.take_value("node.id"), t.settings.take("broker.id").filter(|id| id.value != "-1"));
    if let (Some(node), Some(broker)) = (&node, &broker)
        && *node != broker.value
    {
        t.findings.warn(format!("{}: broker.id is not used, because node.id is {node}", broker.origin));
    }
    let only_voter = match voters {
        _ if !roles.contains("controller") => None,
        [] => Some("1".to_string()),
        [voter] => voter.id.clone(),
        _ => None,
    };
    let id = t.own.get("node_id").cloned().or(node).or(broker.map(|id| id.value)).or(only_voter).unwrap_or_else(|| {
        t.findings.error("node.id is missing: give each node a number of its own");
        "0".into()
    });
    t.put("node_id", &id);
    t.put("roles", &roles);
    if let Some(rack) = t.settings.take_value("broker.rack") {
        t.put("rack", rack);
    }
    let item = |voter: &Voter| voter.id.as_ref().map_or(String::new(), |id| format!("{id}@")) + &voter.address.text();
    let list = voters.iter().map(item).collect::<Vec<_>>().join(",");
    match voters.first() {
        Some(Voter { id: Some(_), .. }) => t.put("controllers", list),
        Some(_) => t.put("bootstrap_controllers", list),
        None if roles.contains("controller") || t.own.contains_key("controllers") => {}
        None => t.findings.error("a broker needs controller.quorum.voters or controller.quorum.bootstrap.servers"),
    }
    (id, roles)
}

fn write_directories(t: &mut Translation<'_>, default_dir: Option<&str>) {
    const KAFKAS_DEFAULT: &str = "/tmp/kafka-logs";
    let single = t.settings.take_value("log.dir");
    let logs = t.settings.take_value("log.dirs").or(single).unwrap_or_default();
    let metadata = t.settings.take_value("metadata.log.dir");
    let data_dir = metadata.as_deref().or(items(&logs).next());
    if let (Some(used), Some(unused)) = (data_dir, default_dir.filter(|dir| Some(*dir) != data_dir)) {
        t.findings.note(format!("the data is in {used}, and not in {unused}, because Kafka's settings name it"));
    }
    if data_dir.or(default_dir).is_none() && !t.own.contains_key("data_dir") {
        t.findings.warn(format!("the data is in {KAFKAS_DEFAULT}, which the system may empty; set log.dirs"));
    }
    t.put("data_dir", data_dir.or(default_dir).unwrap_or(KAFKAS_DEFAULT));
    if items(&logs).any(|directory| Some(directory) != data_dir) {
        t.put("log_dirs", items(&logs).collect::<Vec<_>>().join(","));
    }
}

fn write_listeners(t: &mut Translation<'_>, endpoints: &Endpoints, listeners: &ListenerSettings) {
    if let Some(setting) = t.settings.take(MECHANISMS) {
        let usable = logins::usable_mechanisms(t, &setting);
        t.settings.set(MECHANISMS, &usable, &setting.origin);
    }
    for endpoint in &endpoints.clients {
        let table = format!("listeners.{}", endpoint.name);
        if !endpoint.protocol.has_tls() || stores::write_listener(t, endpoint, listeners) {
            t.put(format!("{table}.protocol"), endpoint.protocol.name());
        }
        t.put(format!("{table}.bind"), endpoint.bind.bind_text(&endpoint.advertised));
        t.put(format!("{table}.advertised"), endpoint.advertised.text());
        if endpoint.protocol.has_sasl() {
            logins::write_listener(t, endpoint, listeners);
        }
    }
    let protocols: Vec<_> =
        endpoints.clients.iter().map(|one| one.protocol).chain([endpoints.controller_protocol]).collect();
    if let Some(origin) = listeners.origin_of_any("ssl.").filter(|_| !protocols.iter().any(|one| one.has_tls())) {
        t.findings.warn(format!("{origin} protects nothing, because no listener of this node speaks SSL or SASL_SSL"));
    }
    let jaas = listeners.origin_of_any("sasl.").or(t.settings.jaas_file.as_ref().map(|file| file.origin.as_str()));
    if let Some(origin) = jaas.filter(|_| !protocols.iter().any(|one| one.has_sasl())) {
        t.findings.warn(format!("{origin} protects nothing, because no listener of this node speaks SASL"));
    }
}

/// Warns of settings that seem to keep clients out, but that need another setting to do so.
fn warn_of_idle_safeguards(t: &mut Translation<'_>, endpoints: &Endpoints, listeners: &ListenerSettings) {
    let protocols: Vec<_> =
        endpoints.clients.iter().map(|one| one.protocol).chain([endpoints.controller_protocol]).collect();
    let (has_ssl, has_sasl) = (protocols.contains(&SecurityProtocol::Ssl), protocols.iter().any(|one| one.has_sasl()));
    let has_acls = has_authorizer(t);
    for (name, works, reason) in [
        (CLIENT_AUTH, has_ssl, "no listener speaks SSL; SASL_SSL follows only listener.name.NAME.ssl.client.auth"),
        (MECHANISMS, has_sasl, "no listener of this node speaks SASL"),
        (SUPER_USERS.name(), has_acls, "authorizer.class.name is not set"),
        (ALLOW_EVERYONE.name(), has_acls, "authorizer.class.name is not set"),
    ] {
        if let Some(setting) = t.settings.by_name.get(name).filter(|setting| !works && setting.value != "none") {
            t.findings.warn(format!("{}: {name} protects nothing, because {reason}", setting.origin));
        }
    }
    for endpoint in &endpoints.clients {
        for (name, works) in [(CLIENT_AUTH, endpoint.protocol.has_tls()), (MECHANISMS, endpoint.protocol.has_sasl())] {
            if let Some(setting) = listeners.own(&endpoint.name, name).filter(|one| !works && one.value != "none") {
                let protocol = endpoint.protocol.name();
                t.findings.warn(format!("{} protects nothing, because its listener speaks {protocol}", setting.origin));
            }
        }
    }
}

/// Kafka's users set these on brokers, but only the values of a controller reach the cluster's metadata.
fn warn_of_cluster_wide(t: &mut Translation<'_>) {
    for name in broker::definitions().iter().filter(|one| one.change == Change::ClusterWide).map(|one| one.name) {
        if let Some(setting) = t.settings.by_name.get(name) {
            t.findings.warn(format!(
                "{}: {name} is not used on a node that is only a broker; set it on the controllers, or with \
                 `highwater broker config set`",
                setting.origin
            ));
        }
    }
}
