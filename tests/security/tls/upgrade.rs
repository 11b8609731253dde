//! Follows `docs/operate/secure.md`, while producers write.

use super::helpers::*;
use crate::security::fixture::*;
use crate::support::load::{Load, assert_exactly_once, read_all};
use crate::support::{HIGHWATER, shell, wait_for};
use highwater::client::connection;
use highwater::client::login::log_in;
use highwater::platform::tls::connector::Connector;
use highwater::security::sasl::client::Login;
use kafka_protocol::ResponseError::TopicAuthorizationFailed;
use std::net::TcpStream;
use std::path::Path;
use std::sync::mpsc::{self, Receiver};
use std::thread::JoinHandle;
use std::time::Duration;

#[test]
fn a_plaintext_cluster_becomes_secure_without_a_stop() {
    let mut nodes = Nodes::new("tls-upgrade", 3);
    let plain = nodes.start().bootstrap("plain");
    nodes.connect(1, "plain").create_topic("orders", 3);
    nodes.connect(1, "plain").create_topic("payments", 1);
    let mut load = Load::start_slow(&plain, "orders", 3, Duration::from_millis(50));
    let roll = |nodes: &mut Nodes| {
        for node in nodes.ids() {
            nodes.restart(node);
            wait_whole(nodes.connect(node, "plain"));
            load.wait_acked(40, DEADLINE);
        }
    };

    nodes.tls().set("tls.between_nodes", "accept").listener("secure", "SASL_SSL");
    nodes.set("sasl.enabled.mechanisms", "PLAIN").acls().set("super.users", "User:admin;User:ANONYMOUS");
    roll(&mut nodes);
    roll(nodes.set("tls.between_nodes", "use"));

    for user in ["admin", "alice"] {
        let script = r#"echo "$2" | "$1" user create "$3" --password-stdin --admin "$4""#;
        shell(script, &[HIGHWATER, &password(user), user, &nodes.admin(1)]).assert_ok("user create");
    }
    nodes.cli(1, &["acl", "add", "alice", "may", "write", "topic", "payments"]).assert_ok("acl add");
    let (acks, producer) = produce_as_alice(&nodes);
    let mut acked = vec![acks.recv_timeout(DEADLINE).expect("alice writes")];
    load.finish();
    assert_exactly_once(&load.acks, &read_all(&plain, "orders", 3));

    nodes.set("tls.between_nodes", "require").remove_listener("plain").set("super.users", "User:admin");
    nodes.set("admin_listener.protocol", "SSL").set("highwater.admin.certificate.roles", "admin:admin");
    nodes.set("ssl.principal.mapping.rules", "RULE:^CN=([^,]+)$/$1/,DEFAULT");
    for node in nodes.ids() {
        nodes.restart(node);
        wait_whole(nodes.login(node, "secure", "admin"));
        acked.extend(acks.try_iter());
        acked.push(acks.recv_timeout(DEADLINE).expect("alice goes on writing"));
    }
    drop(acks);
    producer.join().expect("each record was taken in time");
    let fetch = |node, user| {
        nodes.login(node, "secure", user).call(12, &fetch_request("payments")).responses[0].partitions.remove(0)
    };
    wait_for("the leader has all acknowledged records", DEADLINE, || {
        let records = nodes.ids().map(|node| fetch(node, "admin")).find(|answer| answer.error_code == 0)?.records?;
        let records = String::from_utf8_lossy(&records);
        acked.iter().all(|value| records.contains(value)).then_some(())
    });
    for node in nodes.ids() {
        assert_eq!(fetch(node, "alice").error_code, TopicAuthorizationFailed.code());
        assert!(TcpStream::connect(nodes.address(node, "plain")).is_err());
        assert!(!is_served(&mut Connection::open(&nodes.replica_address(node))));
    }
    assert!(!nodes.cli(1, &["topic", "list"]).ok(), "the admin port is closed to plaintext");
    wait_for("admin is admitted", DEADLINE, || may_list_topics(&nodes, &nodes.ca.client("admin")).then_some(()));
    assert!(!may_list_topics(&nodes, &nodes.ca.client("alice")), "alice has no role");
}

/// Writes over the secure listener until the receiver is dropped. The receiver gets the acknowledged values.
fn produce_as_alice(nodes: &Nodes) -> (Receiver<String>, JoinHandle<()>) {
    let connector = Connector::from_files(Some(Path::new(&nodes.ca.path)), None).expect("a CA");
    let (bootstrap, (sender, receiver)) = (nodes.bootstrap("secure"), mpsc::channel());
    let login = Login::Plain { user: "alice".into(), password: password("alice") };
    let producer = std::thread::spawn(move || {
        let produce = async |address: &str, value: &str| {
            let mut connection = connection::Connection::open_with(&connector, address, "test", DEADLINE).await.ok()?;
            log_in(&mut connection, &login, DEADLINE).await.ok()?;
            let request = produce_request("payments", batch(value.as_bytes()));
            let answer = connection.call(9, &request, DEADLINE).await.ok()?;
            (answer.responses[0].partition_responses[0].error_code == 0).then_some(())
        };
        for number in 0.. {
            let value = format!("<payment {number}>");
            let offer = || bootstrap.split(',').find_map(|address| block_on(produce(address, &value)));
            wait_for("the leader takes a record", DEADLINE, offer);
            if sender.send(value).is_err() {
                return;
            }
        }
    });
    (receiver, producer)
}
