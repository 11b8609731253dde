//! Looks at the disks and into the bucket while the clients run.

use super::backup;
use super::site::{Partition, Site};
use super::stored::{self, LocalStarts};
use crate::machine;
use crate::machine::bucket::{self, Bucket};
use crate::report::{self, fail};
use highwater_tier::checkpoint::storage;
use std::collections::BTreeSet;
use std::time::Duration;

/// Each new controller replaces its mark, and a cluster on a copy of the bucket its location. They hold no data.
const REPLACEABLE: [&str; 2] = ["highwater-controller", "highwater-location"];

/// Checks the bucket until the clients stop. Returns a copy of it from one of those moments, if any could be restored.
pub async fn watch(site: &Site) -> Option<Bucket> {
    let (mut chance, mut copy, mut moments) = (machine::stream(&format!("watch of {}", site.url)), None, 0);
    while !site.is_stopping.get() {
        machine::sleep(Duration::from_millis(chance.between(200, 2_000))).await;
        check_disks(site);
        let is_whole = backup::check_newest(site, &site.synced.borrow());
        moments += u64::from(is_whole);
        bucket::of(&site.url, |bucket| {
            if let Some(name) = bucket.replaced.iter().find(|name| !REPLACEABLE.contains(&name.as_str())) {
                fail("object overwritten", name);
            }
            chance.some(&kept_checkpoints(bucket), 1).iter().for_each(|name| backup::check_older(site, bucket, name));
            if is_whole && chance.one_in(moments) {
                copy = Some(bucket.clone());
            }
        });
    }
    copy
}

/// Leaves out a checkpoint whose request was so slow that it arrived after its number had expired.
fn kept_checkpoints(bucket: &Bucket) -> Vec<String> {
    let all = Vec::from_iter(bucket.below(storage::DIRECTORY));
    let in_order = all.windows(2).filter(|pair| pair[0].1.written_at <= pair[1].1.written_at);
    in_order.map(|pair| pair[0].0.clone()).collect()
}

/// Checks invariant 10: the bucket has each record that a disk has dropped.
fn check_disks(site: &Site) {
    let disks = Vec::from_iter(site.cluster.brokers().iter().map(|node| (node.host, LocalStarts::of(node))));
    for partition in &site.partitions {
        let starts = disks.iter().filter_map(|(host, starts)| Some((starts.get(partition)?, *host)));
        // A former replica that is down keeps its short log, even after the others have turned the tiering off.
        let Some((start, host)) = (if partition.is_switched { starts.min() } else { starts.max() }) else { continue };
        if let Some(offset) = first_absent(site, partition, start) {
            let evidence = format!("{host} has {} from offset {start} on", partition.name());
            fail("dropped before upload", format_args!("{evidence}, but the bucket lacks offset {offset}"));
        }
    }
}

fn first_absent(site: &Site, partition: &Partition, end: i64) -> Option<i64> {
    let (ledger, segments) = (partition.ledger.borrow(), bucket::of(&site.url, |it| stored::uploaded(it, partition)));
    let uploaded = BTreeSet::from_iter(segments.into_iter().flat_map(|(_, offsets)| offsets));
    let mut dropped = ledger.required(0..end);
    dropped.retain(|offset| !ledger.harmed.iter().any(|range| range.contains(offset)));
    report::count("dropped records found in the bucket", dropped.len());
    dropped.into_iter().find(|offset| !uploaded.contains(offset))
}
