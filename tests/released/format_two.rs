//! The data that format 2 added: compacted logs, transactions, users, ACLs, quotas, two log directories and the journal.

use super::cluster::{DEADLINE, FixedNodes, Format};
use super::story::{call, create, records, records_with};
use crate::support::{shell, wait_for};
use highwater::client::connection::Connection;
use highwater::client::login::log_in;
use highwater::metadata::access::credential::ScramMechanism;
use highwater::records::batch::BatchHeader;
use highwater::security::sasl::client::Login;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::{
    AlterClientQuotasRequest, DescribeClientQuotasRequest, DescribeLogDirsRequest, MetadataRequest,
};
use kafka_protocol::protocol::StrBytes;
use rdkafka::config::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use std::collections::BTreeSet;
use std::fs;

/// Each user's password is the name with `-secret`.
const USERS: [&str; 2] = ["alice", "bob"];
const ACLS: [&str; 3] = [
    "alice may read topic orders",
    "bob may read topics starting with pay",
    "bob may not write topic payments from 10.0.0.1",
];
/// Type and name of the entity, key and value of each quota.
const QUOTAS: [(&str, Option<&str>, &str, f64); 3] = [
    ("user", Some("alice"), "consumer_byte_rate", 5_000_000.0),
    ("client-id", None, "producer_byte_rate", 900_000_000.0),
    ("ip", Some("10.0.0.1"), "connection_creation_rate", 7.0),
];
/// The topic whose only replica is on the node that is killed.
const JOURNALED: &str = "journaled";

/// Creates a compacted log with gaps, ended transactions, users, ACLs and quotas.
pub fn create_data(nodes: &FixedNodes) {
    nodes.cli(&["broker", "undrain", "3"]).assert_ok("broker undrain");
    create(nodes, "payments", 1, &["retention.ms=-1"]);
    create_gaps(nodes);

    let payer = transactional(nodes, "payer");
    for (value, commits) in [("committed-1", true), ("aborted", false), ("committed-2", true)] {
        payer.begin_transaction().expect("begun");
        send(&payer, "payments", "key", value);
        let ended = if commits { payer.commit_transaction(DEADLINE) } else { payer.abort_transaction(DEADLINE) };
        ended.expect("ended");
    }
    nodes.cli(&["broker", "drain", "3"]).assert_ok("broker drain");

    for user in USERS {
        let script = r#"echo "$2-secret" | "$1" user create "$2" --password-stdin --admin "$3""#;
        shell(script, &[nodes.binary(), user, &nodes.admin()]).assert_ok("user create");
    }
    for acl in ACLS {
        nodes.cli(&Vec::from_iter(["acl", "add"].into_iter().chain(acl.split(' ')))).assert_ok("acl add");
    }
    let text = StrBytes::from_static_str;
    for (kind, name, key, value) in QUOTAS {
        let entity = EntityData::default().with_entity_type(text(kind)).with_entity_name(name.map(text));
        let change = OpData::default().with_key(text(key)).with_value(value);
        let entry = EntryData::default().with_entity(vec![entity]).with_ops(vec![change]);
        let response = call(&nodes.kafka(1), 1, &AlterClientQuotasRequest::default().with_entries(vec![entry]));
        assert_eq!(response.entries[0].error_code, 0, "{response:?}");
    }
}

pub fn create_journaled_topic(nodes: &FixedNodes) {
    nodes.cli(&["broker", "undrain", "3"]).assert_ok("broker undrain");
    let arguments = ["topic", "create", JOURNALED, "--replication-factor", "1", "--config", "retention.ms=-1"];
    nodes.cli(&arguments).assert_ok("topic create");
    let to_node_3 = ["topic", "reassign", JOURNALED, "--partition", "0", "--replicas", "3"];
    nodes.cli(&to_node_3).assert_ok("topic reassign");
    assert_eq!(nodes.json(&["topic", "describe", JOURNALED])["partitions"][0]["replicas"], serde_json::json!([3]));
    nodes.cli(&["broker", "drain", "3"]).assert_ok("broker drain");
}

/// Writes five keys again and again between keys that stay, and waits until compaction has nothing left to remove.
fn create_gaps(nodes: &FixedNodes) {
    let eager = ["cleanup.policy=compact", "segment.bytes=16384", "min.cleanable.dirty.ratio=0"];
    create(nodes, "gaps", 1, &[&eager[..], &["min.compaction.lag.ms=0", "delete.retention.ms=3000000000000"]].concat());
    let producer: BaseProducer = client(nodes).create().expect("a producer");
    send(&producer, "gaps", "deleted", "gone");
    producer.send(BaseRecord::<_, str>::to("gaps").key("deleted")).map_err(|(error, _)| error).expect("queued");
    for n in 0..60 {
        let key = if n % 7 == 0 || n >= 40 { format!("once-{n}") } else { format!("often-{}", n % 5) };
        send(&producer, "gaps", &key, &format!("{n} {}", "long ".repeat(200)));
    }
    wait_for("the topic is compacted", DEADLINE, || {
        let mut lines = BTreeSet::new();
        records(nodes, "gaps", 0, &mut lines);
        (lines.iter().filter(|line| line.contains("often-")).count() == 5).then_some(())
    });
}

/// Writes records that only the journal has synced, and begins a transaction. It stays open while the returned producer
/// lives.
pub fn leave_unfinished(nodes: &FixedNodes) -> BaseProducer {
    let plain: BaseProducer = client(nodes).create().expect("a producer");
    (0..5).for_each(|n| send(&plain, JOURNALED, "key", &format!("journaled-{n}")));
    let open = transactional(nodes, "unfinished");
    open.begin_transaction().expect("begun");
    send(&open, "payments", "key", "open");
    send(&plain, "payments", "key", "after-open");
    assert!(nodes.cli(&["txn", "describe", "unfinished"]).stdout().contains("Ongoing"), "the transaction is open");
    open
}

/// Cuts the segment of the journaled topic as a power cut may, so that only a replay can bring its records back. Before
/// format 4 the first batch stays, because those releases do not use the journal for the first flush of a segment.
pub fn lose_unsynced_records(nodes: &FixedNodes) {
    let logs = nodes.data_directories().into_iter().flat_map(|directory| {
        fs::read_dir(nodes.dir.join(directory).join("partitions")).expect("a log directory").flatten()
    });
    let mut logs = logs.filter(|log| log.file_name().to_string_lossy().starts_with(JOURNALED));
    let segment = logs.next().expect("the journaled topic").path().join("00000000000000000000.log");
    if nodes.format >= Format::Four {
        return fs::remove_file(segment).expect("removed");
    }
    let bytes = fs::read(&segment).expect("a segment");
    let first_batch = BatchHeader::parse(&bytes).expect("a batch");
    fs::write(segment, &bytes[..12 + first_batch.batch_length as usize]).expect("cut");
}

/// Describes this data as clients see it, once no transaction is open. An open one ends at its timeout.
pub fn state(nodes: &FixedNodes) -> BTreeSet<String> {
    let (mut lines, mut uncommitted) = (BTreeSet::new(), BTreeSet::new());
    let mut config = ClientConfig::new();
    config.set("isolation.level", "read_uncommitted");
    records_with(config, nodes, "payments", 0, &mut uncommitted);
    wait_for("committed reads reach the last record", DEADLINE, || {
        records(nodes, "payments", 0, &mut lines);
        (lines.last() == uncommitted.last()).then_some(())
    });
    lines.extend(uncommitted.iter().map(|line| format!("uncommitted {line}")));
    records(nodes, "gaps", 0, &mut lines);
    records(nodes, JOURNALED, 0, &mut lines);

    lines.extend(nodes.cli(&["acl", "list"]).assert_ok("acl list").stdout().lines().map(|acl| format!("acl {acl}")));
    for (user, mechanism) in USERS.into_iter().zip([ScramMechanism::Sha256, ScramMechanism::Sha512]) {
        lines.insert(format!("user {user} logs in and sees {:?}", topics_of(nodes, user, mechanism)));
    }
    for entry in call(&nodes.kafka(1), 1, &DescribeClientQuotasRequest::default()).entries.expect("quotas") {
        let (entity, value) = (&entry.entity[0], &entry.values[0]);
        let name = entity.entity_name.as_ref().map_or("by default", |name| name.as_str());
        lines.insert(format!("quota {} {name} {} = {}", entity.entity_type, value.key, value.value));
    }
    for node in 1..=3 {
        for directory in call(&nodes.kafka(node), 4, &DescribeLogDirsRequest::default().with_topics(None)).results {
            let name = directory.log_dir.rsplit('/').next().expect("a name");
            for topic in &directory.topics {
                let partitions = topic.partitions.iter().map(|partition| partition.partition_index);
                lines.extend(partitions.map(|index| format!("replica {} {index} on {node} in {name}", topic.name.0)));
            }
        }
    }
    lines
}

/// Returns the topics that the ACLs show to a user.
fn topics_of(nodes: &FixedNodes, user: &str, mechanism: ScramMechanism) -> BTreeSet<String> {
    let login = Login::Scram { mechanism, user: user.to_string(), password: format!("{user}-secret") };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let metadata = runtime.block_on(async {
        let mut connection = Connection::open(&nodes.sasl(1), "released", DEADLINE).await.expect("connected");
        log_in(&mut connection, &login, DEADLINE).await.expect("logged in");
        connection.call(12, &MetadataRequest::default().with_topics(None), DEADLINE).await.expect("a response")
    });
    metadata.topics.into_iter().filter_map(|topic| Some(topic.name?.to_string())).collect()
}

/// Checks that a stored transactional id goes on with a new producer. It is the id whose transaction was open, because
/// the other one expires a week after the release.
pub fn check_writes(nodes: &FixedNodes) {
    let describe = || wait_for("the id is known", DEADLINE, || nodes.try_json(&["txn", "describe", "unfinished"]));
    let stored = wait_for("the open transaction is aborted", DEADLINE, || {
        Some(describe()).filter(|id| id["state"] == "CompleteAbort")
    });
    let producer = transactional(nodes, "unfinished");
    producer.begin_transaction().expect("begun");
    send(&producer, "payments", "key", "committed-later");
    producer.commit_transaction(DEADLINE).expect("committed");
    let continued = describe();
    assert_eq!(continued["producer_id"], stored["producer_id"]);
    assert!(continued["producer_epoch"].as_i64() > stored["producer_epoch"].as_i64(), "{stored}, then {continued}");
    wait_for("the new transaction can be read", DEADLINE, || {
        let mut lines = BTreeSet::new();
        records(nodes, "payments", 0, &mut lines);
        lines.last().is_some_and(|line| line.contains("committed-later")).then_some(())
    });
}

fn client(nodes: &FixedNodes) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", nodes.bootstrap()).set("linger.ms", "0");
    config
}

fn transactional(nodes: &FixedNodes, id: &str) -> BaseProducer {
    let mut config = client(nodes);
    config.set("transactional.id", id).set("transaction.timeout.ms", "30000");
    let producer: BaseProducer = config.create().expect("a producer");
    producer.init_transactions(DEADLINE).expect("a producer id");
    producer
}

/// Writes one record as a batch of its own.
fn send(producer: &BaseProducer, topic: &str, key: &str, value: &str) {
    let record = BaseRecord::to(topic).partition(0).key(key).payload(value).timestamp(1_700_000_000_000);
    producer.send(record).map_err(|(error, _)| error).expect("queued");
    producer.flush(DEADLINE).expect("delivered");
}
