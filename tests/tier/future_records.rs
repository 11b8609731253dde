//! A record whose timestamp lies ahead delays neither its upload nor its removal from the disk.

use super::support::*;
use crate::support::wait_for;
use rdkafka::config::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use std::time::{Duration, SystemTime};

#[test]
fn a_record_from_the_future_is_uploaded_and_leaves_the_disk() {
    let bucket = tempfile::tempdir().expect("a directory");
    let cluster = start("tier-future", 1, &[format!("highwater.tier.url=file://{}", bucket.path().display())], &[]);
    let tiered = ["remote.storage.enable=true", "internal.segment.bytes=2048", "local.retention.ms=500"];
    cluster.create_topic("plain", 1, 1, &tiered);
    cluster.create_topic("delayed", 1, 1, &[&tiered[..], &["remote.copy.lag.ms=300"]].concat());
    let producer: BaseProducer =
        ClientConfig::new().set("bootstrap.servers", cluster.bootstrap()).create().expect("a producer");
    let ahead = SystemTime::UNIX_EPOCH.elapsed().expect("a clock") + Duration::from_secs(50 * 60);
    for topic in ["plain", "delayed"] {
        let record = BaseRecord::to(topic).key("0").payload("0").timestamp(ahead.as_millis() as i64);
        producer.send(record).map_err(|(error, _)| error).expect("queued");
        producer.flush(DEADLINE).expect("delivered");
        produce(&cluster, topic, 1..100);
    }
    for topic in ["plain", "delayed"] {
        wait_for(&format!("{topic} has left the disk"), DEADLINE, || {
            (first_partition(&cluster, topic, "local_start") == 100).then_some(())
        });
        assert_eq!(consume(&cluster, &format!("{topic} --from-beginning")), Vec::from_iter(0..100));
    }
}
