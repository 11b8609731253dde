//! Mutual TLS on the cluster port and the replica listener.

use super::helpers::*;
use crate::security::fixture::*;
use crate::support::load::{Load, assert_exactly_once, read_all};
use crate::support::wait_for;
use highwater::client::connection;
use highwater::platform::tls::{connector::Connector, grpc};
use highwater::proto::raft::{RaftMessage, raft_client::RaftClient};
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use std::path::Path;
use std::time::Duration;
use tonic::transport::Endpoint;

/// Returns whether node 1 answers a Raft call, and whether it answers a follower's fetch.
async fn answers(nodes: &Nodes, connector: &Connector) -> [bool; 2] {
    let endpoint = Endpoint::from_shared(format!("http://{}", nodes.cluster_address(1))).expect("an address");
    let ping = RaftClient::new(grpc::channel(endpoint, connector, DEADLINE)).ping(RaftMessage::default()).await;
    let fetch = async {
        let mut follower =
            connection::Connection::open_with(connector, &nodes.replica_address(1), "test", DEADLINE).await?;
        follower.call(12, &fetch_request("orders").with_replica_id(2.into()), DEADLINE).await
    };
    [ping.is_ok(), fetch.await.is_ok()]
}

#[test]
fn only_nodes_may_call_raft_or_fetch_as_followers() {
    let mut nodes = Nodes::new("tls-forged", 1);
    nodes.tls().set("tls.between_nodes", "require").set("max.connections", "3").start();
    // Silent strangers must not keep the real node out.
    let _silent = [(); 5].map(|()| Connection::open(&nodes.replica_address(1)));
    let issue = |name: &str, host: &str, usages| {
        nodes.ca.issue(name, |params| {
            params.subject_alt_names = vec![rcgen::SanType::DnsName(host.try_into().unwrap())];
            params.extended_key_usages = usages;
        })
    };
    let node_name = "node-2.highwater.internal";
    for (case, shown, expected) in [
        ("no certificate", None, false),
        ("a client", Some(nodes.ca.client("alice")), false),
        ("a client with a node's name", Some(issue("bob", node_name, vec![ClientAuth])), false),
        ("another server", Some(issue(node_name, "localhost", vec![ServerAuth, ClientAuth])), false),
        ("a node of another CA", Some(Authority::new(&nodes.dir, "other").node("node-2")), false),
        ("a node", Some(nodes.ca.node("node-2")), true),
    ] {
        let pair = shown.as_ref().map(|pem| (Path::new(&pem.certificate), Path::new(&pem.key)));
        let connector = Connector::from_files(Some(Path::new(&nodes.ca.path)), pair).unwrap();
        assert_eq!(block_on(answers(&nodes, &connector)), [expected; 2], "{case}");
    }
    assert_eq!(block_on(answers(&nodes, &Connector::default())), [false; 2], "plaintext");
    wait_logged(&nodes, 1, "\"CN=alice\" is not a node");
}

#[test]
fn a_certificate_without_the_mark_of_a_ca_signs_only_if_it_has_signed_the_nodes_own() {
    let mut nodes = Nodes::new("tls-unmarked", 1);
    nodes.ca = Authority::with_mark(&nodes.dir, "unmarked", rcgen::IsCa::NoCa);
    let client = Authority::with_mark(&nodes.dir, "listed-client", rcgen::IsCa::ExplicitNoCa);
    let listed = [&nodes.ca.path, &client.path].map(|path| std::fs::read_to_string(path).unwrap()).concat();
    let listed = nodes.write("listed.pem", &listed);
    nodes.tls().set("tls.ca", &listed).set("tls.between_nodes", "require");
    nodes.listener("ssl", "SSL").set("ssl.client.auth", "required").start();
    for (signer, expected) in [(&nodes.ca, true), (&client, false)] {
        let shown = signer.node("node-2");
        let pair = (Path::new(&shown.certificate), Path::new(&shown.key));
        let connector = Connector::from_files(Some(Path::new(&nodes.ca.path)), Some(pair)).unwrap();
        assert_eq!(block_on(answers(&nodes, &connector)), [expected; 2], "{}", signer.path);
        let settings = nodes.ca.client_config(Some(&signer.client("alice")));
        assert_eq!(is_served(&mut Connection::open_tls(&nodes.address(1, "ssl"), settings)), expected);
    }
}

#[test]
fn a_node_does_not_take_another_server_of_its_ca_for_a_node() {
    let mut nodes = Nodes::new("tls-other-server", 2);
    nodes.tls().set("tls.between_nodes", "require").set_on(1, "tls.node_names", "node-1.highwater.internal");
    nodes.ids().for_each(|node| nodes.spawn(node));
    wait_for("node 1 refuses the server that it dialled", DEADLINE, || {
        let is_refusal = |line: &str| line.contains(&nodes.cluster_address(2)) && line.contains("is not a node");
        nodes.log(1).lines().any(is_refusal).then_some(())
    });
}

#[test]
fn transactions_and_failover_work_over_tls() {
    let mut nodes = Nodes::new("tls-failover", 3);
    // The session outlasts the test, so only a probe can find the killed broker.
    nodes.tls().set("tls.between_nodes", "require").set("broker.session.timeout.ms", "600000").start();
    let bootstrap = nodes.bootstrap("plain");
    nodes.connect(1, "plain").create_topic("orders", 3);
    nodes.connect(1, "plain").create_topic("payments", 3);
    commit_a_transaction(&bootstrap);
    wait_for("all leaders have the markers", DEADLINE, || {
        (read_all(&bootstrap, "payments", 3).len() == 3).then_some(())
    });

    let mut load = Load::start_slow(&bootstrap, "orders", 3, Duration::from_millis(20));
    load.wait_acked(100, DEADLINE);
    let leads = |log: String| log.rfind("this node is the controller") > log.rfind("no longer the controller");
    let controller = wait_for("a controller", DEADLINE, || nodes.ids().find(|node| leads(nodes.log(*node))));
    nodes.kill(controller);
    load.wait_acked(300, DEADLINE);
    load.finish();
    assert_exactly_once(&load.acks, &read_all(&bootstrap, "orders", 3));
}

fn commit_a_transaction(bootstrap: &str) {
    let mut config = rdkafka::ClientConfig::new();
    config.set("bootstrap.servers", bootstrap).set("transactional.id", "payer");
    let producer: BaseProducer = config.create().expect("a producer");
    producer.init_transactions(DEADLINE).expect("a producer id");
    producer.begin_transaction().expect("begun");
    for partition in 0..3 {
        producer.send(BaseRecord::<(), _>::to("payments").payload("1").partition(partition)).expect("queued");
    }
    producer.commit_transaction(DEADLINE).expect("committed");
}
