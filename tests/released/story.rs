//! Creates some of everything in a cluster, and describes its whole state as lines that can be compared.

use super::cluster::{DEADLINE, FixedNodes, Format};
use crate::support::wait_for;
use highwater::client::connection::Connection;
use kafka_protocol::messages::describe_configs_request::{DescribeConfigsRequest, DescribeConfigsResource};
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use kafka_protocol::protocol::StrBytes;
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::error::KafkaError;
use rdkafka::message::{Header, Headers, Message, OwnedHeaders};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// Name, partitions and configs of each topic. Their records never expire.
const TOPICS: [(&str, i32, &[&str]); 5] = [
    ("orders", 3, &["retention.ms=-1"]),
    ("cached", 2, &["retention.ms=-1", "highwater.durability=page-cache", "segment.bytes=16384"]),
    ("compacted", 1, &["cleanup.policy=compact", "min.insync.replicas=1"]),
    ("stamped", 1, &["cleanup.policy=compact,delete", "retention.ms=-1", "message.timestamp.type=LogAppendTime"]),
    ("zipped", 1, &["retention.ms=-1", "compression.type=zstd", "max.message.bytes=500000"]),
];
const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];
/// Name and protocol of each group.
const GROUPS: [(&str, &str); 2] = [("shop", "classic"), ("stock", "consumer")];
/// Commands with JSON output that need the data of `format_two`.
const FORMAT_TWO_COMMANDS: [&[&str]; 6] = [
    &["broker", "disks"],
    &["user", "list"],
    &["acl", "list"],
    &["txn", "list"],
    &["txn", "describe", "unfinished"],
    &["txn", "find-hanging"],
];
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const GROUP: i8 = 32;

/// Creates topics, records, configs and groups.
pub fn create_data(nodes: &mut FixedNodes) {
    nodes.start_all();
    for (topic, partitions, configs) in TOPICS {
        create(nodes, topic, partitions, configs);
    }
    create(nodes, "gone", 1, &[]);
    for codec in CODECS {
        for (topic, partitions, _) in TOPICS {
            produce(nodes, topic, partitions, codec, 12);
        }
    }
    nodes.cli(&["topic", "delete", "gone"]).assert_ok("topic delete");
    alter(nodes, BROKER, "", "log.retention.ms", "864000000");
    alter(nodes, BROKER, "2", "follower.replication.throttled.rate", "12345678");
    alter(nodes, GROUP, "stock", "consumer.session.timeout.ms", "50000");
    for (group, protocol) in GROUPS {
        consume(nodes, group, protocol);
    }
    nodes.cli(&["broker", "drain", "3"]).assert_ok("broker drain");
    // Stop and start a node, so that leaders change and logs contain more than one leader epoch.
    nodes.stop(1);
    produce(nodes, "orders", 3, "none", 6);
    nodes.start(1);
    nodes.wait_whole();
    produce(nodes, "orders", 3, "gzip", 6);
}

/// Restarts each node, because sled then empties freed space, and the archive in git gets smaller.
pub fn restart_nodes(nodes: &mut FixedNodes) {
    for node in 1..=3 {
        nodes.stop(node);
        nodes.start(node);
        nodes.wait_whole();
    }
}

/// Stops two nodes and kills the third, so that a later build has to recover a log.
pub fn stop_nodes(nodes: &mut FixedNodes) {
    nodes.stop(1);
    nodes.stop(2);
    nodes.kill(3);
    nodes.stop_source();
}

pub fn create(nodes: &FixedNodes, topic: &str, partitions: i32, configs: &[&str]) {
    let partitions = partitions.to_string();
    let mut arguments = vec!["topic", "create", topic, "--partitions", &partitions, "--replication-factor", "3"];
    configs.iter().for_each(|config| arguments.extend(["--config", config]));
    nodes.cli(&arguments).assert_ok("topic create");
}

/// Writes records with keys, headers and tombstones, in one batch for each partition.
fn produce(nodes: &FixedNodes, topic: &str, partitions: i32, codec: &str, count: i32) {
    let producer: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", nodes.bootstrap())
        .set("compression.codec", codec)
        .set("enable.idempotence", if codec == "lz4" { "true" } else { "false" })
        .set("linger.ms", "100")
        .create()
        .expect("a producer");
    for n in 0..count {
        let (key, value) = (format!("{codec}-{n}"), format!("{topic} {codec} {n} {}", "long ".repeat(n as usize * 3)));
        let headers = OwnedHeaders::new().insert(Header { key: "codec", value: Some(codec) });
        let headers = headers.insert(Header { key: "none", value: None::<&str> });
        let mut record =
            BaseRecord::to(topic).key(&key).partition(n % partitions).timestamp(1_700_000_000_000 + i64::from(n));
        if n % 4 != 3 {
            record = record.payload(&value);
        }
        if n % 2 == 0 {
            record = record.headers(headers);
        }
        producer.send(record).map_err(|(error, _)| error).expect("queued");
    }
    producer.flush(DEADLINE).expect("delivered");
}

/// Reads half of the records as a member of the group, and commits the offsets.
fn consume(nodes: &FixedNodes, group: &str, protocol: &str) {
    let consumer = member(nodes, group, protocol);
    consumer.subscribe(&["orders"]).expect("subscribed");
    let mut offsets = TopicPartitionList::new();
    let (mut seen, start) = (0, Instant::now());
    while seen < 30 {
        assert!(start.elapsed() < DEADLINE, "{group} gets records");
        if let Some(Ok(message)) = consumer.poll(DEADLINE) {
            seen += 1;
            let next = Offset::Offset(message.offset() + 1);
            if offsets.set_partition_offset("orders", message.partition(), next).is_err() {
                offsets.add_partition_offset("orders", message.partition(), next).expect("an offset");
            }
        }
    }
    for mut element in offsets.elements() {
        element.set_metadata(format!("by {group}"));
    }
    consumer.commit(&offsets, CommitMode::Sync).expect("committed");
}

pub fn member(nodes: &FixedNodes, group: &str, protocol: &str) -> BaseConsumer {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", nodes.bootstrap()).set("group.id", group).set("group.protocol", protocol);
    config.set("enable.auto.commit", "false").set("auto.offset.reset", "earliest").create().expect("a consumer")
}

pub fn call<T: kafka_protocol::protocol::Request>(address: &str, version: i16, request: &T) -> T::Response {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let mut connection = Connection::open(address, "released", DEADLINE).await.expect("connected");
        connection.call(version, request, DEADLINE).await.expect("answered")
    })
}

fn change(kind: i8, resource: &str, name: &str, value: &str) -> IncrementalAlterConfigsRequest {
    let text = |text: &str| StrBytes::from_string(text.to_string());
    let config = AlterableConfig::default().with_name(text(name)).with_value(Some(text(value)));
    let resource = AlterConfigsResource::default().with_resource_type(kind).with_resource_name(text(resource));
    IncrementalAlterConfigsRequest::default().with_resources(vec![resource.with_configs(vec![config])])
}

pub fn alter(nodes: &FixedNodes, kind: i8, resource: &str, name: &str, value: &str) {
    for answer in call(&nodes.kafka(1), 1, &change(kind, resource, name, value)).responses {
        assert_eq!(answer.error_code, 0, "{name}: {:?}", answer.error_message);
    }
}

/// Adds a line for each config that was set, without the defaults.
fn configs(nodes: &FixedNodes, kind: i8, node: u16, name: &str, lines: &mut BTreeSet<String>) {
    let resource = DescribeConfigsResource::default().with_resource_type(kind);
    let resource = resource.with_resource_name(StrBytes::from_string(name.to_string())).with_configuration_keys(None);
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    for result in call(&nodes.kafka(node), 4, &request).results {
        assert_eq!(result.error_code, 0, "{name}: {:?}", result.error_message);
        // Kafka's codes for configs of a topic, of a broker, of all brokers, and of a group.
        for config in result.configs.iter().filter(|config| [1, 2, 3, 8].contains(&config.config_source)) {
            let value = config.value.as_ref().map_or("", |value| value.as_str());
            lines.insert(format!(
                "config {kind} '{name}' {} = {value} ({})",
                config.name.as_str(),
                config.config_source
            ));
        }
    }
}

/// Describes the whole state, as clients and operators see it.
pub fn state(nodes: &FixedNodes) -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    let cluster = nodes.json(&["cluster", "status"]);
    lines.insert(format!("cluster {}", cluster["cluster_id"]));
    for topic in nodes.json(&["topic", "list"])["topics"].as_array().expect("a list") {
        let name = topic["name"].as_str().expect("a name");
        let topic = nodes.json(&["topic", "describe", name]);
        lines.insert(format!("topic {name} id {} internal {}", topic["id"], topic["internal"]));
        for partition in topic["partitions"].as_array().expect("a list") {
            lines.insert(format!("topic {name} {} on {}", partition["partition"], partition["replicas"]));
        }
        configs(nodes, TOPIC, 1, name, &mut lines);
    }
    configs(nodes, BROKER, 1, "", &mut lines);
    configs(nodes, BROKER, 2, "2", &mut lines);
    configs(nodes, GROUP, 1, "stock", &mut lines);
    for broker in nodes.json(&["broker", "list"])["brokers"].as_array().expect("a list") {
        lines.insert(format!("broker {} draining {} in {}", broker["id"], broker["draining"], broker["rack"]));
    }
    for (topic, partitions, _) in TOPICS {
        (0..partitions).for_each(|partition| records(nodes, topic, partition, &mut lines));
    }
    for (group, protocol) in GROUPS {
        let mut asked = TopicPartitionList::new();
        asked.add_partition_range("orders", 0, 2);
        let consumer = member(nodes, group, protocol);
        let offsets = wait_for("the offsets", DEADLINE, || consumer.committed_offsets(asked.clone(), DEADLINE).ok());
        for element in offsets.elements() {
            let offset = element.offset().to_raw().unwrap_or(-1);
            lines.insert(format!("group {group} orders {} at {offset} '{}'", element.partition(), element.metadata()));
        }
    }
    lines
}

pub fn records(nodes: &FixedNodes, topic: &str, partition: i32, lines: &mut BTreeSet<String>) {
    records_with(ClientConfig::new(), nodes, topic, partition, lines);
}

/// Adds a line for each record that a consumer with these settings reads.
pub fn records_with(
    mut config: ClientConfig,
    nodes: &FixedNodes,
    topic: &str,
    partition: i32,
    lines: &mut BTreeSet<String>,
) {
    config.set("bootstrap.servers", nodes.bootstrap()).set("group.id", "-").set("enable.partition.eof", "true");
    config.set("enable.auto.commit", "false").set("check.crcs", "true");
    // Only an empty fetch shows the end of the partition.
    config.set("fetch.wait.max.ms", "10");
    let consumer: BaseConsumer = config.create().expect("a consumer");
    let mut assignment = TopicPartitionList::new();
    assignment.add_partition_offset(topic, partition, Offset::Beginning).expect("an offset");
    consumer.assign(&assignment).expect("assigned");
    let start = Instant::now();
    loop {
        assert!(start.elapsed() < DEADLINE, "{topic} {partition} can be read to its end");
        match consumer.poll(DEADLINE) {
            Some(Err(KafkaError::PartitionEOF(_))) => return,
            Some(Ok(message)) => {
                let text = |bytes: Option<&[u8]>| bytes.map(|bytes| String::from_utf8_lossy(bytes).into_owned());
                let headers: Vec<_> = message.headers().into_iter().flat_map(|headers| headers.iter()).collect();
                let headers: Vec<_> = headers.iter().map(|h| (h.key, text(h.value))).collect();
                lines.insert(format!(
                    "record {topic} {partition} {:04} {:?} {:?} {:?} {headers:?}",
                    message.offset(),
                    message.timestamp(),
                    text(message.key()),
                    text(message.payload()),
                ));
            }
            _ => {}
        }
    }
}

/// Lists the keys of all JSON output of the commands, each with the type of its values.
pub fn json(nodes: &FixedNodes) -> BTreeSet<String> {
    fn visit(name: &str, value: &Value, lines: &mut BTreeSet<String>) {
        let kind = match value {
            Value::Null => return,
            Value::Bool(_) => "true or false",
            Value::Number(_) => "a number",
            Value::String(_) => "text",
            Value::Array(items) => return items.iter().for_each(|item| visit(&format!("{name}[]"), item, lines)),
            Value::Object(fields) => {
                return fields.iter().for_each(|(key, value)| {
                    lines.insert(format!("{name}.{key}"));
                    visit(&format!("{name}.{key}"), value, lines);
                });
            }
        };
        lines.insert(format!("{name} = {kind}"));
    }
    // Keep the members while their groups are described.
    let mut members: Vec<BaseConsumer> =
        GROUPS.iter().map(|(group, protocol)| member(nodes, group, protocol)).collect();
    members.iter().for_each(|member| member.subscribe(&["orders"]).expect("subscribed"));
    for (group, _) in GROUPS {
        wait_for("the group has a member", DEADLINE, || {
            members.iter().for_each(|member| drop(member.poll(Duration::from_millis(10))));
            let offsets = nodes.json(&["group", "describe", group]);
            let assignment = offsets["members"][0]["assignment"].as_object()?;
            (!assignment.is_empty()).then_some(())
        });
    }
    let commands: [&[&str]; 16] = [
        &["cluster", "status"],
        &["quorum", "describe"],
        &["topic", "list"],
        &["topic", "describe", "orders"],
        &["topic", "create", "new"],
        &["topic", "grow", "new", "--partitions", "2"],
        &["topic", "reassign", "new", "--status"],
        &["topic", "elect", "new"],
        &["topic", "delete", "new"],
        &["broker", "list"],
        &["broker", "undrain", "3"],
        &["group", "list"],
        &["group", "describe", "shop"],
        &["group", "describe", "stock"],
        // Only some partitions begin with a record that has headers.
        &["consume", "orders", "--partition", "0", "--from-beginning", "--max", "1"],
        &["group", "reset-offsets", "shop", "--topic", "orders", "--to-earliest"],
    ];
    let newer = [
        (Format::Four, &super::format_four::COMMANDS[..]),
        (Format::Three, &super::format_three::COMMANDS[..]),
        (Format::Two, &FORMAT_TWO_COMMANDS[..]),
    ];
    let newer = newer.into_iter().filter(|(format, _)| nodes.format >= *format).flat_map(|(_, commands)| commands);
    let mut lines = BTreeSet::new();
    for command in newer.copied().chain(commands) {
        if command[0] == "group" && command[1] == "reset-offsets" {
            // Offsets can be reset only in a group without members.
            members.clear();
        }
        visit(
            &command[..2].join(" "),
            &wait_for("the command succeeds", DEADLINE, || nodes.try_json(command)),
            &mut lines,
        );
    }
    lines
}

/// Checks that the cluster accepts new writes: groups continue at their offsets, and records, topics and configs can be
/// written.
pub fn check_writes(nodes: &FixedNodes) {
    for (group, protocol) in GROUPS {
        check_resumes(nodes, group, protocol);
    }
    for (topic, partitions, _) in TOPICS {
        let mut before = BTreeSet::new();
        (0..partitions).for_each(|partition| records(nodes, topic, partition, &mut before));
        produce(nodes, topic, partitions, "lz4", 12);
        let mut after = BTreeSet::new();
        (0..partitions).for_each(|partition| records(nodes, topic, partition, &mut after));
        assert!(before.is_subset(&after) && after.len() == before.len() + 12, "{topic} has the new records");
    }
    // Broker 3 is drained, so only two brokers take new replicas.
    nodes.cli(&["topic", "create", "later", "--replication-factor", "2"]).assert_ok("topic create");
    alter(nodes, TOPIC, "orders", "retention.ms", "1000000000000");
}

/// Checks that a new member begins at the group's committed offsets.
fn check_resumes(nodes: &FixedNodes, group: &str, protocol: &str) {
    let consumer = member(nodes, group, protocol);
    let mut asked = TopicPartitionList::new();
    asked.add_partition_range("orders", 0, 2);
    let committed = consumer.committed_offsets(asked, DEADLINE).expect("the committed offsets");
    consumer.subscribe(&["orders"]).expect("subscribed");
    let (mut due, start) = ((0..3).collect::<BTreeSet<i32>>(), Instant::now());
    while !due.is_empty() {
        assert!(start.elapsed() < DEADLINE, "{group} gets the partitions {due:?}");
        if let Some(Ok(message)) = consumer.poll(DEADLINE)
            && due.remove(&message.partition())
        {
            let known = match committed.find_partition("orders", message.partition()).expect("asked for").offset() {
                // Without a committed offset the member begins at the first record.
                Offset::Invalid => Offset::Offset(0),
                known => known,
            };
            assert_eq!(Offset::Offset(message.offset()), known, "the member begins at the committed offset");
        }
    }
}
