//! Translates the settings that people write for Kafka's images and machines.

use crate::findings::Severity;
use crate::sources::{Loaded, load};
use crate::toml_file;
use std::collections::BTreeMap;
use std::path::Path;

const THREE_NODES: &str = "node.id=1\nprocess.roles=broker,controller\nlog.dirs=/d\ncontroller.listener.names=C
    controller.quorum.voters=1@a:9093,2@b:9093,3@c:9093\nlisteners=IN://a:9092,C://a:9093\n";

fn pairs(text: &str) -> BTreeMap<String, String> {
    let pairs = text.split_whitespace().map(|pair| pair.split_once('=').unwrap());
    pairs.map(|(key, value)| (key.to_string(), value.to_string())).collect()
}

fn of_variables(variables: &str) -> Loaded {
    load(None, &pairs(variables), &[])
}

fn of_file(text: &str) -> Loaded {
    load(Some((Path::new("server.properties"), text)), &BTreeMap::new(), &[])
}

fn said(loaded: &Loaded, severity: Severity) -> String {
    loaded.findings.of(severity).collect::<Vec<_>>().join("\n")
}

/// Checks some keys, and that the converted file gives the same node. An empty value stands for a missing key.
#[track_caller]
fn assert_keys(loaded: &Loaded, expected: &str) {
    assert_eq!(said(loaded, Severity::Error), "");
    for (key, value) in pairs(expected) {
        assert_eq!(loaded.keys.get(&key).map_or("", String::as_str), value, "{key}");
    }
    let converted = load(Some((Path::new("a.toml"), &toml_file::write(&loaded.keys))), &BTreeMap::new(), &[]);
    assert_eq!((said(&converted, Severity::Error).as_str(), &converted.config), ("", &loaded.config));
}

#[test]
fn an_unnamed_controller_port_avoids_the_ports_of_clients() {
    let loaded = of_variables("KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9093");
    assert_keys(&loaded, "listeners.plaintext.bind=0.0.0.0:9093 cluster_listener.bind=127.0.0.1:9096");
}

#[test]
fn a_node_of_confluents_image_with_its_jvm_and_kubernetes_variables() {
    let loaded = of_variables(
        "KAFKA_NODE_ID=2 KAFKA_PROCESS_ROLES=broker,controller CLUSTER_ID=not-base64 KAFKA_JMX_PORT=9101
         KAFKA_HEAP_OPTS=-Xmx1g KAFKA_PORT=tcp://10.0.0.1:9092 KAFKA_SERVICE_HOST=10.0.0.1 KAFKA_LOG4J_ROOT_LOGLEVEL=WARN
         KAFKA_CONTROLLER_QUORUM_VOTERS=1@k1:29093,2@k2:29093,3@k3:29093 KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER
         KAFKA_LISTENERS=PLAINTEXT://k2:29092,CONTROLLER://k2:29093,PLAINTEXT_HOST://0.0.0.0:9094
         KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://k2:29092,PLAINTEXT_HOST://localhost:9094
         KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
         KAFKA_LOG_DIRS=/volume HIGHWATER_DATA_DIR=/default KAFKA_LOG_RETENTION_MS=-1 KAFKA_CREATE_TOPICS=a.b:3:1:compact,c
         KAFKA_CONFLUENT_LICENSE_TOPIC_REPLICATION_FACTOR=1 KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1",
    );
    assert_keys(
        &loaded,
        "node_id=2 data_dir=/volume log_dirs= listeners.plaintext_host.advertised=localhost:9094
         cluster_listener.bind=k2:29093 replica_listener.advertised=k2:9095 admin_listener.bind=0.0.0.0:30203
         kafka.log.retention.ms=-1 topics.a.b.partitions=3 topics.a.b.configs.cleanup.policy=compact topics.c.partitions=-1",
    );
    let warnings = said(&loaded, Severity::Warning);
    assert!(warnings.contains("Confluent") && warnings.lines().count() == 1, "{warnings}");
}

#[test]
fn nodes_do_not_reach_each_other_through_published_ports() {
    for advertised in ["localhost:9092", "host.docker.internal:9092", "k1:19092", "192.168.1.5:9092"] {
        let variables = format!(
            "KAFKA_CFG_NODE_ID=0 KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=0@k0:9093,1@k1:9093 HIGHWATER_DATA_DIR=/d
             KAFKA_CFG_ADVERTISED_LISTENERS=PLAINTEXT://{advertised} ALLOW_PLAINTEXT_LISTENER=yes"
        );
        let expected = "listeners.plaintext.bind=0.0.0.0:9092 replica_listener.advertised=k0:9095 data_dir=/d";
        assert_keys(&of_variables(&variables), expected);
    }
}

#[test]
fn testcontainers_takes_the_admin_port_for_its_controller() {
    let loaded = of_variables(
        "KAFKA_LISTENERS=PLAINTEXT://0.0.0.0:9092,BROKER://0.0.0.0:9093,CONTROLLER://0.0.0.0:9094 KAFKA_NODE_ID=1
         KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:32771,BROKER://0a1b:9093 KAFKA_INTER_BROKER_LISTENER_NAME=BROKER
         KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
         KAFKA_CONTROLLER_QUORUM_VOTERS=1@localhost:9094 KAFKA_LOG_FLUSH_INTERVAL_MESSAGES=9223372036854775807",
    );
    let expected = "cluster_listener.advertised=localhost:9094 admin_listener.bind=0.0.0.0:10203
                    replica_listener.bind=127.0.0.1:9095";
    assert_keys(&loaded, expected);
}

#[test]
fn nodes_with_one_role_on_one_machine_get_different_ports() {
    let common = "controller.quorum.bootstrap.servers=localhost:9093\ncontroller.listener.names=CONTROLLER\n";
    let controller = of_file(&format!("{common}process.roles=controller\nnode.id=1\nlisteners=CONTROLLER://:9093"));
    assert_keys(&controller, "bootstrap_controllers=localhost:9093 admin_listener.advertised=localhost:10204");
    let broker = of_file(&format!(
        "{common}process.roles=broker\nnode.id=2\nlisteners=PLAINTEXT://localhost:9092\nlog.dirs=/a,/b"
    ));
    assert_keys(
        &broker,
        "cluster_listener.bind=127.0.0.1:12425 admin_listener.bind=127.0.0.1:10203 data_dir=/a log_dirs=/a,/b",
    );
}

#[test]
fn a_single_secured_node_closes_the_ports_that_kafka_lacks() {
    let loaded = of_variables(
        "KAFKA_CFG_NODE_ID=0 KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=0@kafka:9093 KAFKA_CFG_LISTENERS=MY_SASL://:9092,CONTROLLER://:9093
         KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=MY_SASL:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT
         KAFKA_CLIENT_USERS=ann,bob@x.ca KAFKA_CLIENT_PASSWORDS=one,$two KAFKA_CONTROLLER_PASSWORD=three
         KAFKA_CFG_LISTENER_NAME_MY__SASL_SASL_ENABLED_MECHANISMS=PLAIN,GSSAPI,SCRAM-SHA-512",
    );
    assert_keys(
        &loaded,
        "listeners.my_sasl.plain_users.bob@x.ca=$two initial_users.ann=one listeners.my_sasl.sasl_mechanisms=PLAIN,SCRAM-SHA-512
         cluster_listener.bind=127.0.0.1:9093 admin_listener.bind=127.0.0.1:9094 replica_listener.bind=127.0.0.1:9095",
    );
}

#[test]
fn the_protection_between_nodes_is_kept_or_its_loss_confirmed() {
    let with = |map: &str, rest: &str| of_file(&format!("{THREE_NODES}listener.security.protocol.map={map}\n{rest}"));
    let stores =
        "ssl.keystore.location=all.jks\nssl.truststore.location=ca.jks\nlistener.name.in.ssl.keystore.location=in.p12";
    assert_keys(
        &with("IN:SSL,C:PLAINTEXT", stores),
        "tls.between_nodes=require tls.node_names=a,b,c tls.certificate=in.p12 listeners.in.ca=ca.jks",
    );
    let by_login = "IN:SASL_PLAINTEXT,C:SASL_PLAINTEXT";
    assert!(said(&with(by_login, ""), Severity::Error).contains("highwater.tls.between_nodes=off"));
    assert_keys(&with(by_login, "highwater.tls.between_nodes=off"), "admin_listener.bind=127.0.0.1:9094");
    assert!(said(&with("IN:SASL_PLAINTEXT,C:PLAINTEXT", ""), Severity::Warning).contains("replica port"));
    assert!(said(&with("IN:PLAINTEXT", stores), Severity::Warning).contains("protects nothing"));
}

#[test]
fn all_problems_are_reported_at_once_without_secrets() {
    let loaded = of_file(&format!(
        "{THREE_NODES}listener.security.protocol.map=IN:SASL_SSL,C:PLAINTEXT\nnum.partitions=many\nlog.retension.ms=-1
         authorizer.class.name=x.Y\nsuper.users=root\nlistener.name.in.plain.sasl.jaas.config=A required p=\"hush
         listener.name.in.plain.sasl.server.callback.handler.class=x.Ldap\nhighwater.topics.a/b.partitions=1\nhush=\"hush\""
    ));
    let errors = said(&loaded, Severity::Error);
    for part in ["properties:8", "log.retention.ms", "x.Y", "super.users", "JAAS", "x.Ldap", "keystore.location", "a/b"]
    {
        assert!(errors.contains(part), "{part} is missing in:\n{errors}");
    }
    assert!(!(errors + &said(&loaded, Severity::Warning)).contains("hush"));
    assert!(
        said(&of_variables("KAFKA_BROKER_ID=1 KAFKA_ZOOKEEPER_CONNECT=z:2181"), Severity::Error).contains("ZooKeeper")
    );
}

#[test]
fn beside_a_node_id_only_security_and_retention_apply() {
    let own =
        "HIGHWATER_NODE_ID=1 HIGHWATER_DATA_DIR=/d KAFKA_NODE_ID=2 KAFKA_LOG_DIRS=/other KAFKA_NUM_PARTITIONS=many";
    assert_eq!(of_variables(own).config, of_variables("HIGHWATER_NODE_ID=1 HIGHWATER_DATA_DIR=/d").config);
    let loaded = of_variables(&format!("{own} KAFKA_LOG_RETENTION_MS=-1 KAFKA_AUTHORIZER_CLASS_NAME=standard"));
    assert_keys(&loaded, "kafka.log.retention.ms=-1 kafka.authorizer.class.name=standard");
    let loaded = of_variables(&format!("{own} KAFKA_LOG_RETENTION_MS=1 HIGHWATER_KAFKA_LOG_RETENTION_HOURS=9"));
    assert_keys(&loaded, "kafka.log.retention.ms=");
    assert!(said(&loaded, Severity::Warning).contains("KAFKA_LOG_RETENTION_MS is not used"));
    assert!(of_variables(&format!("{own} KAFKA_LISTENERS=SASL_SSL://:9092")).findings.has_errors());
}

#[test]
fn a_safeguard_is_applied_or_reported() {
    assert_eq!(of_file("node.id=1\nlog.cleanup.policy=").keys["kafka.log.cleanup.policy"], "");
    for variable in [
        "KAFKA_SSL_CLIENT_AUTH=required",
        "KAFKA_LISTENER_NAME_PLAINTEXT_SSL_CLIENT_AUTH=required",
        "KAFKA_SASL_ENABLED_MECHANISMS=PLAIN",
        "KAFKA_ALLOW_EVERYONE_IF_NO_ACL_FOUND=false",
    ] {
        let warnings = said(&of_variables(&format!("KAFKA_NODE_ID=1 {variable}")), Severity::Warning);
        assert!(warnings.contains("protects nothing"), "{variable}");
    }
    let loaded = of_variables("KAFKA_NODE_ID=1 HIGHWATER_LISTENERS_PLAINTEXT_PROTOCOL=SASL_PLAINTEXT");
    assert_keys(&loaded, "admin_listener.bind=127.0.0.1:9094");
}

#[test]
fn only_bitnamis_variables_bring_its_default_user() {
    let loaded = of_variables("KAFKA_KRAFT_MODE=true KAFKA_LISTENERS=SASL_PLAINTEXT://:9092");
    assert_keys(&loaded, "initial_users.user=");
}
