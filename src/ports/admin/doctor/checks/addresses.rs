//! Checks the advertised addresses, as far as that is possible without standing where the clients are.

use crate::doctor::facts::{Facts, NodeState};
use highwater_platform::address::{host_and_port, is_loopback};
use highwater_proto::admin::Severity::{Critical, Note, Warning};
use highwater_proto::admin::{AdvertisedListener, Finding};
use highwater_text::words::named;
use std::collections::{BTreeMap, BTreeSet};

/// Returns the listeners of the brokers that respond, and are neither fenced nor stopping. Returns none without a
/// quorum, because brokers may then have closed their listeners on purpose.
pub(crate) fn of_running_brokers(facts: &Facts) -> Vec<AdvertisedListener> {
    let mut listeners = of_unfenced_brokers(facts);
    let runs = |broker| facts.stale_ms.is_none() && facts.responds(broker) && facts.image.is_active(broker);
    listeners.retain(|listener| runs(highwater_ids::BrokerId(listener.broker)));
    listeners
}

/// Returns the listeners that clients are told of.
fn of_unfenced_brokers(facts: &Facts) -> Vec<AdvertisedListener> {
    let mut listeners = Vec::new();
    for (id, broker) in facts.image.brokers.iter().filter(|(_, broker)| !broker.fenced) {
        let own = match facts.nodes.get(id) {
            Some(NodeState::Examined(examined)) => examined.facts.listeners.as_slice(),
            _ => &[],
        };
        listeners.extend(
            broker.registration.kafka_endpoints.iter().map(|endpoint| AdvertisedListener {
                broker: id.0,
                name: endpoint.listener.clone(),
                address: host_and_port(&endpoint.host, endpoint.port),
                protocol: own
                    .iter()
                    .find(|own| own.name == endpoint.listener)
                    .map(|own| own.protocol.clone())
                    .unwrap_or_default(),
            }),
        );
    }
    listeners
}

pub(crate) fn advertised(facts: &Facts) -> Vec<Finding> {
    let listeners = of_unfenced_brokers(facts);
    let machines: BTreeSet<&str> = facts.of_nodes().map(|node| &*node.machine_id).filter(|id| !id.is_empty()).collect();
    let brokers: BTreeSet<i32> = listeners.iter().map(|listener| listener.broker).collect();
    let mut by_name: BTreeMap<&str, Vec<&AdvertisedListener>> = BTreeMap::new();
    listeners.iter().for_each(|listener| by_name.entry(listener.name.as_str()).or_default().push(listener));
    // A listener on loopback beside a proper one usually serves health checks, or a developer's machine.
    let is_all_loopback = listeners.iter().all(|listener| is_loopback(&listener.address));
    let mut found = Vec::new();
    for (name, listeners) in by_name {
        let advertise = format!(
            "Set listeners.{name}.advertised on each broker to its own address, as clients reach it. Restart the brokers one by one."
        );
        let on_loopback: Vec<i32> =
            listeners.iter().filter(|one| is_loopback(&one.address)).map(|one| one.broker).collect();
        let is_for_own_machine = on_loopback.len() == listeners.len() && !is_all_loopback;
        let finding = if let Some((address, sharing)) = shared_address(&listeners).filter(|_| !is_for_own_machine) {
            let problem =
                format!("The listener '{name}' has the same address on {}: {address}.", named("broker", &sharing));
            Some(
                Finding::new(Critical, problem)
                    .because("Clients reach only one of them, so they cannot use the partitions of the others."),
            )
        } else if !on_loopback.is_empty() && machines.len() > 1 {
            let brokers = named("broker", &on_loopback);
            let problem =
                format!("The listener '{name}' has a loopback address on {brokers}, in a cluster of several machines.");
            let severity = if is_for_own_machine { Note } else { Critical };
            Some(
                Finding::new(severity, problem)
                    .because("Clients of this listener are sent to their own machine instead of the broker."),
            )
        } else if is_all_loopback && !facts.is_local() {
            let problem = format!("The listener '{name}' has only loopback addresses.");
            Some(
                Finding::new(Note, problem)
                    .because("Clients in other containers or on other machines cannot use the cluster."),
            )
        } else {
            None
        };
        found.extend(finding.map(|finding| finding.mend(advertise).run("highwater cluster status -o json")));
        let lacking: Vec<&i32> = brokers.iter().filter(|id| listeners.iter().all(|one| one.broker != **id)).collect();
        if !lacking.is_empty() {
            found.push(
                Finding::new(Warning, format!("The listener '{name}' is missing on {}.", named("broker", &lacking)))
                    .because("Clients of this listener cannot use the partitions that are led there.")
                    .mend(format!("Give every broker a listener named '{name}', and restart it."))
                    .run("highwater cluster status -o json"),
            );
        }
    }
    found
}

/// Returns an address that several brokers advertise, and those brokers.
fn shared_address(listeners: &[&AdvertisedListener]) -> Option<(String, Vec<i32>)> {
    let mut brokers: BTreeMap<String, Vec<i32>> = BTreeMap::new();
    listeners.iter().for_each(|one| brokers.entry(one.address.to_lowercase()).or_default().push(one.broker));
    brokers.into_iter().find(|(_, brokers)| brokers.len() > 1)
}
