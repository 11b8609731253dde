//! Ends a run after its last fault: heals the cluster, lets the clients finish, reads everything back, and compares
//! the nodes.

use crate::admin::proto;
use crate::checker::{Anomaly, Kind};
use crate::cluster::layout::NodeId;
use crate::faults::driver::Driver;
use crate::faults::inject::TestedCluster;
use crate::history::{History, Place};
use crate::logs;
use crate::mode::Mode;
use crate::workload::load::Load;
use crate::workload::setup::Setup;
use crate::workload::topics::{Places, Workload, is_compacted};
use crate::workload::{group, reader};
use anyhow::Context;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

mod queue;
mod tables;
mod transactions;

pub use tables::read_tables;

const ASK: Duration = Duration::from_secs(3);
const IN_SYNC_WITHIN: Duration = Duration::from_secs(60);
const SETTLED_WITHIN: Duration = Duration::from_secs(30);
const READ_WITHIN: Duration = Duration::from_secs(30);

/// The ends of all places, as their leaders tell them.
#[derive(Default)]
pub struct Ends {
    high_watermarks: BTreeMap<Place, i64>,
    /// The in-sync replicas. If some replica is missing here, there is a complaint already.
    in_sync: BTreeMap<Place, Vec<NodeId>>,
    out_of_sync: BTreeMap<Place, Vec<NodeId>>,
    /// Complaints about places whose high watermark is below the log's end, or whose replicas are being moved.
    unsettled: Vec<String>,
}

/// Fills in the history. Anomalies of the cluster itself go to the driver's.
pub fn finish(driver: &mut Driver, mut load: Load, history: &mut History) -> anyhow::Result<()> {
    heal(driver, &load)?;
    let ends = stop_clients(driver, &mut load, history)?;
    read_compacted_tables(driver, &load.setup, history, &ends)?;
    compare_nodes(driver, history, &ends)
}

/// Heals all faults, and waits until all clients work again.
pub fn heal(driver: &mut Driver, load: &Load) -> anyhow::Result<()> {
    driver.status.say("healing all faults");
    driver.heal()?;
    driver.wait_writable("the last healing")?;
    wait_in_sync(driver)?;
    driver.status.say("all replicas are in sync; waiting for the producers' last results");
    load.transactions.as_ref().map_or(Ok(()), |running| transactions::wait_for_commits(driver, running))
}

pub fn wait_in_sync(driver: &mut Driver) -> anyhow::Result<()> {
    if !driver.wait(IN_SYNC_WITHIN, |cluster| cluster.out_of_sync().is_none())? {
        let (why, waited) = (driver.cluster.out_of_sync().unwrap_or_default(), driver.patience(IN_SYNC_WITHIN));
        let evidence = format!("not all replicas were in sync within {waited:?} after the last fault: {why}");
        driver.anomalies.push(Anomaly::new(Kind::TooSlow, evidence));
    }
    Ok(())
}

/// Ends the clients, and reads all topics back that are not compacted.
pub fn stop_clients(driver: &mut Driver, load: &mut Load, history: &mut History) -> anyhow::Result<Ends> {
    load.stop_sending(history);
    if let Some(running) = &load.transactions {
        history.transactions = transactions::finish(driver, running, &load.setup)?;
    }
    if load.queue.is_some() {
        history.queue.starts = queue::wait_until_finished(driver, load)?;
    }
    let ends = read_plain(driver, history)?;
    if load.queue.is_some() {
        queue::read_back(driver, &load.setup, history)?;
    }
    let (progress, high_watermarks) = (load.setup.progress.clone(), history.high_watermarks.clone());
    if !driver.wait(READ_WITHIN, |_| progress.behind(&high_watermarks).is_empty())? {
        for (reader, place, at) in progress.behind(&high_watermarks) {
            let evidence = format!(
                "{:?} after the last send, reader {reader} has read only {at} of {} records in {}",
                driver.patience(READ_WITHIN),
                high_watermarks[&place],
                load.places.names[usize::from(place)]
            );
            driver.anomalies.push(Anomaly::new(Kind::TooSlow, evidence));
        }
    }
    load.stop_reading(history);
    history.committed = group::committed(&load.setup.bootstrap, group::GROUP, &load.places)?;
    if driver.cluster.page_cache_lost {
        history.forget_page_cache();
    }
    Ok(ends)
}

/// Replaces the records and offsets that were found at the end by those of the driver's present cluster.
pub fn read_again(driver: &mut Driver, setup: &Setup, history: &mut History) -> anyhow::Result<()> {
    wait_in_sync(driver)?;
    if history.transactions.is_complete {
        transactions::read_back(driver, setup, &mut history.transactions)?;
    }
    read_plain(driver, history)?;
    history.committed = group::committed(&setup.bootstrap, group::GROUP, &Places::of(&[Workload::Plain]))?;
    if driver.cluster.page_cache_lost {
        history.forget_page_cache();
    }
    read_tables(setup, history)
}

/// Waits until the ends of all logs stand still, and reads the topics of the plain workload up to them.
fn read_plain(driver: &mut Driver, history: &mut History) -> anyhow::Result<Ends> {
    let mut ends = None;
    driver.wait(SETTLED_WITHIN, |cluster| {
        ends = ask_ends(cluster).or(ends.take());
        ends.as_ref().is_some_and(|ends| ends.unsettled.is_empty())
    })?;
    let ends = ends.context("the leaders did not report the ends of their logs, so the history cannot be checked")?;
    for evidence in &ends.unsettled {
        let evidence = format!("{:?} after the last send, {evidence}", driver.patience(SETTLED_WITHIN));
        driver.anomalies.push(Anomaly::new(Kind::TooSlow, evidence));
    }
    let (places, bootstrap) = (Places::of(&[Workload::Plain]), driver.cluster.nodes.layout.bootstrap());
    history.ends.clone_from(&ends.high_watermarks);
    history.high_watermarks.clone_from(&ends.high_watermarks);
    history.high_watermarks.retain(|place, _| *place < places.count());
    driver.status.say("reading everything back");
    history.last = reader::read_all(&bootstrap, &places, &history.high_watermarks, driver.clock)?;
    Ok(ends)
}

/// Gives compaction its time, and then reads the compacted topics as a consumer.
pub fn read_compacted_tables(
    driver: &mut Driver,
    setup: &Setup,
    history: &mut History,
    ends: &Ends,
) -> anyhow::Result<()> {
    tables::wait_for_compaction(driver, setup, history, &ends.in_sync)?;
    read_tables(setup, history)
}

/// Stops all nodes, and compares their metadata and their logs.
pub fn compare_nodes(driver: &mut Driver, history: &mut History, ends: &Ends) -> anyhow::Result<()> {
    compare_images(driver)?;
    driver.status.say("stopping all nodes, to compare their logs");
    driver.status.be_quiet();
    let unclean = driver.cluster.nodes.stop_all()?;
    if !unclean.is_empty() {
        let evidence = format!("these nodes did not stop cleanly when all were stopped together: {unclean:?}");
        driver.anomalies.push(Anomaly::new(Kind::TooSlow, evidence));
    }
    // A tiered replica has only the newest rows.
    if driver.cluster.mode != Mode::Tier {
        let on_disk = tables::on_disk(&driver.cluster.nodes.layout, history, &ends.in_sync)?;
        history.table.copies.extend(on_disk);
    }
    compare_replicas(driver, history, ends)
}

/// Returns `None` until every leader has told its offsets.
fn ask_ends(cluster: &TestedCluster) -> Option<Ends> {
    let mut ends = Ends::default();
    for topic in &cluster.places.topics {
        let first = cluster.places.number(topic.name, 0)?;
        if !cluster.is_used(first) {
            continue;
        }
        for partition in cluster.admin.topic(1, topic.name, ASK)?.partitions {
            let place = cluster.places.number(topic.name, partition.partition)?;
            let offsets: proto::PartitionOffsets = partition.offsets?;
            if !offsets.told_by_leader {
                return None;
            }
            if offsets.high_watermark != offsets.log_end {
                let (end, name) = (offsets.log_end, &cluster.places.names[usize::from(place)]);
                ends.unsettled
                    .push(format!("{name}'s high watermark is {}, its log ends at {end}", offsets.high_watermark));
            }
            if !partition.adding.is_empty() || !partition.removing.is_empty() {
                ends.unsettled.push(format!("{} is still being moved", cluster.places.names[usize::from(place)]));
            }
            ends.high_watermarks.insert(place, offsets.high_watermark);
            let in_sync = partition.isr.iter().filter_map(|node| NodeId::try_from(*node).ok()).collect();
            ends.in_sync.insert(place, in_sync);
            let others = partition.replicas.iter().filter(|node| !partition.isr.contains(node));
            ends.out_of_sync.insert(place, others.filter_map(|node| NodeId::try_from(*node).ok()).collect());
        }
    }
    Some(ends)
}

/// Checks that all nodes have the same metadata at the same Raft index.
fn compare_images(driver: &mut Driver) -> anyhow::Result<()> {
    let mut hashes = Vec::new();
    if driver.cluster.admin.describe(1, true, ASK).is_some_and(|answer| answer.image_hash.is_none()) {
        driver.status.say("this binary returns no hash of its metadata, so the metadata is not compared");
        return Ok(());
    }
    let same_index = driver.wait(SETTLED_WITHIN, |cluster| {
        hashes = cluster
            .nodes
            .layout
            .ids()
            .filter_map(|node| {
                let answer = cluster.admin.describe(node, true, ASK)?;
                Some((node, answer.image_index, answer.image_hash?))
            })
            .collect();
        hashes.len() == usize::from(cluster.nodes.layout.nodes)
            && hashes.iter().all(|(_, index, _)| *index == hashes[0].1)
    })?;
    if !same_index {
        let evidence = format!(
            "for {:?} the nodes were never at the same Raft index: {hashes:?}",
            driver.patience(SETTLED_WITHIN)
        );
        driver.anomalies.push(Anomaly::new(Kind::TooSlow, evidence));
    } else if hashes.iter().any(|(_, _, hash)| *hash != hashes[0].2) {
        driver.anomalies.push(Anomaly::new(Kind::ImagesDiffer, format!("(node, index, hash): {hashes:x?}")));
    } else {
        driver
            .status
            .say(&format!("all nodes have the same metadata: hash {:016x} at index {}", hashes[0].2, hashes[0].1));
    }
    Ok(())
}

fn compare_replicas(driver: &mut Driver, history: &History, ends: &Ends) -> anyhow::Result<()> {
    let layout = driver.cluster.nodes.layout.clone();
    let mut folders: BTreeMap<(NodeId, String), PathBuf> = BTreeMap::new();
    for node in layout.ids() {
        for (name, path) in logs::partitions(&layout.data(node))? {
            folders.insert((node, name), path);
        }
    }
    let (mut compared, is_tiered) = (0, driver.cluster.mode == Mode::Tier);
    for (place, high_watermark) in &ends.high_watermarks {
        let name = history.place(*place).to_string();
        let mut replicas = Vec::new();
        for node in &ends.in_sync[place] {
            match folders.get(&(*node, name.clone())) {
                Some(path) => replicas.push((*node, path.clone())),
                None => driver.anomalies.push(Anomaly::new(
                    Kind::ReplicasDiffer,
                    format!("{name}: node {node} has no folder of this partition"),
                )),
            }
        }
        compared += replicas.len();
        // Without this, the run would prove nothing about reads from the bucket.
        if is_tiered && replicas.iter().all(|(_, path)| logs::local_start(path).is_ok_and(|start| start == 0)) {
            driver.anomalies.push(Anomaly::new(Kind::NotTiered, format!("{name}: all replicas begin at offset 0")));
        }
        // Compacted replicas may differ in old records. The checker compares them key by key.
        if is_compacted(&history.place(*place).topic) {
            continue;
        }
        if let Some((node, path)) = replicas.first() {
            // Long after the last healing, even a replica that is out of sync must have dropped its diverged batches.
            for other in &ends.out_of_sync[place] {
                let Some(behind) = folders.get(&(*other, name.clone())) else { continue };
                let found = logs::divergence((*node, path), (*other, behind))?;
                driver.anomalies.extend(found.map(|why| Anomaly::new(Kind::ReplicasDiffer, format!("{name}: {why}"))));
            }
            for broken in logs::broken_sequences(path)? {
                let evidence = format!("{name} on node {node}: {broken}");
                driver.anomalies.push(Anomaly::new(Kind::BrokenSequence, evidence));
            }
        }
        for difference in logs::differences(&replicas, *high_watermark, is_tiered)? {
            driver.anomalies.push(Anomaly::new(Kind::ReplicasDiffer, format!("{name}: {difference}")));
        }
    }
    driver.status.say(&format!("{compared} replicas compared"));
    Ok(())
}
