//! `config check --peers`: finds TLS settings with which a restarted node could not return to its cluster.

use futures::future::join_all;
use highwater_client::peers;
use highwater_config::findings::Findings;
use highwater_config::node::NodeConfig;
use highwater_platform::network;
use highwater_security::tls::node::NodeTls;
use highwater_wire::grpc_error;
use std::time::Duration;

const DIAL_TIMEOUT: Duration = Duration::from_secs(2);

enum Contact {
    Accepted,
    Refused(String),
    /// The node is down or silent, which says nothing about the settings.
    Unreachable,
}

/// Calls the listed controllers as this node would. One that accepts the call is enough, because the others may run with
/// the wrong settings that this change repairs.
pub(super) async fn check(config: &NodeConfig, tls: &NodeTls, findings: &mut Findings) {
    let listed = config.controllers.iter().map(|(_, address)| address).chain(&config.bootstrap_controllers);
    let contacts = join_all(listed.map(|address| contact(tls, address))).await;
    if contacts.iter().any(|contact| matches!(contact, Contact::Accepted)) {
        return;
    }
    match contacts.into_iter().find(|contact| matches!(contact, Contact::Refused(_))) {
        Some(Contact::Refused(reason)) => findings.error(format!(
            "this node could not call the running nodes ({reason}). Take tls.between_nodes through accept, use and \
             require, one restart of all nodes each. Let all nodes trust a new CA before any uses its certificates"
        )),
        _ => findings.warn("no listed controller responds, so the settings between nodes are unchecked"),
    }
}

async fn contact(tls: &NodeTls, address: &str) -> Contact {
    if network::dial(address, DIAL_TIMEOUT).await.is_err() {
        return Contact::Unreachable;
    }
    match peers::describe(&tls.node_connector(), address, String::new()).await {
        Ok(_) => Contact::Accepted,
        Err(status) if status.code() == tonic::Code::DeadlineExceeded => Contact::Unreachable,
        Err(status) => Contact::Refused(format!("{address}: {}", grpc_error::reason(&status))),
    }
}
