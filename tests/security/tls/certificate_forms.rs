//! Certificates, revocation lists and mapping rules that were made for Apache Kafka.

use super::helpers::*;
use crate::security::admin_commands::Shell;
use crate::security::fixture::*;
use crate::support::{have, wait_for};
use highwater::metadata::access::acl::{Operation, ResourceType};

/// Starts a node that trusts the CAs of `certificate_forms.sh`. Returns `None` without OpenSSL.
fn start(name: &str, change: impl FnOnce(&mut Nodes)) -> Option<Nodes> {
    have("openssl", &["version"]).then(|| {
        let mut nodes = Nodes::new(name, 1);
        Shell::new(&nodes.dir).ok(include_str!("certificate_forms.sh"));
        let trusted = path(&nodes, "trusted.pem");
        nodes.tls().listener("ssl", "SSL").set("ssl.client.auth", "required").set("listeners.ssl.ca", &trusted);
        change(&mut nodes);
        nodes.start();
        nodes
    })
}

fn path(nodes: &Nodes, file: &str) -> String {
    nodes.dir.join(file).display().to_string()
}

fn open(nodes: &Nodes, certificate: &str, key: &str) -> Connection {
    let shown =
        Pem { certificate: path(nodes, &format!("{certificate}.pem")), key: path(nodes, &format!("{key}.key")) };
    Connection::open_tls(&nodes.address(1, "ssl"), nodes.ca.client_config(Some(&shown)))
}

#[test]
fn certificates_that_java_accepts_pass_and_each_refusal_has_its_true_reason() {
    for version in ["TLSv1.2", "TLSv1.3"] {
        let Some(nodes) = start("tls-forms", |nodes| _ = nodes.set("ssl.enabled.protocols", version)) else { return };
        try_each_form(&nodes);
    }
}

fn try_each_form(nodes: &Nodes) {
    let good = ["version-1", "policies", "below-issuer", "any-usage", "listed", "listed-leaf"];
    let refused: Vec<_> = good.into_iter().filter(|name| !is_served(&mut open(nodes, name, name))).collect();
    assert!(refused.is_empty(), "{refused:?} were refused");
    for name in ["version-1", "policies", "listed"] {
        assert!(!is_served(&mut open(nodes, name, "any-usage")), "{name} passed without its key");
    }
    for (name, reason) in [
        ("other-version-1", "no trusted CA"),
        ("other-policies", "no trusted CA"),
        ("not-listed", "issue it with CA:FALSE, or add it to the CA file"),
        ("below-version-1", "an intermediate certificate is not marked as a CA"),
        ("below-leaf", "not marked as a CA"),
        ("server-usage", "lacks clientAuth"),
        ("constrained", "2.5.29.36"),
        ("sha-1", "such as SHA-1"),
    ] {
        assert!(!is_served(&mut open(nodes, name, name)), "{name} passed");
        wait_logged(nodes, 1, reason);
    }
}

#[test]
fn a_revocation_list_shuts_out_new_and_open_connections_without_a_restart() {
    let with_list = |nodes: &mut Nodes| _ = nodes.set("tls.crl", &path(nodes, "crl.pem"));
    let Some(nodes) = start("tls-revocation", with_list) else { return };
    let connect = || ["version-1", "below-issuer", "policies"].map(|name| open(&nodes, name, name));
    let served = || connect().each_mut().map(is_served);
    let mut early = connect();
    assert_eq!(early.each_mut().map(is_served), [true; 3]);

    std::fs::rename(path(&nodes, "later-crl.pem"), path(&nodes, "crl.pem")).unwrap();
    // The listener and the ports for other nodes each count once.
    wait_for("all ports have reloaded", DEADLINE, || (metric(&nodes, 1, "reloads_total") == 2).then_some(()));
    assert_eq!(served(), [false, false, true]);
    assert_eq!(early.each_mut().map(is_served), [false, false, true]);
    wait_logged(&nodes, 1, "is revoked");

    nodes.write("crl.pem", "");
    wait_logged(&nodes, 1, "holds no revocation list");
    assert_eq!(served(), [false, false, true]);
}

#[test]
fn mapping_rules_may_use_javas_syntax() {
    let mut nodes = Nodes::new("tls-java-rules", 1);
    nodes.tls().acls().listener("ssl", "SSL").set("ssl.client.auth", "required");
    nodes.set("ssl.principal.mapping.rules", r"RULE:^\QCN=\E(\p{Alnum}+)@[\w-.]+$/$1/,DEFAULT").start();
    let open =
        |name| Connection::open_tls(&nodes.address(1, "ssl"), nodes.ca.client_config(Some(&nodes.ca.client(name))));
    let mut admin = open("admin@a-b.example");
    admin.create_topic("orders", 1);
    admin.allow("ann1", ResourceType::Topic, "orders", &[Operation::Read]);
    let read = |name| open(name).call(12, &fetch_request("orders")).responses[0].partitions[0].error_code;
    assert_eq!(["ann1@x.y", "ann1@x=y"].map(read), [0, 29]);
}
