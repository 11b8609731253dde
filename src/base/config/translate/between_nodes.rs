//! Decides whether nodes use mutual TLS with each other, and refuses to drop a protection that Kafka would give.

use super::endpoints::Endpoints;
use super::per_listener::ListenerSettings;
use super::settings::Translation;
use super::stores;
use crate::tls::SecurityProtocol;
use std::collections::BTreeSet;

pub(crate) fn write(t: &mut Translation<'_>, endpoints: &Endpoints, listeners: &ListenerSettings, is_secured: bool) {
    let inter_broker = endpoints.inter_broker.as_ref();
    let (of_controllers, of_brokers) =
        (endpoints.controller_protocol, inter_broker.map(|one| one.protocol).unwrap_or_default());
    let certified = match inter_broker {
        _ if of_controllers.has_tls() => Some(endpoints.controller_name.as_str()),
        Some(endpoint) if of_brokers.has_tls() => Some(endpoint.name.as_str()),
        _ => endpoints.clients.iter().find(|one| one.protocol.has_tls()).map(|one| one.name.as_str()),
    };
    let (stage_key, names_key) = (t.spelling("tls.between_nodes"), t.spelling("tls.node_names"));
    let chosen = t.own.get("tls.between_nodes").map(|stage| !stage.trim().eq_ignore_ascii_case("off"));
    // A node that is only a broker cannot know whether the controllers have certificates, unless they speak TLS.
    let is_implied = of_controllers.has_tls() || of_brokers.has_tls() && endpoints.controller.is_some();
    let uses_tls = chosen.unwrap_or(is_implied && !endpoints.is_alone());
    let needs_files = uses_tls || t.own.contains_key("admin_listener.protocol");
    if let Some(name) = certified.filter(|_| needs_files && !t.own.contains_key("tls.certificate")) {
        stores::write(t, "tls", name, listeners);
    }
    if uses_tls {
        if chosen.is_none() {
            t.put("tls.between_nodes", "require");
        }
        if !t.own.contains_key("tls.node_names") {
            name_voters(t, endpoints, &names_key, &stage_key);
        }
        return;
    }
    if chosen.is_some() || endpoints.is_alone() {
        return;
    }
    let advice = format!(
        "Highwater's nodes do not log in to each other, and need certificates on all nodes instead. Set \
         {stage_key}=require with {names_key}, or accept open ports between nodes with {stage_key}=off"
    );
    if of_controllers != SecurityProtocol::Plaintext {
        t.findings.error(format!("the controller listener speaks {}, but {advice}", of_controllers.name()));
    } else if of_brokers.has_tls() {
        t.findings.error(format!("brokers speak {} and controllers PLAINTEXT, but {advice}", of_brokers.name()));
    } else if is_secured {
        // Kafka's controller port is open with these settings, too.
        t.findings
            .warn(format!("clients are secured, but the replica port is as open as the controller listener. {advice}"));
    }
}

/// Admits the certificates of the listed controllers as those of nodes.
fn name_voters(t: &mut Translation<'_>, endpoints: &Endpoints, names_key: &str, stage_key: &str) {
    let own = endpoints.controller.iter().map(|controller| &controller.advertised);
    let hosts: BTreeSet<&str> =
        endpoints.voters.iter().map(|voter| &voter.address).chain(own).map(|one| &*one.host).collect();
    let hosts = hosts.into_iter().collect::<Vec<_>>().join(",");
    if endpoints.controller.is_some() {
        t.findings.note(format!(
            "nodes use mutual TLS, and admit certificates for {hosts}; name further nodes in {names_key}, or turn \
             this off with {stage_key}=off"
        ));
    } else {
        t.findings.error(format!(
            "nodes use mutual TLS, and the controllers must know this broker's certificate as a node's; set \
             {names_key} on all nodes to the host names of all nodes, such as *.kafka.example.com"
        ));
    }
    t.put("tls.node_names", hosts);
}
