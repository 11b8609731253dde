//! Limits of connections and of single requests.

use crate::security::fixture::*;
use crate::security::quota_requests::set_quota;
use crate::support::wait_for;
use highwater::records::builder::BatchBuilder;
use highwater::records::compression::Compression;
use highwater::wire::error_code::ErrorCode;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::*;
use std::time::{Duration, Instant};

/// Returns the connection if the broker serves it.
fn served(mut connection: Connection) -> Option<Connection> {
    connection.try_call(2, &ApiVersionsRequest::default()).map(|_| connection)
}

/// Sets a config of all brokers, and returns the error code.
fn configure(admin: &mut Connection, name: &str, value: &str) -> i16 {
    let config = AlterableConfig::default().with_name(text(name)).with_value(Some(text(value)));
    let brokers = AlterConfigsResource::default().with_resource_type(4).with_configs(vec![config]);
    admin.call(1, &IncrementalAlterConfigsRequest::default().with_resources(vec![brokers])).responses[0].error_code
}

#[test]
fn the_connections_of_an_address_count_on_all_listeners_and_before_login() {
    let mut nodes = Nodes::new("limit-address", 1);
    nodes.listener("plain", "PLAINTEXT").listener("sasl", "SASL_PLAINTEXT").users(&["admin"]);
    nodes.set("max.connections.per.ip", "2").set("highwater.login.timeout.ms", "300000").start();
    let open = |listener| served(nodes.connect(1, listener));
    let (mut admin, stranger) = (open("plain").unwrap(), open("sasl").unwrap());
    assert!(open("plain").is_none() && open("sasl").is_none());
    wait_for("the log names the limit", DEADLINE, || nodes.log(1).find("see max.connections.per.ip"));
    drop(stranger);
    let _second = wait_for("a closed connection no longer counts", DEADLINE, || open("plain"));

    assert_ne!(configure(&mut admin, "max.connections.per.ip.overrides", "127.0.0.1"), 0);
    assert_eq!(configure(&mut admin, "max.connections.per.ip.overrides", "127.0.0.1:3"), 0);
    let _third = wait_for("the override counts", DEADLINE, || open("plain"));
    assert!(open("plain").is_none());

    assert_ne!(configure(&mut admin, "max.connections.per.ip.overrides", "127.0.0.256:4"), 0);
    assert_eq!(configure(&mut admin, "max.connections.per.ip.overrides", "localhost:4"), 0);
    let _fourth = wait_for("the override of a host name counts", DEADLINE, || open("plain"));
    assert!(open("plain").is_none());
}

#[test]
fn the_brokers_rate_delays_connections_and_the_rate_of_an_address_refuses_them() {
    let mut nodes = Nodes::new("limit-rate", 1);
    nodes.set("quota.window.num", "1").set("max.connection.creation.rate", "20").start();
    let open = |count| {
        let connections: Vec<_> = (0..count).map(|_| nodes.connect(1, "plain")).collect();
        connections.into_iter().filter_map(served).count()
    };
    let begun = Instant::now();
    assert_eq!(open(32), 32);
    assert!(begun.elapsed() >= Duration::from_millis(500));

    set_quota(&mut nodes.connect(1, "plain"), "ip=127.0.0.1", "connection_creation_rate", Some(1.0));
    let begun = Instant::now();
    let admitted = open(30) as u64;
    assert!((2..=begun.elapsed().as_secs() + 2).contains(&admitted), "{admitted}");
    wait_for("the log names the quota", DEADLINE, || nodes.log(1).find("see its quota connection_creation_rate"));
}

#[test]
fn a_client_that_has_logged_in_still_has_limits() {
    let mut nodes = Nodes::new("limit-requests", 1);
    nodes
        .listener("sasl", "SASL_PLAINTEXT")
        .users(&["alice"])
        .set("highwater.request.receive.timeout.ms", "3000")
        .start();
    let login = || nodes.login(1, "sasl", "alice");
    let (mut partial, mut large, begun) = (login(), login(), Instant::now());
    partial.send_bytes(&[0, 0, 0, 100, 0]);
    large.send_bytes(&(101u32 << 20).to_be_bytes());
    assert!(large.is_closed());
    wait_for("the log names the size", DEADLINE, || nodes.log(1).find("larger than the 104857600 bytes"));

    let groups = DeleteGroupsRequest::default().with_groups_names(vec![text(""); 200_001]);
    assert!(login().try_call(2, &groups).is_none(), "too many elements");
    let tags = (0..200_001).map(|tag| (tag, bytes::Bytes::new())).collect();
    assert!(
        login().try_call(12, &MetadataRequest::default().with_unknown_tagged_fields(tags)).is_none(),
        "too many tags"
    );
    let costly = ListTransactionsRequest::default().with_transactional_id_pattern(Some(text("((a{999}){999}){999}")));
    assert_eq!(login().call(2, &costly).error_code, ErrorCode::InvalidRegularExpression.code());

    // Each batch is within its own limit. With 2,000 partitions in the request, its share is half a megabyte.
    let (mut alice, mut builder) = (login(), BatchBuilder::new().compression(Compression::Zstd));
    alice.create_topic("t", 20);
    builder.append(highwater::platform::clock::wall_ms(), None, Some(&vec![0; 1 << 20]), &[]);
    let mut bombs = produce_request("t", builder.build().unwrap());
    let partitions = &mut bombs.topic_data[0].partition_data;
    *partitions = (0..2_000).map(|index| partitions[0].clone().with_index(index)).collect();
    wait_for("16 large batches pass, and the next is refused", DEADLINE, || {
        let rows = alice.call(9, &bombs).responses.remove(0).partition_responses;
        (rows[15].error_code == 0 && rows[16].error_code == ErrorCode::MessageTooLarge.code()).then_some(())
    });

    assert!(partial.is_closed() && begun.elapsed() >= Duration::from_secs(3));
    wait_for("the log names the deadline", DEADLINE, || nodes.log(1).find("not complete 3s after"));
}
