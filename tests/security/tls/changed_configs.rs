//! Security configs change while a broker runs.

use super::helpers::*;
use crate::security::fixture::*;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};
use rustls::{CipherSuite, ProtocolVersion};
use std::net::TcpStream;
use std::sync::Arc;

const BROKER: i8 = 4;

/// Sets a config, or deletes it. The error is the broker's message.
fn alter(nodes: &Nodes, broker: &str, name: &str, value: Option<&str>) -> Result<(), String> {
    let config = AlterableConfig::default().with_name(text(name)).with_value(value.map(text));
    let configs = vec![config.with_config_operation(i8::from(value.is_none()))];
    let resource = AlterConfigsResource::default().with_resource_type(BROKER).with_resource_name(text(broker));
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource.with_configs(configs)]);
    let response = nodes.connect(1, "plain").call(1, &request).responses.remove(0);
    if response.error_code == 0 { Ok(()) } else { Err(response.error_message.unwrap_or_default().to_string()) }
}

fn describe(nodes: &Nodes, name: &str) -> Option<String> {
    let resource = DescribeConfigsResource::default().with_resource_type(BROKER).with_resource_name(text("1"));
    let resources = vec![resource.with_configuration_keys(Some(vec![text(name)]))];
    let response = nodes.connect(1, "plain").call(4, &DescribeConfigsRequest::default().with_resources(resources));
    response.results[0].configs[0].value.as_ref().map(ToString::to_string)
}

fn negotiated(nodes: &Nodes) -> Option<(ProtocolVersion, CipherSuite)> {
    let (config, name) = (Arc::new(nodes.ca.client_config(None)), "127.0.0.1".try_into().ok()?);
    let mut tls = rustls::ClientConnection::new(config, name).ok()?;
    let mut socket = TcpStream::connect(nodes.address(1, "ssl")).ok()?;
    socket.set_read_timeout(Some(DEADLINE)).ok()?;
    tls.complete_io(&mut socket).ok()?;
    tls.protocol_version().zip(tls.negotiated_cipher_suite().map(|suite| suite.suite()))
}

#[test]
fn configs_that_kafka_changes_at_run_time_change_here_too() {
    let mut nodes = Nodes::new("changed-configs", 1);
    nodes.tls().users(&["alice"]).listener("plain", "PLAINTEXT").listener("sasl", "SASL_PLAINTEXT");
    nodes.listener("ssl", "SSL").listener("own", "SSL").set("listeners.own.client_auth", "none").start();
    let set = |name, value| alter(&nodes, "1", name, Some(value));
    for (name, value) in [
        ("sasl.kerberos.min.time.before.relogin", "58000"),
        ("sasl.login.refresh.window.factor", "0.7"),
        ("ssl.keystore.type", "PEM"),
    ] {
        assert_eq!((set(name, value), describe(&nodes, name).as_deref()), (Ok(()), Some(value)), "{name}");
    }
    assert_eq!(describe(&nodes, "default.replication.factor").as_deref(), Some("1"));

    nodes.login(1, "sasl", "alice");
    set("sasl.enabled.mechanisms", "SCRAM-SHA-512").unwrap();
    let refusal = nodes.connect(1, "sasl").login_plain("alice", &password("alice")).unwrap_err();
    assert_eq!(refusal, "error 33 in the handshake");

    let suite = CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384;
    set("ssl.enabled.protocols", "TLSv1.2").unwrap();
    set("ssl.cipher.suites", suite.as_str().unwrap()).unwrap();
    assert_eq!(negotiated(&nodes), Some((ProtocolVersion::TLSv1_2, suite)));

    let anonymous = || ["ssl", "own"].map(|listener| is_served(&mut nodes.connect(1, listener)));
    set("ssl.client.auth", "required").unwrap();
    assert_eq!(anonymous(), [false, true]);
    let alice = nodes.ca.client_config(Some(&nodes.ca.client("alice")));
    assert!(is_served(&mut Connection::open_tls(&nodes.address(1, "ssl"), alice)));
    alter(&nodes, "1", "ssl.client.auth", None).unwrap();
    assert_eq!(anonymous(), [true, true]);

    for (broker, name, value, advice) in [
        ("", "ssl.client.auth", "required", "one broker at a time"),
        ("1", "sasl.enabled.mechanisms", "GSSAPI", "must list some of"),
        ("1", "ssl.enabled.protocols", "TLSv1.3", "list a suite"),
        ("1", "ssl.keystore.location", "a.jks", "tls.certificate"),
        ("1", "listener.name.ssl.ssl.keystore.location", "a.jks", "[listeners.NAME]"),
    ] {
        let message = alter(&nodes, broker, name, Some(value)).unwrap_err();
        assert!(message.contains(advice), "{name}: {message}");
    }
}
