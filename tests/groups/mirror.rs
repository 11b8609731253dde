//! Runs MirrorMaker 2 between Apache Kafka and Highwater. It copies records and configs, and follows later config
//! changes.

use crate::support::load::read_all;
use crate::support::process::Process;
use crate::support::programs;
use crate::support::{Cluster, wait_for};
use rdkafka::admin::{AdminClient, AdminOptions, AlterConfig, NewTopic, ResourceSpecifier, TopicReplication};
use rdkafka::client::DefaultClientContext;
use rdkafka::config::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(180);
const RECORDS: usize = 200;
const COPIED: &str = "east.orders";

fn block_on<T>(asked: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().build().expect("a runtime").block_on(asked)
}

fn admin(bootstrap: &str) -> AdminClient<DefaultClientContext> {
    ClientConfig::new().set("bootstrap.servers", bootstrap).create().expect("an admin client")
}

/// Starts a node of Apache Kafka that is both broker and controller. Its files lie in the Highwater cluster's folder.
fn apache_kafka(west: &Cluster, port: u16) -> Process {
    let (file, data) = (west.dir.join("kafka.properties"), west.dir.join("kafka-data"));
    let controller = port + 1;
    let settings = [
        "process.roles=broker,controller".to_string(),
        "node.id=1".to_string(),
        format!("controller.quorum.voters=1@127.0.0.1:{controller}"),
        "controller.listener.names=INNER".to_string(),
        "listener.security.protocol.map=INNER:PLAINTEXT,PLAINTEXT:PLAINTEXT".to_string(),
        format!("listeners=PLAINTEXT://127.0.0.1:{port},INNER://127.0.0.1:{controller}"),
        format!("log.dirs={}", data.display()),
        "offsets.topic.replication.factor=1".to_string(),
        "offsets.topic.num.partitions=1".to_string(),
        // The default is larger than the heap that these tests give to Java programs.
        "log.cleaner.dedupe.buffer.size=8388608".to_string(),
    ];
    std::fs::write(&file, settings.join("\n")).expect("written");
    let mut format = programs::java("kafka.tools.StorageTool").expect("the Java programs are built");
    let formatted = format.args(["format", "--cluster-id", "aGlnaHdhdGVyLXRlc3Rz", "--config"]).arg(&file).output();
    let formatted = formatted.expect("the storage tool starts");
    assert!(formatted.status.success(), "{}", String::from_utf8_lossy(&formatted.stderr));
    let mut command = programs::java("kafka.Kafka").expect("the Java programs are built");
    command.arg(file);
    Process::start("Apache Kafka", command, west.dir.join("kafka.log"))
}

fn mirror_maker(east: &str, west: &Cluster) -> Process {
    let mut settings =
        format!("clusters=east,west\neast.bootstrap.servers={east}\nwest.bootstrap.servers={}\n", west.bootstrap());
    for line in [
        "east->west.enabled=true",
        "east->west.topics=orders",
        "west->east.enabled=false",
        "emit.heartbeats.enabled=false",
        "emit.checkpoints.enabled=false",
        "sync.topic.acls.enabled=false",
        "refresh.topics.interval.seconds=1",
        "sync.topic.configs.interval.seconds=1",
        "replication.factor=1",
        "offset-syncs.topic.replication.factor=1",
        "offset.storage.replication.factor=1",
        "offset.storage.partitions=1",
        "status.storage.replication.factor=1",
        "status.storage.partitions=1",
        "config.storage.replication.factor=1",
        "plugin.discovery=service_load",
    ] {
        settings.push_str(line);
        settings.push('\n');
    }
    let file = west.dir.join("mirror.properties");
    std::fs::write(&file, settings).expect("written");
    let mut command =
        programs::java("org.apache.kafka.connect.mirror.MirrorMaker").expect("the Java programs are built");
    command.arg(file);
    Process::start("mirror maker", command, west.dir.join("mirror.log"))
}

/// Returns the value of a topic's config, and whether it is set on the topic itself.
fn config(admin: &AdminClient<DefaultClientContext>, topic: &str, name: &str) -> Option<(String, bool)> {
    let topic = ResourceSpecifier::Topic(topic);
    let answer = block_on(admin.describe_configs([&topic], &AdminOptions::new())).ok()?.pop()?.ok()?;
    let entry = answer.get(name)?;
    Some((entry.value.clone()?, !entry.is_default))
}

#[test]
fn mirror_maker_copies_a_topic_from_apache_kafka_and_follows_its_config() {
    if programs::java("GroupMember").is_none() {
        return;
    }
    // A default of the whole cluster must not look like a setting of the topic. MirrorMaker would copy it to clusters
    // that may not know its name.
    let sets =
        ["offsets.topic.num.partitions=1", "group.initial.rebalance.delay.ms=0", "highwater.durability=page-cache"];
    let west = Cluster::start("mirror", 1, &sets);
    let port = west.kafka_port(9);
    let (east, mut kafka) = (format!("127.0.0.1:{port}"), apache_kafka(&west, port));
    let (source, target) = (admin(&east), admin(&west.bootstrap()));
    let topic = NewTopic::new("orders", 2, TopicReplication::Fixed(1)).set("retention.ms", "111000");
    wait_for("Apache Kafka creates the topic", DEADLINE, || {
        kafka.assert_runs();
        block_on(source.create_topics([&topic], &AdminOptions::new())).ok()?.remove(0).ok()
    });
    let producer: BaseProducer = ClientConfig::new().set("bootstrap.servers", &east).create().expect("a producer");
    for number in 0..RECORDS {
        producer.send(BaseRecord::<(), _>::to("orders").payload(&number.to_string())).expect("queued");
    }
    producer.flush(DEADLINE).expect("acked");

    let mut mirror = mirror_maker(&east, &west);
    wait_for("the copied topic has the original's config", DEADLINE, || {
        mirror.assert_runs();
        (config(&target, COPIED, "retention.ms")? == ("111000".to_string(), true)).then_some(())
    });
    assert_eq!(config(&target, COPIED, "highwater.durability"), Some(("page-cache".to_string(), false)));
    wait_for("every record is copied", DEADLINE, || {
        mirror.assert_runs();
        (read_all(&west.bootstrap(), COPIED, 2).len() == RECORDS).then_some(())
    });

    // AlterConfigs replaces all configs of the topic, so `retention.ms` gets its default again.
    let change = |admin: &AdminClient<DefaultClientContext>, topic| {
        let changed = AlterConfig::new(ResourceSpecifier::Topic(topic)).set("max.message.bytes", "222000");
        block_on(admin.alter_configs([&changed], &AdminOptions::new())).expect("answered").remove(0).expect("altered");
    };
    let is_changed = |topic| {
        let answer = |name| config(&target, topic, name);
        let follows = answer("max.message.bytes")? == ("222000".to_string(), true)
            && answer("retention.ms")? == ("604800000".to_string(), false);
        follows.then_some(())
    };
    change(&source, "orders");
    wait_for("the copied topic has the changed config", DEADLINE, || {
        mirror.assert_runs();
        is_changed(COPIED)
    });
    mirror.complaints().iter().for_each(|line| eprintln!("mirror maker says: {line}"));

    let own = NewTopic::new("own", 1, TopicReplication::Fixed(1)).set("retention.ms", "111000");
    block_on(target.create_topics([&own], &AdminOptions::new())).expect("answered").remove(0).expect("created");
    change(&target, "own");
    assert_eq!(is_changed("own"), Some(()), "Highwater replaces all configs of the topic as well");
}
