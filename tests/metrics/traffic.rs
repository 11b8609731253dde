//! Sends known traffic to one node, and finds it in the metrics and in a log of JSON lines.

use super::DEADLINE;
use crate::support::metrics::{Samples, scrape};
use crate::support::{Cluster, HIGHWATER, shell, wait_for};
use rdkafka::admin::{AdminClient, AdminOptions, AlterConfig, ResourceSpecifier};
use rdkafka::client::DefaultClientContext;
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::producer::{FutureProducer, FutureRecord};
use serde_json::Value;
use std::time::Duration;

fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().build().expect("a runtime").block_on(future)
}

fn client(cluster: &Cluster, id: &str, settings: &[(&str, &str)]) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", cluster.bootstrap()).set("client.id", id).set("log_level", "0");
    for (name, value) in settings {
        config.set(*name, *value);
    }
    config
}

pub fn producer(cluster: &Cluster, id: &str, settings: &[(&str, &str)]) -> FutureProducer {
    client(cluster, id, settings).set("message.timeout.ms", "60000").create().expect("a producer")
}

/// Sends records of this size to partition 0. Returns whether all were acknowledged.
pub fn send(producer: &FutureProducer, topic: &str, records: usize, bytes: usize) -> bool {
    let value = vec![b'x'; bytes];
    let record = || FutureRecord::<(), _>::to(topic).partition(0).payload(&value);
    let sent: Vec<_> = (0..records).map(|_| producer.send_result(record()).expect("queued")).collect();
    sent.into_iter().all(|delivery| matches!(block_on(delivery), Ok(Ok(_))))
}

fn value(samples: &Samples, name: &str) -> f64 {
    *samples.get(&format!("highwater_{name}")).unwrap_or_else(|| panic!("no {name} in {samples:#?}"))
}

fn of_client(name: &str, id: &str) -> String {
    let principal = if id == "(other)" { id } else { "User:ANONYMOUS" };
    format!("client_{name}_total{{principal=\"{principal}\",client_id=\"{id}\"}}")
}

#[test]
fn traffic_is_counted_by_topic_and_client_and_no_counter_falls() {
    let cluster = Cluster::start("traffic", 1, &["highwater.metrics.topics.max=1", "highwater.metrics.clients.max=1"]);
    cluster.create_topic("orders", 1, 1, &[]);
    cluster.create_topic("clicks", 1, 1, &["max.message.bytes=200000"]);
    let idempotent = [("enable.idempotence", "true")];
    let (shop, web) = (producer(&cluster, "shop", &idempotent), producer(&cluster, "web", &idempotent));
    assert!(send(&shop, "orders", 50, 1_000) && send(&web, "clicks", 3, 10));
    let first = scrape(&cluster, 1).unwrap();
    let bytes = value(&first, "topic_produced_bytes_total{topic=\"orders\"}");
    assert!((50_000.0..56_000.0).contains(&bytes), "{bytes}");
    assert_eq!(value(&first, "topic_size_bytes{topic=\"orders\"}"), bytes);
    assert_eq!(value(&first, &of_client("produced_bytes", "shop")), bytes);
    assert_eq!(value(&first, "produced_records_total"), 53.0);
    assert_eq!(value(&first, "topic_produced_records_total{topic=\"(other)\"}"), 3.0);
    assert_eq!(value(&first, &of_client("produced_records", "(other)")), 3.0);
    assert!(first.iter().any(|(name, open)| name.starts_with("highwater_connections{") && *open >= 2.0));
    let syncs = |file| value(&first, &format!("disk_sync_seconds_count{{file=\"{file}\"}}"));
    assert!(syncs("journal") + syncs("segment") >= 2.0 && syncs("metadata") >= 2.0);

    cluster.cli(1, &["consume", "orders", "--from-beginning", "--until-end"]).assert_ok("consume");
    let read = scrape(&cluster, 1).unwrap();
    assert_eq!((value(&read, "fetched_records_total"), value(&read, "fetched_bytes_total")), (50.0, bytes));
    assert_eq!(value(&read, "topic_fetched_records_total{topic=\"orders\"}"), 50.0);

    // Another topic and another client take the lead.
    assert!((0..5).all(|_| send(&web, "clicks", 1, 100_000)));
    assert!(send(&shop, "orders", 2, 10) && !send(&web, "clicks", 1, 300_000));
    let second = scrape(&cluster, 1).unwrap();
    assert_eq!(value(&second, "topic_produced_records_total{topic=\"clicks\"}"), 5.0);
    assert_eq!(value(&second, "topic_produced_records_total{topic=\"(other)\"}"), 5.0);
    assert_eq!(value(&second, &of_client("produced_records", "web")), 5.0);
    assert!(!second.keys().any(|name| name.contains("\"orders\"") || name.contains("\"shop\"")));
    for (name, before) in read.iter().filter(|(name, _)| name.contains("_total") || name.contains("_bucket")) {
        assert!(second.get(name).is_none_or(|now| now >= before), "{name} fell");
    }
    assert_eq!(value(&second, "request_errors_total{api=\"Produce\",code=\"MESSAGE_TOO_LARGE\"}"), 1.0);

    let last = wait_for("the stages of Produce add up to its latency", DEADLINE, || {
        let now = scrape(&cluster, 1)?;
        let stage = |stage| value(&now, &format!("request_stage_seconds_sum{{api=\"Produce\",stage=\"{stage}\"}}"));
        let stages: f64 = ["queue", "append", "sync", "replicas", "send"].map(stage).iter().sum();
        let latency = value(&now, "request_duration_seconds_sum{api=\"Produce\"}");
        (stage("sync") > 0.0 && (stages - latency).abs() < 0.001).then_some(now)
    });
    assert!(value(&last, "requests_total{api=\"Produce\"}") >= 8.0);

    cluster.cli(1, &["topic", "delete", "clicks"]).assert_ok("topic delete");
    wait_for("the deleted topic leaves the page", DEADLINE, || {
        (!scrape(&cluster, 1)?.keys().any(|name| name.contains("\"clicks\""))).then_some(())
    });
}

#[test]
fn slow_requests_are_logged_as_json_and_voluntary_waits_are_not_slow() {
    let cluster = Cluster::reserve("slow", 1);
    let start = r#"HIGHWATER_LOG_FORMAT=json "$1" dev --nodes 1 --detach --port "$2" --dir "$3" \
        --set highwater.slow.request.ms=-1 --set group.initial.rebalance.delay.ms=1000"#;
    shell(start, &[HIGHWATER, &cluster.port.to_string(), cluster.dir.to_str().unwrap()]).assert_ok("dev");
    cluster.create_topic("orders", 1, 1, &[]);
    let slow_lines = || -> Vec<Value> {
        let log = cluster.log(1);
        let lines = log.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        let lines =
            lines.map(|line| serde_json::from_str::<Value>(line).unwrap_or_else(|_| panic!("not JSON: {line}")));
        lines.filter(|line| line["message"] == "slow request").collect()
    };

    let settings = [("group.id", "g"), ("fetch.wait.max.ms", "1000")];
    let consumer: BaseConsumer = client(&cluster, "idle", &settings).create().unwrap();
    consumer.subscribe(&["orders"]).unwrap();
    let idle = wait_for("a fetch has waited in vain", DEADLINE, || {
        drop(consumer.poll(Duration::from_millis(50)));
        scrape(&cluster, 1).filter(|now| value(now, "request_stage_seconds_sum{api=\"Fetch\",stage=\"wait\"}") > 0.9)
    });
    drop(consumer);
    for api in ["Fetch", "JoinGroup"] {
        assert!(value(&idle, &format!("request_duration_seconds_sum{{api=\"{api}\"}}")) < 0.9, "{api}");
    }
    assert_eq!(slow_lines(), Vec::<Value>::new());

    let admin: AdminClient<DefaultClientContext> = client(&cluster, "admin", &[]).create().unwrap();
    let change = AlterConfig::new(ResourceSpecifier::Broker(1)).set("highwater.slow.request.ms", "0");
    let changed = block_on(admin.alter_configs([&change], &AdminOptions::new())).unwrap();
    assert!(changed[0].is_ok(), "{changed:?}");
    let shop = producer(&cluster, "shop\n\"x", &[("linger.ms", "0")]);
    let line = wait_for("a produce is logged", DEADLINE, || {
        assert!(send(&shop, "orders", 1, 10));
        slow_lines().into_iter().find(|line| line["api"] == "Produce")
    });
    for (key, wanted) in
        [("level", "WARN"), ("client_id", "shop\n\"x"), ("principal", "User:ANONYMOUS"), ("partition", "orders-0")]
    {
        assert_eq!(line[key], wanted, "{line}");
    }
    assert!(line[format!("{}_ms", line["stage"].as_str().unwrap())].as_f64() > Some(0.0), "{line}");
    wait_for("lines beyond the limit are left out", DEADLINE, || {
        assert!((0..50).all(|_| send(&shop, "orders", 1, 10)));
        slow_lines().iter().any(|line| line["left_out"].as_u64() > Some(0)).then_some(())
    });
}
