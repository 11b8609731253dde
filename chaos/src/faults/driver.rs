//! Runs rounds of faults, and restarts nodes that end by themselves. After each round it waits until every place
//! takes writes again.

use super::inject::{Begun, TestedCluster};
use super::kind::Kind as FaultKind;
use super::plan::{Fault, Round, Step};
use super::table::Row;
use crate::checker::{Anomaly, Kind};
use crate::clock::{Clock, seconds};
use crate::cluster::layout::{NodeId, Site};
use crate::history::Place;
use crate::status::Status;
use crate::workload::topics::{QUEUE, TXN};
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
/// A mirror must have caught up this soon after its source takes writes again.
const MIRRORED_WITHIN: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_millis(500);
const COMMITS_BETWEEN_ROUNDS: u64 = 3;
const COMMITS_WAIT_MAX: Duration = Duration::from_secs(5);
/// The workers must have finished this many records this soon after all partitions accept writes again.
const CONFIRMED_BETWEEN_ROUNDS: u64 = 30;
const CONFIRMED_WITHIN: Duration = Duration::from_secs(30);
/// The views of health must tell the truth about a fault within this time.
const VIEWS_WITHIN_MS: u32 = 40_000;
/// Clients can use a partition if it has acked a record that was sent within this time.
const JUST_SENT_MS: u32 = 2_000;
const TICK: Duration = Duration::from_millis(20);
/// A node that ended is restarted after this time, as a supervisor would do.
const RESTART_AFTER_MS: u32 = 1_000;
/// The most ends of nodes that are reported. The same node ending again and again tells nothing new.
const ENDS_TOLD_MAX: usize = 5;

pub struct Driver {
    pub cluster: TestedCluster,
    /// The cluster that mirrors `cluster`, until it is promoted.
    pub mirror: Option<TestedCluster>,
    pub status: Arc<Status>,
    pub clock: Clock,
    /// Set by Ctrl-C.
    pub interrupted: Arc<AtomicBool>,
    pub anomalies: Vec<Anomaly>,
    /// After each round, the time until every place took writes.
    pub writable_ms: Vec<u32>,
    /// After each round, the further time until the mirror had caught up.
    pub mirrored_ms: Vec<u32>,
    /// The kind of each fault that was made, without those that were left out.
    pub made: Vec<FaultKind>,
    /// The table of faults and views, if the run makes one.
    pub table: Option<Vec<Row>>,
    has_bug: bool,
    restarts: Vec<(u32, Site, NodeId)>,
    ends: usize,
}

impl Driver {
    pub fn new(
        cluster: TestedCluster,
        mirror: Option<TestedCluster>,
        status: Arc<Status>,
        clock: Clock,
        interrupted: Arc<AtomicBool>,
        has_bug: bool,
    ) -> Driver {
        let (anomalies, writable_ms, restarts) = (Vec::new(), Vec::new(), Vec::new());
        Driver {
            cluster,
            mirror,
            status,
            clock,
            interrupted,
            anomalies,
            writable_ms,
            mirrored_ms: Vec::new(),
            made: Vec::new(),
            table: None,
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

    /// Waits until new clients work, because something must be written before the first fault.
    pub fn wait_for_clients(&mut self) -> anyhow::Result<()> {
        self.wait_writable("the beginning")?;
        self.wait_for_workers("the beginning")?;
        self.wait_for_commits()
    }

    pub fn round(&mut self, round: &Round) -> anyhow::Result<()> {
        let start = self.clock.ms();
        let mut waiting: Vec<_> = round.steps.iter().collect();
        let mut held: Vec<(u32, &Step)> = Vec::new();
        while (!waiting.is_empty() || !held.is_empty()) && !self.is_interrupted() {
            let due = |at: u32| self.clock.ms() >= at;
            if let Some(at) = waiting.iter().position(|step| due(start + step.begin_ms)) {
                let step = waiting.remove(at);
                if self.begin(step)? {
                    held.push((self.clock.ms() + step.hold_ms, step));
                }
            } else if let Some(at) = held.iter().position(|(until, _)| due(*until)) {
                let (_, step) = held.remove(at);
                self.check_views(Some(&step.fault))?;
                self.end(step)?;
            }
            self.tick()?;
        }
        if round.steps.is_empty() {
            return Ok(());
        }
        for site in self.sites() {
            let complaint = self.cluster_of(*site).undo_operator();
            self.complain(*site, complaint);
        }
        self.wait_writable(&round.to_string())?;
        self.wait_for_mirror(round)?;
        self.wait_for_workers(&round.to_string())?;
        self.wait_for_commits()
    }

    /// Holds a fault until its row of the table is as expected.
    pub fn check_views(&mut self, fault: Option<&Fault>) -> anyhow::Result<()> {
        let until_ms = self.clock.ms() + VIEWS_WITHIN_MS;
        while let Some(table) = &mut self.table {
            let is_of_link = fault.is_some_and(|fault| fault.kind() == FaultKind::CutLink);
            let viewed = self.mirror.as_ref().filter(|_| is_of_link).unwrap_or(&self.cluster);
            let row = Row::observe(fault, &self.cluster, viewed, self.clock.ms().saturating_sub(JUST_SENT_MS));
            let evidence = (!row.is_as_expected()).then(|| format!("{}: {}", row.line(), row.views.problems));
            if evidence.is_none() || self.clock.ms() > until_ms {
                table.push(row);
                evidence.into_iter().for_each(|evidence| self.report(Anomaly::new(Kind::WrongVerdict, evidence)));
                break;
            }
            self.wait(RETRY_PAUSE, |_| false)?;
        }
        Ok(())
    }

    /// Waits until the queue's workers get confirmations again, so that the next fault meets some.
    pub fn wait_for_workers(&mut self, after: &str) -> anyhow::Result<()> {
        if self.cluster.places.of_topic(QUEUE.name).is_empty() {
            return Ok(());
        }
        let progress = self.cluster.progress.clone();
        let wanted = progress.confirmed.load(Ordering::Relaxed) + CONFIRMED_BETWEEN_ROUNDS;
        let goes_on = self.wait(CONFIRMED_WITHIN, |_| progress.confirmed.load(Ordering::Relaxed) >= wanted)?;
        if !goes_on && !self.is_interrupted() {
            let evidence =
                format!("{:?} after {after} the queue's workers stand still", self.patience(CONFIRMED_WITHIN));
            self.report(Anomaly::new(Kind::TooSlow, evidence));
        }
        Ok(())
    }

    /// Lets transactions get going again, so that the next fault meets some. They recover later than plain writes.
    pub fn wait_for_commits(&mut self) -> anyhow::Result<()> {
        if self.cluster.places.of_topic(TXN.name).is_empty() {
            return Ok(());
        }
        let progress = self.cluster.progress.clone();
        let wanted = progress.commits.load(Ordering::Relaxed) + COMMITS_BETWEEN_ROUNDS;
        self.wait(COMMITS_WAIT_MAX, |_| progress.commits.load(Ordering::Relaxed) >= wanted).map(drop)
    }

    /// Waits until the mirror's reader has all records that a reader of the source has now.
    fn wait_for_mirror(&mut self, after: &Round) -> anyhow::Result<()> {
        let Some(mirror) = &self.mirror else { return Ok(()) };
        let (progress, cli, began_ms) = (mirror.progress.clone(), mirror.cli.clone(), self.clock.ms());
        let mut wanted = self.cluster.progress.reached(0);
        wanted.retain(|place, _| progress.reached(0).contains_key(place));
        if self.wait(MIRRORED_WITHIN, |_| progress.behind(&wanted).is_empty())? {
            self.mirrored_ms.push(self.clock.ms() - began_ms);
        } else if !self.is_interrupted() {
            let name = |(_, place, at): (usize, Place, u64)| {
                format!("{} at {at} of {}", self.cluster.places.names[usize::from(place)], wanted[&place])
            };
            let behind: Vec<String> = progress.behind(&wanted).into_iter().map(name).collect();
            let (waited, behind, status) = (self.patience(MIRRORED_WITHIN), behind.join(", "), cli.mirror_status());
            let evidence = format!("{waited:?} after {after} the mirror's reader is behind: {behind}\n{status}");
            self.report(Anomaly::new(Kind::TooSlow, evidence));
        }
        Ok(())
    }

    /// Returns the cluster of a site. A promoted mirror is the main cluster.
    fn cluster_of(&mut self, site: Site) -> &mut TestedCluster {
        self.mirror.as_mut().filter(|_| site == Site::Mirror).unwrap_or(&mut self.cluster)
    }

    pub fn sites(&self) -> &'static [Site] {
        if self.mirror.is_some() { &[Site::Main, Site::Mirror] } else { &[Site::Main] }
    }

    /// Heals all faults in all clusters.
    pub fn heal(&mut self) -> anyhow::Result<()> {
        for site in self.sites() {
            let complaint = self.cluster_of(*site).heal()?;
            self.complain(*site, complaint);
        }
        Ok(())
    }

    fn begin(&mut self, step: &Step) -> anyhow::Result<bool> {
        self.status.begin(&step.to_string());
        match self.cluster_of(step.site).begin(&step.fault)? {
            Begun::Done(details) => {
                self.made.push(step.fault.kind());
                if !details.is_empty() {
                    self.status.say(&format!("{step}: {details}"));
                }
            }
            Begun::LeftOut(why) => {
                self.status.say(&format!("{step} is left out: {why}"));
                self.status.end(&step.to_string());
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn end(&mut self, step: &Step) -> anyhow::Result<()> {
        let complaint = self.cluster_of(step.site).end(&step.fault)?;
        self.complain(step.site, complaint);
        self.status.end(&step.to_string());
        Ok(())
    }

    fn complain(&mut self, site: Site, complaint: Option<String>) {
        if let Some(complaint) = complaint {
            self.report(Anomaly::new(Kind::TooSlow, format!("{}{complaint}", site.prefix())));
        }
    }

    pub fn report(&mut self, anomaly: Anomaly) {
        self.status.say(&format!("{}: {}", anomaly.kind.name(), anomaly.evidence));
        self.anomalies.push(anomaly);
    }

    /// Restarts nodes that have ended by themselves.
    pub fn tick(&mut self) -> anyhow::Result<()> {
        for site in self.sites() {
            self.note_ended_nodes(*site);
        }
        let now = self.clock.ms();
        while let Some(at) = self.restarts.iter().position(|(at, ..)| *at <= now) {
            let (_, site, node) = self.restarts.remove(at);
            self.cluster_of(site).nodes.start_node(node)?;
        }
        std::thread::sleep(TICK);
        Ok(())
    }

    fn note_ended_nodes(&mut self, site: Site) {
        for (node, details) in self.cluster_of(site).nodes.ended() {
            if self.cluster_of(site).has_failing_disk(node) {
                self.status.say(&format!("{}node {node} has ended, as it must when its disk fails", site.prefix()));
                continue;
            }
            let now = self.clock.ms();
            self.restarts.push((now + RESTART_AFTER_MS, site, node));
            self.ends += 1;
            if self.ends <= ENDS_TOLD_MAX {
                let during = self.status.faults();
                let during = if during.is_empty() { "no fault".to_string() } else { during };
                self.report(Anomaly::new(Kind::NodeEnded, format!("at {} during {during}: {details}", seconds(now))));
            }
        }
    }

    /// Waits, after everything was healed, until each place has acked a record that was sent since.
    pub fn wait_writable(&mut self, after: &str) -> anyhow::Result<()> {
        let healed = self.clock.ms();
        let (mut is_reported, mut looked_at) = (false, false);
        loop {
            let mut silent = self.cluster.progress.silent_since(healed);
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

    /// Runs an operator's command until it succeeds. At the deadline, returns its last error.
    pub fn retry(
        &mut self,
        deadline: Duration,
        command: impl Fn() -> anyhow::Result<String>,
    ) -> anyhow::Result<String> {
        let (status, mut outcome) = (self.status.clone(), Ok(String::new()));
        self.wait(deadline, |_| {
            outcome = command();
            if let Err(error) = &outcome {
                status.say(&format!("{error:#}"));
                std::thread::sleep(RETRY_PAUSE);
            }
            outcome.is_ok()
        })?;
        outcome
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
        let faults: Vec<String> = self.steps.iter().map(Step::to_string).collect();
        f.write_str(&faults.join(", "))
    }
}
