//! Prints the report of one run, and the sum of many.

use crate::branches;
use crate::plan::Plan;
use crate::plan::shape::Roles;
use crate::report::{Failure, Report};
use std::collections::{BTreeMap, BTreeSet};

pub(super) fn plan(plan: &Plan) {
    let brokers = plan.shape.nodes.iter().filter(|roles| **roles != Roles::Controller).count();
    let (nodes, voters, faults) =
        (plan.shape.nodes.len(), plan.shape.voters(), plan.faults.len() + plan.lasting.iter().len());
    println!(
        "seed {}: {nodes} nodes (brokers: {brokers}, voters: {voters}), {faults} faults in {} s",
        plan.seed, plan.seconds
    );
    println!("workloads: {}", plan.workloads.join(", "));
    plan.bug.iter().for_each(|bug| println!("deliberate bug: {bug}"));
}

/// Prints only what is the same each time, so that two runs of a seed print the same bytes.
pub(super) fn report(plan: &Plan, report: &Report, has_told_story: bool) {
    if let Some(failure) = report.failure.as_ref().filter(|failure| !has_told_story && !failure.story.is_empty()) {
        println!("the last events:\n{}", failure.story.join("\n"));
    }
    if let Some(Failure { invariant, evidence, .. }) = report.failure.as_ref().filter(|_| report.hash == 0) {
        return println!("FAILED without a report, with seed {}: {invariant}\n  {evidence}", plan.seed);
    }
    println!("faults: {}", list(&report.faults));
    if !report.left_out.is_empty() {
        println!("left out: {}", list(&report.left_out));
    }
    println!("checked: {}", list(&report.work));
    println!("excused: {}", list(&report.excuses));
    println!("rare branches: {}", list(&report.branches));
    match &report.failure {
        None => println!("passed, after {:.1} simulated seconds", report.simulated_ms as f64 / 1_000.0),
        Some(Failure { invariant, evidence, .. }) => {
            println!(
                "FAILED at {:.3} s with seed {}: {invariant}\n  {evidence}",
                report.simulated_ms as f64 / 1_000.0,
                plan.seed
            );
        }
    }
    println!("hash {:016x}", report.hash);
}

/// Returns the invariant and the beginning of the evidence.
pub(super) fn one_line(failure: &Failure) -> String {
    let evidence = failure.evidence.lines().take(2).collect::<Vec<_>>().join(" ");
    format!("{}: {}", failure.invariant, String::from_iter(evidence.chars().take(300)))
}

fn list(counts: &BTreeMap<String, u64>) -> String {
    let items = Vec::from_iter(counts.iter().map(|(name, count)| format!("{name} {count}")));
    if items.is_empty() { "none".to_string() } else { items.join(", ") }
}

#[derive(Default)]
pub(super) struct Totals {
    pub runs: usize,
    pub failed: usize,
    pub is_interrupted: bool,
    /// Its `branches` count the runs that reached each branch.
    sum: Report,
    /// The runs that used each excuse.
    excused_runs: BTreeMap<String, u64>,
}

impl Totals {
    pub(super) fn add(&mut self, report: &Report) {
        self.runs += 1;
        self.failed += usize::from(report.failure.is_some());
        self.sum.simulated_ms += report.simulated_ms;
        self.sum.cpu_ms += report.cpu_ms;
        let Report { faults, work, excuses, .. } = &mut self.sum;
        for (sum, counts) in [(faults, &report.faults), (work, &report.work), (excuses, &report.excuses)] {
            counts.iter().for_each(|(name, count)| *sum.entry(name.clone()).or_default() += count);
        }
        report.branches.keys().for_each(|name| *self.sum.branches.entry(name.clone()).or_default() += 1);
        report.excuses.keys().for_each(|name| *self.excused_runs.entry(name.clone()).or_default() += 1);
    }

    /// Returns the kinds of faults and the branches that the plan names, and that no run has played or reached.
    pub(super) fn missed(&self, plan: &Plan) -> BTreeSet<String> {
        let kinds = plan.faults.iter().chain(&plan.lasting).map(|fault| fault.kind.to_string());
        let branches = plan.reaches.iter().filter(|name| !self.sum.branches.contains_key(*name));
        kinds.filter(|kind| !self.sum.faults.contains_key(kind)).chain(branches.cloned()).collect()
    }

    pub(super) fn have_passed(&self) -> bool {
        self.failed == 0 && self.runs > 0 && !self.is_interrupted
    }

    /// Prints the sums over all runs.
    pub(super) fn print_counts(&self) {
        let Report { faults, work, excuses, branches: reached, .. } = &self.sum;
        println!("faults: {}\nchecked: {}", list(faults), list(work));
        println!("excused: {}\nruns that used each excuse: {}", list(excuses), list(&self.excused_runs));
        println!("runs that reached each rare branch: {}", list(reached));
        let missed = Vec::from_iter(branches::names().filter(|name| !reached.contains_key(*name)));
        println!("branches that no run reached: {}", if missed.is_empty() { "none".into() } else { missed.join(", ") });
    }

    pub(super) fn print_summary(&self) {
        let (simulated, cpu) = (self.sum.simulated_ms as f64 / 1_000.0, self.sum.cpu_ms.max(1) as f64 / 1_000.0);
        let faults = self.sum.faults.values().sum::<u64>();
        println!(
            "{} runs, {} failed: {faults} faults and {simulated:.0} simulated seconds in {cpu:.0} s of CPU time \
             ({:.1} faults and {:.0} simulated seconds for each)",
            self.runs,
            self.failed,
            faults as f64 / cpu,
            simulated / cpu
        );
    }
}
