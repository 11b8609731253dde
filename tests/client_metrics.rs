//! Clients push their own metrics (KIP-714), and any node shows them.

use crate::security::fixture::Connection;
use crate::support::process::Process;
use crate::support::{Cluster, programs, wait_for};
use bytes::Bytes;
use highwater::records::compress;
use highwater::records::compression::Compression;
use kafka_protocol::ResponseError::{self, *};
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::*;
use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;
use uuid::Uuid;

const DEADLINE: Duration = Duration::from_secs(90);

/// Runs `highwater client …`. The arguments are separated by spaces.
fn client(cluster: &Cluster, node: u16, arguments: &str) -> Value {
    let arguments: Vec<&str> = ["client"].into_iter().chain(arguments.split(' ')).chain(["-o", "json"]).collect();
    serde_json::from_str(&cluster.cli(node, &arguments).assert_ok("client").stdout()).expect("JSON")
}

/// Waits until the list has a client with this id that meets the condition.
fn listed(cluster: &Cluster, node: u16, client_id: &str, condition: impl Fn(&Value) -> bool) -> Value {
    wait_for(&format!("the list has the awaited figures of {client_id}"), DEADLINE, || {
        let list = client(cluster, node, "list");
        list["clients"].as_array()?.iter().find(|one| one["client_id"] == client_id && condition(one)).cloned()
    })
}

#[test]
fn kafkas_tool_subscribes_and_javas_clients_report_latency_and_errors() {
    let Some(tools) = programs::java("Tools") else { return };
    let cluster = Cluster::start("client-metrics-java", 1, &[]);
    cluster.create_topic("orders", 1, 1, &[]);
    let (bootstrap, mut java) = (cluster.bootstrap(), Process::start("tools", tools, cluster.dir.join("tools.log")));
    let tool = |java: &mut Process, arguments: &str| {
        java.ask(&format!("org.apache.kafka.tools.ClientMetricsCommand --bootstrap-server {bootstrap} {arguments}"))
    };
    let altered = tool(&mut java, "--alter --name java --metrics * --interval 500 --match client_id=java-.*");
    assert!(altered.starts_with("0 Altered"), "{altered}");
    assert!(tool(&mut java, "--list").starts_with("0 java "));
    let described = tool(&mut java, "--describe --name java");
    assert!(
        ["interval.ms=500", "match=client_id=java-.*", "metrics=*"].iter().all(|it| described.contains(it)),
        "{described}"
    );
    let refused = tool(&mut java, "--alter --name java --match client.id=x");
    assert!(refused.starts_with("1 ") && refused.contains("the selectors are"), "{refused}");

    let started = java.ask(&format!("MeasuredClients start {bootstrap} orders"));
    assert!(started.starts_with("0 "), "{started}");
    let producer = listed(&cluster, 1, "java-producer", |one| one["errors"] == 2);
    let consumer = listed(&cluster, 1, "java-consumer", |one| one["latency_avg_ms"].is_number());
    for (one, kind) in [(&producer, "producer"), (&consumer, "consumer")] {
        assert_eq!([&one["kind"], &one["software_name"]], [kind, "apache-kafka-java"], "{one}");
        assert!(started.contains(one["instance_id"].as_str().expect("an id")), "{one} is not among {started}");
    }
    let first = |flags: &str| client(&cluster, 1, &format!("list {flags}"))["clients"][0]["client_id"].clone();
    assert_eq!(
        ["--sort name", "--sort errors", "--filter java-prod"].map(first),
        ["java-consumer", "java-producer", "java-producer"]
    );
    assert_eq!(consumer["labels"]["group_id"], "readers");
    let described = client(&cluster, 1, "describe java-producer");
    let sent = json!({ "name": "org.apache.kafka.producer.topic.record.send.total", "labels": { "topic": "orders" }, "value": 1.0 });
    assert!(described["metrics"].as_array().expect("metrics").contains(&sent), "{described}");

    assert!(java.ask("MeasuredClients close").starts_with("0 "));
    listed(&cluster, 1, "java-producer", |one| one["state"] != "pushing" && one["errors"] == 2);
    assert!(tool(&mut java, "--delete --name java").starts_with("0 Deleted"));
    assert_eq!(client(&cluster, 1, "subscriptions"), json!({ "subscriptions": [] }));
}

#[test]
fn librdkafka_follows_its_subscription_and_outlives_its_broker() {
    let cluster = Cluster::start("client-metrics-librdkafka", 3, &[]);
    cluster.create_topic("orders", 3, 3, &[]);
    client(&cluster, 1, "subscribe few --metrics org.apache.kafka.producer.connection --interval 300ms");
    // A broker that lacks the subscription would tell the client to ask again in five minutes.
    for node in 2..=3 {
        let has_it = || (client(&cluster, node, "subscriptions")["subscriptions"][0]["name"] == "few").then_some(());
        wait_for("every broker has the subscription", DEADLINE, has_it);
    }
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", cluster.bootstrap()).set("client.id", "checkout");
    let producer: BaseProducer = config.create().expect("a producer");
    let send = || {
        for partition in 0..3 {
            producer.send(BaseRecord::<(), _>::to("orders").partition(partition).payload("x")).expect("queued");
        }
        producer.flush(DEADLINE).expect("sent");
    };
    send();
    let first = listed(&cluster, 2, "checkout", |one| one["connections"].is_number());
    assert_eq!([&first["kind"], &first["software_name"]], ["producer", "librdkafka"]);
    assert!(first["latency_avg_ms"].is_null(), "no subscription asks for it: {first}");

    client(&cluster, 3, "subscribe all --interval 300ms --match client_software_name=librdkafka");
    let has_latency = |one: &Value| {
        send();
        one["latency_avg_ms"].as_f64().is_some_and(|ms| ms > 0.0)
    };
    let lost = listed(&cluster, 1, "checkout", has_latency)["node"].as_u64().expect("a node") as u16;
    cluster.kill(lost);
    let survivor = lost % 3 + 1;
    let moved = listed(&cluster, survivor, "checkout", |one| one["node"] != lost && has_latency(one));
    assert_eq!(moved["instance_id"], first["instance_id"]);

    let id = first["instance_id"].as_str().expect("an id");
    wait_for("the console shows the client's metrics", DEADLINE, || {
        let (admin, mut page) = (cluster.admin(survivor), String::new());
        let mut stream = TcpStream::connect(&admin).ok()?;
        write!(stream, "GET /console/instance?instance={id} HTTP/1.0\r\nHost: {admin}\r\n\r\n").ok()?;
        stream.read_to_string(&mut page).ok()?;
        page.contains("org.apache.kafka.producer.request.latency.avg").then_some(())
    });
    drop(producer);
    listed(&cluster, survivor, "checkout", |one| one["state"] != "pushing");
}

fn subscribe(connection: &mut Connection, id: Uuid) -> GetTelemetrySubscriptionsResponse {
    connection.call(0, &GetTelemetrySubscriptionsRequest::default().with_client_instance_id(id))
}

fn alter(
    connection: &mut Connection,
    name: &'static str,
    configs: &[(&'static str, &'static str)],
) -> Option<ResponseError> {
    let config = |(name, value): &(&'static str, &'static str)| {
        AlterableConfig::default().with_name((*name).into()).with_value(Some((*value).into()))
    };
    let resource = AlterConfigsResource::default().with_resource_type(16).with_resource_name(name.into());
    let resources = vec![resource.with_configs(configs.iter().map(config).collect())];
    let response = connection.call(1, &IncrementalAlterConfigsRequest::default().with_resources(resources));
    ResponseError::try_from_code(response.responses[0].error_code)
}

#[test]
fn wrong_subscriptions_and_pushes_get_kafkas_codes_and_change_nothing() {
    let limits = ["telemetry.max.bytes=1000", "highwater.client.metrics.subscriptions.max=1"];
    let cluster = Cluster::start("client-metrics-refusals", 1, &limits);
    let mut connection = Connection::open(&cluster.bootstrap());
    let idle = subscribe(&mut connection, Uuid::nil());
    assert_eq!((idle.subscription_id, idle.push_interval_ms, idle.requested_metrics.len()), (0, 300_000, 0));
    let id = idle.client_instance_id;
    assert_eq!(subscribe(&mut connection, id).error_code, ThrottlingQuotaExceeded.code());

    assert_eq!(alter(&mut connection, "", &[("metrics", "*")]), Some(InvalidRequest));
    assert_eq!(alter(&mut connection, "a", &[("metric", "*")]), Some(InvalidRequest));
    assert_eq!(alter(&mut connection, "a", &[("interval.ms", "99")]), Some(InvalidRequest));
    assert_eq!(alter(&mut connection, "a", &[("interval.ms", "soon")]), Some(InvalidConfig));
    assert_eq!(alter(&mut connection, "a", &[("metrics", "*"), ("match", "client_id=(")]), Some(InvalidConfig));
    assert_eq!(client(&cluster, 1, "subscriptions"), json!({ "subscriptions": [] }));
    assert_eq!(alter(&mut connection, "a", &[("metrics", "*")]), None);
    assert_eq!(alter(&mut connection, "b", &[("metrics", "*")]), Some(InvalidRequest), "one is the limit");

    let terms = subscribe(&mut connection, id);
    assert_eq!((terms.error_code, terms.client_instance_id, terms.telemetry_max_bytes), (0, id, 1_000));
    // One gauge named "m", with the integer 5.
    let gauge = b"\x0a\x14\x12\x12\x12\x10\x0a\x01m\x2a\x0b\x0a\x09\x31\x05\0\0\0\0\0\0\0";
    let good = PushTelemetryRequest::default()
        .with_client_instance_id(id)
        .with_subscription_id(terms.subscription_id)
        .with_metrics(Bytes::from_static(gauge));
    let bomb = compress(Compression::Zstd, &vec![0; 1 << 20]).expect("compressed");
    let mut push =
        |request: &PushTelemetryRequest| ResponseError::try_from_code(connection.call(0, request).error_code);
    for (request, error) in [
        (good.clone().with_client_instance_id(Uuid::nil()), InvalidRequest),
        (good.clone().with_subscription_id(!terms.subscription_id), UnknownSubscriptionId),
        (good.clone().with_compression_type(5), UnsupportedCompressionType),
        (good.clone().with_compression_type(1), InvalidRecord),
        (good.clone().with_metrics(good.metrics.slice(..9)), InvalidRecord),
        (good.clone().with_metrics(vec![0; 1_001].into()), TelemetryTooLarge),
        (good.clone().with_compression_type(4).with_metrics(bomb.into()), TelemetryTooLarge),
    ] {
        assert_eq!(push(&request), Some(error), "{request:?}");
    }
    let describe = || client(&cluster, 1, &format!("describe {}", highwater::client_metrics::client::InstanceId(id)));
    let refused = describe();
    assert_eq!([&refused["state"], &refused["metrics"]], [&json!("refused"), &json!([])]);

    assert_eq!(push(&good), None);
    assert_eq!(push(&good), Some(ThrottlingQuotaExceeded));
    assert_eq!(push(&good.clone().with_terminating(true)), None);
    assert_eq!(push(&good.clone().with_terminating(true)), Some(InvalidRequest));
    let closed = describe();
    assert_eq!(closed["state"], "closed");
    assert_eq!(closed["metrics"], json!([{ "name": "m", "labels": {}, "value": 5.0 }]));

    cluster.kill_and_start_all();
    assert_eq!(client(&cluster, 1, "subscriptions")["subscriptions"][0]["metrics"], json!(["*"]));
    assert_eq!(client(&cluster, 1, "unsubscribe a"), json!({ "deleted": "a" }));
    assert!(cluster.cli(1, &["client", "unsubscribe", "a"]).stderr().contains("no subscription is named 'a'"));
}

#[test]
fn a_broker_can_hide_both_apis() {
    let cluster = Cluster::start("client-metrics-off", 1, &["highwater.client.metrics.enable=false"]);
    let mut connection = Connection::open(&cluster.bootstrap());
    let apis = connection.call(0, &ApiVersionsRequest::default()).api_keys;
    assert!(!apis.is_empty() && !apis.iter().any(|api| [71, 72].contains(&api.api_key)));
    assert!(connection.try_call(0, &GetTelemetrySubscriptionsRequest::default()).is_none());
}
