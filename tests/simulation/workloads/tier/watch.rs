//! Looks at the disks and into the bucket while the clients run.

use super::site::{Partition, Site};
use super::stored::{self, LocalStarts};
use super::{backup, topic_restore};
use crate::machine;
use crate::machine::bucket::{self, Bucket};
use crate::machine::host::Host;
use crate::report::{self, fail};
use crate::run::Phase;
use highwater_tier::backup::checkpoint::storage;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Weak;
use std::time::Duration;

/// The controller's mark, the bucket's location and the holds of restores are replaced. They have no data.
const REPLACEABLE: [&str; 3] = ["highwater-controller", "highwater-location", topic_restore::HOLDS];
/// A client that has got nowhere for this long waits for something.
const STALL_MIN: Duration = Duration::from_secs(5);

/// Checks the bucket until the clients stop. Returns a copy of it from one of those moments, if any could be restored.
pub async fn watch(site: &Site) -> Option<Bucket> {
    let (mut chance, mut copy, mut moments) = (machine::stream(&format!("watch of {}", site.url)), None, 0);
    let mut disks = BTreeMap::new();
    while !site.is_stopping.get() {
        machine::sleep(Duration::from_millis(chance.between(200, 2_000))).await;
        let now = BTreeMap::from_iter(site.cluster.brokers().iter().map(|node| (node.host, LocalStarts::of(node))));
        for partition in &site.partitions {
            check_disks(site, partition, &now, &disks);
            excuse_stalls(site, partition);
        }
        disks = now;
        let is_whole = backup::check_newest(site, &site.synced.borrow());
        bucket::of(&site.url, |bucket| {
            if let Some(name) = bucket.replaced.iter().find(|name| !REPLACEABLE.iter().any(|it| name.starts_with(it))) {
                fail("object overwritten", name);
            }
            let mut older = Vec::from_iter(bucket.below(storage::DIRECTORY).map(|(name, _)| name));
            older.pop();
            chance.some(&older, 1).iter().for_each(|name| backup::check_older(site, bucket, name));
            let entry = stored::newest_checkpoint(bucket).and_then(|it| stored::entry_in(&it.1, &site.partitions[0]));
            if is_whole && entry.is_some_and(|entry| entry.has_records()) {
                moments += 1;
                copy = chance.one_in(moments).then(|| bucket.clone()).or(copy.take());
            }
        });
    }
    copy
}

/// Checks invariant 10: the bucket has each record that a disk has dropped.
fn check_disks(
    site: &Site,
    partition: &Partition,
    disks: &BTreeMap<Host, LocalStarts>,
    earlier: &BTreeMap<Host, LocalStarts>,
) {
    let starts = Vec::from_iter(disks.iter().filter_map(|(host, starts)| Some((starts.get(partition)?, *host))));
    let Some(offset) = starts.iter().max().and_then(|(start, _)| first_absent(site, partition, *start)) else { return };
    for (start, host) in starts.iter().filter(|(start, _)| *start > offset) {
        // A former replica that is down keeps its short log, even after the others have turned the tiering off.
        let is_unchanged = earlier.get(host).and_then(|starts| starts.get(partition)) == Some(*start);
        if partition.was_disabled.get() && is_unchanged && starts.iter().any(|(other, _)| *other <= offset) {
            report::excuse("short log outlasts the tiering");
        } else {
            let evidence = format!("{host} has {} from offset {start} on", partition.name());
            fail("dropped before upload", format_args!("{evidence}, but the bucket lacks offset {offset}"));
        }
    }
}

fn first_absent(site: &Site, partition: &Partition, end: i64) -> Option<i64> {
    let (ledger, segments) = (partition.ledger.borrow(), bucket::of(&site.url, |it| stored::uploaded(it, partition)));
    let uploaded = BTreeSet::from_iter(segments.into_iter().flat_map(|(_, offsets)| offsets));
    let mut dropped = ledger.required(0..end);
    dropped.retain(|offset| !ledger.is_harmed(*offset));
    report::count("dropped records found in the bucket", dropped.len());
    dropped.into_iter().find(|offset| !uploaded.contains(offset))
}

/// Lets the clients of a damaged partition wait. A reader cannot pass the lost records, a replica cannot catch up
/// without them, and no repair skips them while a replica is down.
fn excuse_stalls(site: &Site, partition: &Partition) {
    if partition.is_damaged.get() && site.run.phase() == Phase::Healing {
        for progress in partition.progress.borrow().iter().filter_map(Weak::upgrade) {
            if machine::now() > progress.last_made.get() + STALL_MIN {
                report::excuse("client waits for a repair");
                progress.made();
            }
        }
    }
}
