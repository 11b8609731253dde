//! Topics whose tiering is turned off.

use super::files::{objects, partition_directory, url};
use super::support::*;
use crate::support::load::read_all;
use crate::support::{Cluster, wait_for};
use rdkafka::config::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

/// Writes the numbers below 300 in three transactions, and aborts the second.
pub fn write_transactions(cluster: &Cluster, topic: &str) {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", cluster.bootstrap()).set("batch.num.messages", "10").set("transactional.id", "id");
    let producer: BaseProducer = config.create().expect("a producer");
    producer.init_transactions(DEADLINE).expect("a producer id");
    for first in [0, 100, 200] {
        producer.begin_transaction().expect("begun");
        for number in first..first + 100 {
            producer.send(BaseRecord::<(), _>::to(topic).payload(&format!("{number:030}"))).expect("queued");
        }
        producer.flush(DEADLINE).expect("delivered");
        let ended =
            if first == 100 { producer.abort_transaction(DEADLINE) } else { producer.commit_transaction(DEADLINE) };
        ended.expect("ended");
    }
}

pub fn committed(cluster: &Cluster, topic: &str) -> Vec<u64> {
    let values = read_all(&cluster.bootstrap(), topic, 1).into_iter().map(|(.., value)| value);
    values.map(|value| String::from_utf8(value).unwrap().parse().unwrap()).collect()
}

#[test]
fn tiering_ends_without_a_loss_and_the_deleting_way_names_its_loss() {
    let bucket = tempfile::tempdir().unwrap();
    let cluster = start("tier-disable", 1, &[url(bucket.path())], &["log.cleaner.backoff.ms=50"]);
    cluster.create_topic("log", 1, 1, &TIERED);
    let compacted = ["remote.storage.enable=true", "cleanup.policy=compact", "min.cleanable.dirty.ratio=0"];
    cluster.create_topic("keys", 1, 1, &compacted);
    let directories = ["log", "keys"].map(|topic| bucket.path().join(partition_directory(&cluster, topic)));
    write_transactions(&cluster, "log");
    produce(&cluster, "keys", 0..100);
    produce(&cluster, "keys", 50..100);
    json(&cluster, "tier sync");
    wait_for("only the bucket has the older records", DEADLINE, || {
        let starts = ["log", "keys"].map(|topic| first_partition(&cluster, topic, "local_start"));
        (starts[0] > 210 && starts[1] == 150).then_some(())
    });
    assert_refused(&cluster, "topic config set keys remote.storage.enable=false", "offsets 0 to 149 of keys-0");
    let deleting = "topic config set log remote.storage.enable=false remote.log.delete.on.disable=true --validate-only";
    assert!(cli(&cluster, deleting).assert_ok(deleting).stderr().contains("deletes offsets 0 to "));

    for topic in ["log", "keys"] {
        assert_eq!(json(&cluster, &format!("tier disable {topic}"))["changed"], true);
        assert_eq!(json(&cluster, &format!("tier disable {topic}"))["changed"], false);
        let configs = &json(&cluster, &format!("topic describe {topic}"))["configs"];
        assert!(configs["remote.log.delete.on.disable"].is_null() && configs["highwater.tier.download"].is_null());
    }
    wait_for("the bucket is empty", DEADLINE, || {
        directories.iter().all(|directory| objects(directory, "segment").is_empty()).then_some(())
    });
    for _ in 0..2 {
        assert_eq!(committed(&cluster, "log"), Vec::from_iter((0..100).chain(200..300)));
        assert_eq!(consume(&cluster, "keys --from-beginning"), Vec::from_iter(0..100));
        cluster.kill_and_start_all();
        cluster.wait_served("log");
    }
    produce(&cluster, "keys", 100..110);
    assert_eq!(consume(&cluster, "keys --from-beginning"), Vec::from_iter(0..110));
    assert!(!cluster.log(1).contains("damaged"), "{}", cluster.log(1));
}
