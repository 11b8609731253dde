//! Judges the copies of the table at the end: those on the disks of the replicas, and that of a consumer.

use super::leftovers::{self, Replica};
use super::shared::{Shared, TOPIC};
use crate::checks::replicas::{self, Log};
use crate::clients::client::Client;
use crate::clients::reader::{LATEST, Reader};
use crate::{machine, report};
use chaos_checker::checker::{self, Kind as Anomaly};
use chaos_checker::history::Place;
use chaos_checker::history::table::{Row, TableCopy};
use highwater_proto::admin::DescribeTopicRequest;
use highwater_proto::admin::topics_client::TopicsClient;
use highwater_records::batch;
use highwater_records::control::{self, Outcome};
use highwater_records::record::Records;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// A log rests for a minute after a pass has met a full disk, and its tombstones then need further passes.
const COMPACTED_MAX: Duration = Duration::from_secs(120);
const LOOK_INTERVAL: Duration = Duration::from_millis(500);
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
const DECOMPRESSED_MAX: usize = 1 << 20;

/// An invariant that does not hold yet, and the evidence.
type Complaint = (&'static str, String);

/// Waits until each replica is in sync, right and compacted. Then it reads the topic. The writers must have ended.
pub async fn judge(shared: &Shared, client: &Rc<Client>) {
    let began = machine::now();
    while let Err((invariant, evidence)) = check_replicas(shared, began).await {
        if machine::now() > began + COMPACTED_MAX {
            report::fail(invariant, evidence);
        }
        machine::sleep(LOOK_INTERVAL).await;
    }
    for partition in 0..shared.partitions {
        let mut reader = Reader::new(client, TOPIC, partition, 0);
        let end = reader.offset_at(LATEST).await;
        reader.is_read_committed = true;
        let records = reader.read_to(end).await;
        let rows = records.iter().map(|one| (one.offset, Row::of_bytes(one.key.as_deref(), one.value.as_deref())));
        report::count("keys left", records.len());
        check_rows(shared, "a consumer".into(), partition, rows.collect())
            .unwrap_or_else(|(invariant, evidence)| report::fail(invariant, evidence));
    }
    report::count("writes of keys", shared.history.borrow().table.writes.len());
}

async fn check_replicas(shared: &Shared, began: Duration) -> Result<(), Complaint> {
    let (cluster, too_slow) = (&shared.run.cluster, |why: String| ("too slow", format!("{TOPIC}: {why}")));
    let request = DescribeTopicRequest { name: TOPIC.into(), local_only: false };
    let described = TopicsClient::new(cluster.brokers()[0].admin(CALL_TIMEOUT)).describe(request).await;
    let topic = described.map_err(|status| too_slow(status.to_string()))?.into_inner();
    let (mut copies, mut excuses) = (0, Vec::new());
    for partition in &topic.partitions {
        let (number, isr, all) = (partition.partition, &partition.isr, &partition.replicas);
        if isr.len() < all.len() {
            return Err(too_slow(format!("partition {number} has the ISR {isr:?} of {all:?}")));
        }
        let mut found = Vec::new();
        for id in all {
            let node = cluster.node(*id).ok_or_else(|| too_slow(format!("node {id} has left the cluster")))?;
            let (log, name) = (replicas::read(&node, &topic, number), format!("{TOPIC}-{number} of node {id}"));
            let rows = committed_rows(&log).map_err(|base| ("corrupt", format!("{name} is damaged at {base}")))?;
            check_rows(shared, format!("node {id}"), number, rows.clone())?;
            found.push(Replica { name, host: node.host, log, rows });
        }
        excuses.extend(leftovers::check(shared, &found, began).map_err(|why| ("not compacted", why))?);
        copies += found.len();
    }
    excuses.into_iter().for_each(report::excuse);
    report::count("compacted replicas checked", copies);
    Ok(())
}

/// Checks that a copy has the latest value of each key, and no value of a deleted one.
fn check_rows(shared: &Shared, holder: String, partition: i32, rows: Vec<(i64, Row)>) -> Result<(), Complaint> {
    let mut history = shared.history.borrow_mut();
    history.table.copies = vec![TableCopy { holder, place: partition as Place, rows, may_miss_deletions: false }];
    // `leftovers` knows exactly which records may be left.
    let anomaly = checker::check(&history).anomalies.into_iter().find(|found| found.kind != Anomaly::NotCompacted);
    anomaly.map_or(Ok(()), |found| Err((found.kind.name(), found.evidence)))
}

/// Returns the rows that the log's markers make visible, or the offset of a damaged batch.
fn committed_rows(log: &Log) -> Result<Vec<(i64, Row)>, i64> {
    let (mut rows, mut open) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
    for (base, (header, bytes)) in log {
        if batch::compute_crc(bytes) != header.crc {
            return Err(*base);
        }
        if let Some(marker) = control::marker_in(header, bytes) {
            rows.extend(
                open.remove(&header.producer_id).into_iter().flatten().filter(|_| marker.outcome == Outcome::Commit),
            );
            continue;
        }
        let target = if header.is_transactional() { open.entry(header.producer_id).or_default() } else { &mut rows };
        for record in Records::open(bytes, DECOMPRESSED_MAX).map_err(|_| *base)?.iter() {
            let record = record.map_err(|_| *base)?;
            target.push((record.offset.0, Row::of_bytes(record.key, record.value)));
        }
    }
    rows.sort_by_key(|(offset, _)| *offset);
    Ok(rows)
}
