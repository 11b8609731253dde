//! Samples the figures that must not keep growing, and reports their trends.

use super::growth::{self, Sample, Tolerance};
use super::http;
use super::rules::{OLDEST_NODE, TIMED_NODE, WARM_UP_MIN};
use crate::checker::{Anomaly, Kind};
use crate::clock::Clock;
use crate::cluster::disk::WRITE_AHEAD_FILES;
use crate::cluster::layout::{Layout, NodeId, Port};
use crate::faults::driver::Driver;
use crate::status::Status;
use crate::workload::setup::Recorded;
use anyhow::{Context, ensure};
use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

pub const SAMPLE_EVERY: Duration = Duration::from_secs(2);
const READY_WITHIN: Duration = Duration::from_secs(60);
/// A node's journal grows in steps up to this size, and a step may come at any time.
const JOURNAL_KIB_MAX: u64 = 65 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Measure {
    Memory,
    Leases,
    Descriptors,
    Threads,
    Disk,
    RestartedDisk,
    StartTime,
    StartReads,
}

const MEASURES: [(Measure, &str, Tolerance); 8] = [
    (Measure::Memory, "memory KiB", Tolerance { amount: 4 << 10, percent: 5 }),
    (Measure::Leases, "leased KiB", Tolerance { amount: 1 << 10, percent: 5 }),
    (Measure::Descriptors, "descriptors", Tolerance { amount: 16, percent: 5 }),
    (Measure::Threads, "threads", Tolerance { amount: 4, percent: 5 }),
    (Measure::Disk, "disk KiB", Tolerance { amount: 4 << 10, percent: 10 }),
    (Measure::RestartedDisk, "restarted disk KiB", Tolerance { amount: 4 << 10, percent: 10 }),
    (Measure::StartTime, "start ms", Tolerance { amount: 200, percent: 25 }),
    (Measure::StartReads, "start's reads KiB", Tolerance { amount: 8 << 10, percent: 25 }),
];

pub struct Measures {
    layout: Layout,
    clock: Clock,
    oldest_pid: u32,
    samples: Recorded<BTreeMap<Measure, Vec<Sample>>>,
}

impl Measures {
    pub fn new(driver: &Driver) -> anyhow::Result<Measures> {
        let nodes = &driver.cluster.nodes;
        let oldest_pid = nodes.pid(OLDEST_NODE).context("the first node does not run")?;
        Ok(Measures { layout: nodes.layout.clone(), clock: driver.clock, oldest_pid, samples: Recorded::default() })
    }

    pub fn sample(&self) {
        let pid = self.oldest_pid;
        self.note(Measure::Memory, process_field(pid, "status", "RssAnon:"));
        self.note(Measure::Threads, process_field(pid, "status", "Threads:"));
        self.note(
            Measure::Descriptors,
            std::fs::read_dir(format!("/proc/{pid}/fd")).ok().map(|all| all.count() as u64),
        );
        self.note(Measure::Disk, self.disk_kib(OLDEST_NODE));
        self.note(Measure::RestartedDisk, self.disk_kib(TIMED_NODE));
        self.note(Measure::Leases, self.leased_kib().into_values().reduce(|sum, kib| sum + kib));
    }

    /// Kills a node, and measures its start until it is ready.
    pub fn time_start(&self, driver: &mut Driver) -> anyhow::Result<()> {
        driver.tick()?;
        driver.cluster.nodes.kill(TIMED_NODE)?;
        let (began_ms, admin) = (self.clock.ms(), self.layout.address(TIMED_NODE, Port::Admin));
        driver.cluster.nodes.start_node(TIMED_NODE)?;
        if !driver.wait(READY_WITHIN, |_| http::get(&admin, "/readyz").is_ok())? {
            ensure!(!driver.is_interrupted(), "interrupted");
            let evidence = format!("node {TIMED_NODE} was not ready {READY_WITHIN:?} after its start");
            driver.report(Anomaly::new(Kind::TooSlow, evidence));
        }
        self.note(Measure::StartTime, Some(u64::from(self.clock.ms() - began_ms)));
        let read = driver.cluster.nodes.pid(TIMED_NODE).and_then(|pid| process_field(pid, "io", "rchar:"));
        self.note(Measure::StartReads, read.map(|bytes| bytes >> 10));
        Ok(())
    }

    /// Returns the shares of its memory budget that the oldest node uses.
    pub fn leased_kib(&self) -> BTreeMap<String, u64> {
        let page = http::get(&self.layout.address(OLDEST_NODE, Port::Admin), "/metrics").unwrap_or_default();
        let share = |line: &str| {
            let (name, bytes) = line.strip_prefix("highwater_memory_used_bytes{share=\"")?.split_once("\"} ")?;
            Some((name.to_string(), bytes.parse::<u64>().ok()? >> 10)).filter(|(_, kib)| *kib > 0)
        };
        page.lines().filter_map(share).collect()
    }

    pub fn newest(&self) -> String {
        let samples = self.samples.lock();
        let figures = MEASURES
            .iter()
            .filter_map(|(measure, name, _)| Some(format!("{name} {}", samples.get(measure)?.last()?.value)));
        figures.collect::<Vec<_>>().join(", ")
    }

    /// Prints the trends up to now, and adds an anomaly for each growing one. Fails if a measure has too few samples.
    pub fn judge(&self, status: &Status, anomalies: &mut Vec<Anomaly>) -> anyhow::Result<()> {
        let end_ms = self.clock.ms();
        let start_ms = (end_ms / 4).max(u32::try_from(WARM_UP_MIN.as_millis())?);
        let (mut all, mut unknown, mut rows) = (self.samples.copy(), Vec::new(), Vec::new());
        status.print("| measure | early, upper quartile | late, lower quartile | verdict |");
        for (measure, name, tolerance) in MEASURES {
            let samples = all.remove(&measure).unwrap_or_default();
            rows.extend(samples.iter().map(|sample| format!("{name},{},{}\n", sample.at_ms, sample.value)));
            let Some(trend) = growth::trend(&samples, start_ms..end_ms, tolerance) else {
                status.print(&format!("| {name} | | | too few samples |"));
                unknown.push(name);
                continue;
            };
            let (early, late) = (trend.early_high, trend.late_low);
            status.print(&format!(
                "| {name} | {early} | {late} | {} |",
                if trend.is_growing { "GROWS" } else { "steady" }
            ));
            if trend.is_growing {
                anomalies.push(Anomaly::new(Kind::KeepsGrowing, format!("{name}: from {early} to {late}")));
            }
        }
        std::fs::write(self.layout.keep.join("samples.csv"), rows.concat())?;
        ensure!(unknown.is_empty(), "too few samples of {}; a soak needs about ten minutes", unknown.join(", "));
        Ok(())
    }

    fn note(&self, measure: Measure, value: Option<u64>) {
        let sample = value.map(|value| Sample { at_ms: self.clock.ms(), value });
        self.samples.lock().entry(measure).or_default().extend(sample);
    }

    fn disk_kib(&self, node: NodeId) -> Option<u64> {
        let data = self.layout.data(node);
        let journal_kib: u64 =
            WRITE_AHEAD_FILES.iter().filter_map(|name| allocated_kib(&data.join("partitions").join(name))).sum();
        allocated_kib(&data)?.checked_sub(journal_kib.min(JOURNAL_KIB_MAX))
    }
}

/// Returns the number after a label in a file of `/proc`.
pub fn process_field(pid: u32, file: &str, label: &str) -> Option<u64> {
    let text = std::fs::read_to_string(format!("/proc/{pid}/{file}")).ok()?;
    text.lines().find_map(|line| line.strip_prefix(label)?.split_whitespace().next()?.parse().ok())
}

/// Returns the disk space of a file or a directory. Files may vanish meanwhile.
fn allocated_kib(path: &Path) -> Option<u64> {
    let below = path.read_dir().into_iter().flatten().flatten().filter_map(|entry| allocated_kib(&entry.path()));
    Some(path.symlink_metadata().ok()?.blocks() / 2 + below.sum::<u64>())
}
