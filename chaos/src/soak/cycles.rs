//! Runs the checked workloads in cycles. Each cycle has new topics and a history of its own, so neither the cluster's
//! living state nor this program grows.

use super::churn::{self, Churn};
use super::measures::{Measures, SAMPLE_EVERY, process_field};
use super::rules::spoils_measures;
use crate::args::Args;
use crate::chance::Random;
use crate::checker::{self, Anomaly, Kind, Verdict};
use crate::cluster::cgroup::Cgroup;
use crate::faults::driver::Driver;
use crate::faults::plan::{self, FaultOptions};
use crate::history::History;
use crate::mode::Mode;
use crate::verify::{self, Ends};
use crate::workload::load::{self, Load};
use crate::workload::setup::Setup;
use crate::workload::topics::{TXN, Workload};
use crate::workload::transactions;
use crate::{form, summary};
use anyhow::ensure;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

const FAULTS_PER_CYCLE: Duration = Duration::from_secs(25);
const STARTS_PER_CYCLE: usize = 3;
const SAMPLES_PER_LINE: u32 = 5;
const ASK: Duration = Duration::from_secs(3);
const PROGRESS_WITHIN: Duration = Duration::from_secs(60);

struct Soak<'a> {
    driver: Driver,
    args: &'a Args,
    setup: Setup,
    workloads: &'a [Workload],
    options: &'a FaultOptions,
    chance: Random,
    /// The history of the present cycle.
    history: History,
}

pub fn run(
    mut driver: Driver,
    args: &Args,
    setup: Setup,
    workloads: &[Workload],
    options: &FaultOptions,
    chance: Random,
) -> anyhow::Result<Verdict> {
    form::create_topic(&mut driver.cluster, &churn::TOPIC)?;
    // Faults can keep a transactional worker from committing for longer than offsets last in a group without members.
    let layout = driver.cluster.nodes.layout.clone();
    driver.retry(PROGRESS_WITHIN, || {
        churn::keep_offsets(&layout, transactions::GROUP, TXN.name).map(|()| String::new())
    })?;
    let (measures, status) = (&Measures::new(&driver)?, &*driver.status.clone());
    let churn = Churn::start(&layout, setup.slowdown)?;
    let mut soak = Soak { driver, args, setup, workloads, options, chance, history: History::default() };
    let ends = std::thread::scope(|scope| {
        let (_sampling, ended) = mpsc::channel::<()>();
        scope.spawn(move || {
            for count in
                (0..u32::MAX).take_while(|_| ended.recv_timeout(SAMPLE_EVERY) == Err(RecvTimeoutError::Timeout))
            {
                measures.sample();
                if count.is_multiple_of(SAMPLES_PER_LINE) {
                    status.say(&measures.newest());
                }
            }
        });
        soak.run_cycles(&churn, measures)
    });
    let Soak { mut driver, mut history, .. } = soak;
    let judged = measures.judge(status, &mut driver.anomalies);
    drop(churn);
    let compared = ends.and_then(|ends| verify::compare_nodes(&mut driver, &mut history, &ends));
    let mut verdict = if compared.is_ok() { checker::check(&history) } else { Verdict::default() };
    verdict.anomalies.extend(kills(&driver)?);
    verdict.anomalies.append(&mut driver.anomalies);
    match compared.and(judged) {
        Err(error) if verdict.anomalies.is_empty() => return Err(error),
        Err(error) => status.print(&format!("the run could not be completed: {error:#}")),
        Ok(()) => {}
    }
    status.print("the records of the last cycle, and the faults of all cycles:");
    summary::print(&driver, &verdict);
    summary::write_files(&layout.keep, &history, &verdict)?;
    Ok(verdict)
}

impl Soak<'_> {
    /// Returns the ends of the last cycle's logs. A wrong history or a node's end makes a cycle the last one.
    fn run_cycles(&mut self, churn: &Churn, measures: &Measures) -> anyhow::Result<Ends> {
        let (until, status) = (Instant::now() + self.args.time, self.driver.status.clone());
        loop {
            let load = self.disturb()?;
            let visits = churn.visits();
            let ends = self.read_back(load)?;
            self.driver.wait(PROGRESS_WITHIN, |_| churn.stalled_since(&visits).is_empty())?;
            ensure!(!self.driver.is_interrupted(), "interrupted");
            for evidence in churn.stalled_since(&visits) {
                self.driver.report(Anomaly::new(Kind::ChurnStalled, evidence));
            }
            let Verdict { anomalies, counts } = checker::check(&self.history);
            let own = |label| process_field(std::process::id(), "status", label).unwrap_or(0);
            status.say(&format!(
                "cycle ends: {} acked, {} anomalies so far; this program has {} KiB and {} threads",
                counts.acked,
                anomalies.len() + self.driver.anomalies.len(),
                own("RssAnon:"),
                own("Threads:")
            ));
            status.say(&format!("churn: {:?}", churn.visits()));
            status.say(&format!("leased KiB: {:?}", measures.leased_kib()));
            let has_failed = self.driver.anomalies.iter().any(|anomaly| anomaly.kind != Kind::TooSlow);
            if has_failed || !anomalies.is_empty() || !kills(&self.driver)?.is_empty() {
                return Ok(ends);
            }
            for _ in 0..STARTS_PER_CYCLE {
                measures.time_start(&mut self.driver)?;
                verify::wait_in_sync(&mut self.driver)?;
            }
            if Instant::now() >= until {
                return Ok(ends);
            }
            self.recreate_topics()?;
        }
    }

    /// Starts new clients, makes faults, and heals them.
    fn disturb(&mut self) -> anyhow::Result<Load> {
        let driver = &mut self.driver;
        self.setup.progress = Arc::new(load::progress(self.workloads));
        driver.cluster.progress = self.setup.progress.clone();
        let load = Load::start(self.setup.clone(), self.args.rate, self.workloads, Mode::Single)?;
        driver.wait_for_clients()?;
        let until = Instant::now() + FAULTS_PER_CYCLE.min(self.args.time);
        while Instant::now() < until {
            let mut round = plan::round(&mut self.chance, self.options);
            round.steps.retain(|step| !spoils_measures(&step.fault));
            driver.round(&round)?;
            ensure!(!driver.is_interrupted(), "interrupted");
        }
        verify::heal(driver, &load)?;
        Ok(load)
    }

    fn read_back(&mut self, mut load: Load) -> anyhow::Result<Ends> {
        let ends = verify::stop_clients(&mut self.driver, &mut load, &mut self.history)?;
        verify::read_compacted_tables(&mut self.driver, &load.setup, &mut self.history, &ends)?;
        // A worker that outlived its cycle would take records of the next one, and tell nobody.
        let have_ended =
            self.driver.wait(PROGRESS_WITHIN, |_| load.queue.iter().all(|queue| queue.have_workers_ended()))?;
        ensure!(have_ended, "the queue's workers did not end");
        Ok(ends)
    }

    /// The groups lose their offsets with the topics, so the next clients begin at offset 0.
    fn recreate_topics(&mut self) -> anyhow::Result<()> {
        for topic in &self.setup.places.topics {
            let is_gone = self.driver.wait(PROGRESS_WITHIN, |cluster| cluster.admin.delete(1, topic.name, ASK))?;
            ensure!(is_gone, "cannot delete the topic {}", topic.name);
        }
        form::create_topics(&mut self.driver.cluster)
    }
}

/// Asks the kernel, because a kill by the limit may coincide with a kill by a fault.
fn kills(driver: &Driver) -> anyhow::Result<Vec<Anomaly>> {
    let (layout, mut anomalies) = (&driver.cluster.nodes.layout, Vec::new());
    for node in layout.ids() {
        if let kills @ 1.. = Cgroup::of(layout, node)?.kills()? {
            anomalies.push(Anomaly::new(Kind::NodeEnded, format!("the memory limit killed node {node} {kills} times")));
        }
    }
    Ok(anomalies)
}
