//! Runs rounds of faults, and restarts nodes that end by themselves. After each round it waits until every place
//! takes writes again.

use super::inject::{Begun, TestedCluster};
use super::kind::Kind as FaultKind;
use super::plan::{Fault, Round};
use crate::checker::{Anomaly, Kind};
use crate::clock::{Clock, seconds};
use crate::status::Status;
use crate::workload::progress::Progress;
use crate::workload::topics::TXN;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Every partition must take writes this soon after everything is healed.
pub const WRITABLE_WITHIN_MS: u32 = 10_000;
/// The wait for writes rarely takes longer than this. If it does, the state of every thread is written down.
const LOOKED_AT_MS: u32 = 5_000;
/// After this time the wait for writes is given up, to go on with the next round.
const WRITABLE_GIVEN_UP_MS: u32 = 40_000;
/// The longest wait in a run with a deliberate bug. The awaited state may never come, and by then the data shows the
/// bug.
const BUG_WAITS_MAX: Duration = Duration::from_secs(10);
const COMMITS_BETWEEN_ROUNDS: u64 = 3;
const COMMITS_WAIT_MAX: Duration = Duration::from_secs(5);
const TICK: Duration = Duration::from_millis(20);
/// A node that ended is restarted after this time, as a supervisor would do.
const RESTART_AFTER_MS: u32 = 1_000;
/// The most ends of nodes that are reported. The same node ending again and again tells nothing new.
const ENDS_TOLD_MAX: usize = 5;

pub struct Driver {
    pub cluster: TestedCluster,
    pub status: Arc<Status>,
    pub progress: Arc<Progress>,
    pub clock: Clock,
    /// Set by Ctrl-C.
    pub interrupted: Arc<AtomicBool>,
    pub anomalies: Vec<Anomaly>,
    /// After each round, the time until every place took writes.
    pub writable_ms: Vec<u32>,
    /// Kinds of faults that were made, without those that were left out.
    made: BTreeSet<FaultKind>,
    has_bug: bool,
    restarts: Vec<(u32, u16)>,
    ends: usize,
}

impl Driver {
    pub fn new(
        cluster: TestedCluster,
        status: Arc<Status>,
        progress: Arc<Progress>,
        clock: Clock,
        interrupted: Arc<AtomicBool>,
        has_bug: bool,
    ) -> Driver {
        let (anomalies, writable_ms, restarts) = (Vec::new(), Vec::new(), Vec::new());
        Driver {
            cluster,
            status,
            progress,
            clock,
            interrupted,
            anomalies,
            writable_ms,
            made: BTreeSet::new(),
            has_bug,
            restarts,
            ends: 0,
        }
    }

    pub fn has_made(&self, kind: FaultKind) -> bool {
        self.made.contains(&kind)
    }

    pub fn is_interrupted(&self) -> bool {
        self.interrupted.load(Ordering::Relaxed)
    }

    pub fn round(&mut self, round: &Round) -> anyhow::Result<()> {
        let start = self.clock.ms();
        let mut waiting: Vec<_> = round.steps.iter().collect();
        let mut held: Vec<(u32, &Fault)> = Vec::new();
        while (!waiting.is_empty() || !held.is_empty()) && !self.is_interrupted() {
            let due = |at: u32| self.clock.ms() >= at;
            if let Some(at) = waiting.iter().position(|step| due(start + step.begin_ms)) {
                let step = waiting.remove(at);
                if self.begin(&step.fault)? {
                    held.push((self.clock.ms() + step.hold_ms, &step.fault));
                }
            } else if let Some(at) = held.iter().position(|(until, _)| due(*until)) {
                let (_, fault) = held.remove(at);
                self.end(fault)?;
            }
            self.tick()?;
        }
        if round.steps.is_empty() {
            return Ok(());
        }
        if let Some(complaint) = self.cluster.undo_operator() {
            self.report(Anomaly::new(Kind::TooSlow, complaint));
        }
        self.wait_writable(&round.to_string())?;
        self.wait_for_commits()
    }

    /// Lets transactions get going again, so that the next fault meets some. They recover later than plain writes.
    pub fn wait_for_commits(&mut self) -> anyhow::Result<()> {
        if self.cluster.places.of_topic(TXN.name).is_empty() {
            return Ok(());
        }
        let progress = self.progress.clone();
        let wanted = progress.commits.load(Ordering::Relaxed) + COMMITS_BETWEEN_ROUNDS;
        self.wait(COMMITS_WAIT_MAX, |_| progress.commits.load(Ordering::Relaxed) >= wanted).map(drop)
    }

    fn begin(&mut self, fault: &Fault) -> anyhow::Result<bool> {
        self.status.begin(&fault.to_string());
        match self.cluster.begin(fault)? {
            Begun::Done(details) => {
                self.made.insert(fault.kind());
                if !details.is_empty() {
                    self.status.say(&format!("{fault}: {details}"));
                }
            }
            Begun::LeftOut(why) => {
                self.status.say(&format!("{fault} is left out: {why}"));
                self.status.end(&fault.to_string());
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn end(&mut self, fault: &Fault) -> anyhow::Result<()> {
        if let Some(complaint) = self.cluster.end(fault)? {
            self.report(Anomaly::new(Kind::TooSlow, complaint));
        }
        self.status.end(&fault.to_string());
        Ok(())
    }

    fn report(&mut self, anomaly: Anomaly) {
        self.status.say(&format!("{}: {}", anomaly.kind.name(), anomaly.evidence));
        self.anomalies.push(anomaly);
    }

    /// Restarts nodes that have ended by themselves.
    pub fn tick(&mut self) -> anyhow::Result<()> {
        for (node, details) in self.cluster.nodes.ended() {
            if self.cluster.has_failing_disk(node) {
                self.status.say(&format!("node {node} has ended, as it must when its disk fails"));
                continue;
            }
            let now = self.clock.ms();
            self.restarts.push((now + RESTART_AFTER_MS, node));
            self.ends += 1;
            if self.ends <= ENDS_TOLD_MAX {
                let during = self.status.faults();
                let during = if during.is_empty() { "no fault".to_string() } else { during };
                self.report(Anomaly::new(Kind::NodeEnded, format!("at {} during {during}: {details}", seconds(now))));
            }
        }
        let now = self.clock.ms();
        while let Some(at) = self.restarts.iter().position(|(at, _)| *at <= now) {
            let (_, node) = self.restarts.remove(at);
            self.cluster.nodes.start_node(node)?;
        }
        std::thread::sleep(TICK);
        Ok(())
    }

    /// Waits, after everything was healed, until each place has acked a record that was sent since.
    pub fn wait_writable(&mut self, after: &str) -> anyhow::Result<()> {
        let healed = self.clock.ms();
        let (mut is_reported, mut looked_at) = (false, false);
        loop {
            let mut silent = self.progress.silent_since(healed);
            silent.retain(|place| self.cluster.is_used(*place));
            let took = self.clock.ms() - healed;
            if silent.is_empty() {
                self.writable_ms.push(took);
                self.status.say(&format!("all partitions accept writes {} after {after}", seconds(took)));
                return Ok(());
            }
            if self.is_interrupted() {
                return Ok(());
            }
            if took > LOOKED_AT_MS && !looked_at {
                looked_at = true;
                self.save_thread_states();
            }
            if took > WRITABLE_WITHIN_MS && !is_reported {
                is_reported = true;
                let names: Vec<String> =
                    silent.iter().map(|place| self.cluster.places.names[usize::from(*place)].to_string()).collect();
                let details = format!(
                    "{} after {after} these partitions accept no writes: {}; {}",
                    seconds(took),
                    names.join(" "),
                    self.cluster.describe_nodes()
                );
                self.report(Anomaly::new(Kind::TooSlow, details));
            }
            if took > self.given_up_after_ms() {
                self.writable_ms.push(took);
                return Ok(());
            }
            self.tick()?;
        }
    }

    /// Returns how long to wait for writes before giving up. A run with a deliberate bug waits less: a place that the
    /// bug has broken stays broken, and the next fault may make the bug show in the data.
    fn given_up_after_ms(&self) -> u32 {
        if self.has_bug { WRITABLE_WITHIN_MS } else { WRITABLE_GIVEN_UP_MS }
    }

    /// Writes down what the threads are doing while a stall lasts, because logs do not tell what a thread waits for.
    fn save_thread_states(&self) {
        let path = self.cluster.nodes.layout.keep.join(format!("threads-{}.txt", self.clock.ms()));
        if let Err(error) = std::fs::write(&path, self.cluster.nodes.threads()) {
            self.status.say(&format!("{}: {error}", path.display()));
        }
    }

    /// How long [`wait`](Self::wait) waits.
    pub fn patience(&self, deadline: Duration) -> Duration {
        if self.has_bug { deadline.min(BUG_WAITS_MAX) } else { deadline }
    }

    /// Ticks until the condition holds. Returns false at the deadline.
    pub fn wait(
        &mut self,
        deadline: Duration,
        mut condition: impl FnMut(&mut TestedCluster) -> bool,
    ) -> anyhow::Result<bool> {
        let until = std::time::Instant::now() + self.patience(deadline);
        loop {
            if condition(&mut self.cluster) {
                return Ok(true);
            }
            if std::time::Instant::now() >= until || self.is_interrupted() {
                return Ok(false);
            }
            self.tick()?;
        }
    }
}

impl std::fmt::Display for Round {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let faults: Vec<String> = self.steps.iter().map(|step| step.fault.to_string()).collect();
        f.write_str(&faults.join(", "))
    }
}
