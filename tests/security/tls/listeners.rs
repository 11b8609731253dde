//! TLS on Kafka listeners.

use super::helpers::*;
use crate::security::fixture::*;
use crate::support::{have, shell, wait_for};
use highwater::metadata::access::acl::{Operation, ResourceType};
use highwater::platform::tls::connector::Connector;
use kafka_protocol::ResponseError::TopicAuthorizationFailed;
use kafka_protocol::messages::FetchRequest;
use rcgen::ExtendedKeyUsagePurpose::ClientAuth;

#[test]
fn a_certificate_gives_the_principal_and_bad_ones_are_refused() {
    let mut nodes = Nodes::new("tls-principals", 1);
    nodes.tls().acls().listener("required", "SSL").listener("requested", "SSL");
    nodes.set("ssl.client.auth", "required").set("listeners.requested.client_auth", "requested");
    nodes.set("ssl.principal.mapping.rules", "RULE:^CN=([A-Za-z]+)$/$1/L").start();
    wait_logged(&nodes, 1, "the ports for other nodes are open");
    let open = |listener, shown: Option<&Pem>| {
        Connection::open_tls(&nodes.address(1, listener), nodes.ca.client_config(shown))
    };
    let mut admin = open("required", Some(&nodes.ca.client("Admin")));
    admin.create_topic("orders", 1);
    admin.allow("alice", ResourceType::Topic, "orders", &[Operation::Read]);
    let read =
        |shown| open("requested", shown).call(12, &fetch_request("orders")).responses[0].partitions[0].error_code;
    let (alice, bob, denied) = (nodes.ca.client("alice"), nodes.ca.client("bob"), TopicAuthorizationFailed.code());
    assert_eq!([Some(&alice), Some(&bob), None].map(read), [0, denied, denied]);

    assert!(!is_served(&mut open("required", None)));
    wait_logged(&nodes, 1, "requires a client certificate");
    for (shown, reason) in [
        (Authority::new(&nodes.dir, "other").client("admin"), "no trusted CA"),
        (nodes.ca.issue("old", |params| params.not_after = rcgen::date_time_ymd(2001, 1, 1)), "expired"),
        (nodes.ca.client("user-7"), "gives no name for the subject"),
    ] {
        for listener in ["required", "requested"] {
            assert!(!is_served(&mut open(listener, Some(&shown))), "{listener}: {reason}");
        }
        wait_logged(&nodes, 1, reason);
    }
}

#[test]
fn an_admin_port_with_its_own_ca_admits_only_nodes_from_the_shared_one() {
    let mut nodes = Nodes::new("tls-admin-ca", 1);
    let operators = Authority::new(&nodes.dir, "operators");
    nodes.tls().set("admin_listener.protocol", "SSL").set("admin_listener.ca", &operators.path);
    nodes.set("highwater.admin.certificate.roles", "admin:CN=alice").start();
    let shown =
        [operators.client("alice"), nodes.ca.node("node-2"), nodes.ca.client("alice"), operators.node("node-2")];
    for pem in &shown[..2] {
        wait_for(&format!("{pem:?} is admitted"), DEADLINE, || may_list_topics(&nodes, pem).then_some(()));
    }
    for pem in &shown[2..] {
        assert!(!may_list_topics(&nodes, pem), "{pem:?} is admitted");
    }
}

#[test]
fn a_dialled_server_needs_the_right_ca_host_name_and_usage() {
    let mut nodes = Nodes::new("tls-servers", 1);
    let address = vec![rcgen::SanType::IpAddress([127, 0, 0, 1].into())];
    let client = nodes.ca.issue("client", |params| {
        (params.subject_alt_names, params.extended_key_usages) = (address, vec![ClientAuth]);
    });
    let cases = [
        ("good", nodes.ca.node("good"), None),
        ("foreign", Authority::new(&nodes.dir, "other").node("foreign"), Some("no trusted CA")),
        ("nameless", nodes.ca.issue("nameless", |_| {}), Some("not valid for name")),
        ("client", client, Some("lacks serverAuth")),
    ];
    for (name, Pem { certificate, key }, _) in &cases {
        nodes.listener(name, "SSL").set(&format!("listeners.{name}.certificate"), certificate);
        nodes.set(&format!("listeners.{name}.key"), key);
    }
    nodes.start();
    let connector = Connector::from_files(Some(nodes.ca.path.as_ref()), None).unwrap();
    for (name, _, reason) in cases {
        let error = block_on(connector.dial(&nodes.address(1, name), DEADLINE)).err().map(|error| error.to_string());
        assert_eq!(error.is_some(), reason.is_some(), "{name}: {error:?}");
        assert!(error.iter().zip(reason).all(|(error, reason)| error.contains(reason)), "{name}: {error:?}");
    }
}

#[test]
fn records_of_all_sizes_pass_also_when_the_socket_is_full() {
    let mut nodes = Nodes::new("tls-sizes", 1);
    let mut connection = nodes.tls().listener("ssl", "SSL").start().connect(1, "ssl");
    connection.create_topic("orders", 1);
    let value: Vec<u8> = (0..=250).cycle().take(800_000).collect();
    for size in [1, 4_000, 16_384, 140_000, value.len()] {
        let answer = connection.call(9, &produce_request("orders", batch(&value[..size])));
        assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
    }
    (0..30).for_each(|_| connection.send(12, &fetch_request("orders")));
    for _ in 0..30 {
        let answer = connection.receive::<FetchRequest>(12).expect("an answer");
        let records = answer.responses[0].partitions[0].records.as_ref().expect("records");
        // The last byte is the record's number of headers.
        assert!(records[..records.len() - 1].ends_with(&value), "the fetch brought other bytes");
    }
}

#[test]
fn plaintext_and_unfinished_handshakes_are_closed_and_explained() {
    let mut nodes = Nodes::new("tls-handshakes", 1);
    nodes.tls().listener("ssl", "SSL").set("highwater.tls.handshake.timeout.ms", "2000").start();
    let [mut silent, mut slow, mut plain] = [(); 3].map(|()| Connection::open(&nodes.address(1, "ssl")));
    slow.send_bytes(&[0x16, 3, 1]);
    assert!(!is_served(&mut plain) && silent.is_closed() && slow.is_closed());
    wait_logged(&nodes, 1, "set the client's security.protocol to SSL");
    wait_logged(&nodes, 1, "was not complete after 2s");
    assert_eq!(metric(&nodes, 1, "handshake_failures_total"), 2, "a silent connection does not count");
    wait_for("a TLS client is served", DEADLINE, || is_served(&mut nodes.connect(1, "ssl")).then_some(()));
}

#[test]
fn openssl_gets_only_the_allowed_versions_and_suites() {
    if !have("openssl", &["version"]) {
        return;
    }
    let mut nodes = Nodes::new("tls-versions", 1);
    let address = nodes.tls().listener("ssl", "SSL").start().address(1, "ssl");
    let expect = |options: &str, suite: &str| {
        let output = shell("openssl s_client -connect $1 $2 </dev/null", &[&address, options]).stdout();
        assert!(output.contains(&format!("Cipher is {suite}")), "{options}: {output}");
    };
    expect("-tls1_3", "TLS_AES_128_GCM_SHA256");
    expect("-tls1_2", "ECDHE-ECDSA-AES128-GCM-SHA256");
    expect("-tls1_1 -cipher ALL:@SECLEVEL=0", "(NONE)");
    nodes.set("ssl.cipher.suites", "TLS_AES_256_GCM_SHA384,TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256");
    nodes.set("ssl.enabled.protocols", "TLSv1.3").restart(1);
    expect("-tls1_3", "TLS_AES_256_GCM_SHA384");
    expect("-tls1_3 -ciphersuites TLS_AES_128_GCM_SHA256", "(NONE)");
    expect("-tls1_2", "(NONE)");
}

#[test]
fn a_node_with_unusable_settings_does_not_start_and_says_why() {
    let mut nodes = Nodes::new("tls-refusals", 1);
    let other = Authority::new(&nodes.dir, "other");
    for (key, value, advice) in [
        ("tls.key", other.client("alice").key.as_str(), "is not the key of a certificate"),
        ("tls.certificate", "missing.pem", "missing.pem cannot be read"),
        ("tls.ca", other.path.as_str(), "no trusted CA"),
        ("tls.node_names", "node-1", "tls.node_names matches none"),
        ("replica_listener.advertised", "127.0.0.2:1", "the advertised host 127.0.0.2"),
        ("ssl.cipher.suites", "TLS_RSA_WITH_RC4_128_SHA", "choose from TLS_AES_128_GCM_SHA256"),
        ("ssl.principal.mapping.rules", "RULE:x", "RULE:pattern/replacement/"),
    ] {
        let output = nodes.tls().set(key, value).refusal(1);
        assert!(output.contains(advice), "{key}: {output}");
        nodes.unset(key);
    }
}
