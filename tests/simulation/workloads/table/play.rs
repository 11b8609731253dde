//! The course of the workload.

use super::shared::{Shared, TOPIC};
use super::{copies, restorer, writer};
use crate::clients::client::Client;
use crate::clients::transactional::Protocol;
use crate::machine;
use crate::plan::shape::Configs;
use crate::run::Run;
use crate::workloads::churn;
use chaos_checker::history::{History, PlaceName};
use futures::future::join_all;
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

pub fn configure(configs: &mut Configs) {
    // At this rate a pass lasts for a part of a second, so that faults fall inside it.
    for (name, value) in [("log.cleaner.backoff.ms", "300"), ("log.cleaner.io.max.bytes.per.second", "150000")] {
        configs.entry(name.into()).or_insert(value.into());
    }
}

pub async fn play(run: Rc<Run>) {
    let mut chance = machine::stream("table");
    let partitions = chance.between(1, 3) as i32;
    let places = (0..partitions).map(|partition| PlaceName { topic: TOPIC.into(), partition, page_cache: false });
    let shared = Rc::new(Shared {
        run: run.clone(),
        partitions,
        segment_bytes: *chance.choose(&[2_048, 4_096, 16_384]),
        delete_retention: Duration::from_millis(*chance.choose(&[0, 500, 3_000])),
        history: RefCell::new(History { places: places.collect(), ..History::default() }),
        acknowledged: RefCell::default(),
    });
    let client = Client::new(&run.cluster, "table-checker");
    let (segment_bytes, retention_ms) =
        (shared.segment_bytes.to_string(), shared.delete_retention.as_millis().to_string());
    let configs = [
        ("cleanup.policy", "compact"),
        ("compression.type", *chance.choose(&["producer", "producer", "gzip", "snappy", "lz4", "zstd"])),
        ("delete.retention.ms", &retention_ms),
        ("max.compaction.lag.ms", *chance.choose(&["1000", "4000"])),
        ("min.cleanable.dirty.ratio", "0"),
        ("internal.segment.bytes", &segment_bytes),
    ];
    client.create_topic(TOPIC, partitions, &configs).await;
    let churn = churn::prepare(&run, "table").await;
    run.prepared().await;

    let protocols = [None, None, Some(Protocol::Classic), Some(Protocol::Kip890)];
    let writers = (0..2).map(|number| {
        run.spawn_client(number.into(), writer::write(shared.clone(), number, *chance.choose(&protocols)))
    });
    let restorers = (0..partitions)
        .map(|partition| run.spawn_client(partition as usize, restorer::restore(shared.clone(), partition)));
    futures::join!(join_all(writers), join_all(restorers), churn);
    copies::judge(&shared, &client).await;
}
