//! The end of a run: its report, which goes to the process that started it.

use crate::machine::{self, seam, trace};
use chaos_checker::checker::{self, Counts};
use chaos_checker::history::History;
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Display;

/// The lines of the story that a failure tells.
const STORY_LINES: usize = 60;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Report {
    pub failure: Option<Failure>,
    pub hash: u64,
    pub simulated_ms: u64,
    pub cpu_ms: u64,
    /// The faults that were played, by kind.
    pub faults: BTreeMap<String, u64>,
    /// The faults that had nothing to hit, or would have taken the last copy of some data.
    pub left_out: BTreeMap<String, u64>,
    /// The work of the clients, such as acknowledged records.
    pub work: BTreeMap<String, u64>,
    pub branches: BTreeMap<String, u64>,
    /// How often a check let something pass, by the reason.
    pub excuses: BTreeMap<String, u64>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Failure {
    pub invariant: String,
    pub evidence: String,
    pub story: Vec<String>,
}

thread_local! {
    static REPORT: RefCell<Report> = RefCell::default();
}

pub fn count_fault(kind: impl Display) {
    REPORT.with_borrow_mut(|report| *report.faults.entry(kind.to_string()).or_default() += 1);
}

pub fn count_left_out(kind: impl Display) {
    REPORT.with_borrow_mut(|report| *report.left_out.entry(kind.to_string()).or_default() += 1);
}

/// Adds to a figure of the report, such as "records acknowledged". The figures show that a run has checked something.
pub fn count(work: &str, amount: usize) {
    REPORT.with_borrow_mut(|report| *report.work.entry(work.to_string()).or_default() += amount as u64);
}

/// Counts that a check lets something pass which would otherwise fail the run. `reason` is a short, fixed name.
pub fn excuse(reason: &str) {
    REPORT.with_borrow_mut(|report| *report.excuses.entry(reason.to_string()).or_default() += 1);
}

/// Ends the run as failed. `invariant` is a short, fixed name; a shrunk plan must fail with the same one.
pub fn fail(invariant: &str, evidence: impl Display) -> ! {
    let (invariant, evidence) = (invariant.to_string(), evidence.to_string());
    end(Some(Failure { invariant, evidence, story: trace::story(STORY_LINES) }))
}

/// Fails at the first anomaly of a history.
pub fn judge(history: &History) -> Counts {
    let verdict = checker::check(history);
    match verdict.anomalies.first() {
        Some(anomaly) => fail(anomaly.kind.name(), &anomaly.evidence),
        None => verdict.counts,
    }
}

/// Writes the report as the last line of standard error, and ends the process.
pub fn end(failure: Option<Failure>) -> ! {
    let cpu = machine::cpu_time();
    let report = Report {
        failure,
        hash: trace::hash(),
        simulated_ms: machine::now_ms().into(),
        cpu_ms: cpu.as_millis() as u64,
        branches: seam::reached().into_iter().map(|(name, count)| (name.to_string(), count)).collect(),
        ..REPORT.take()
    };
    eprintln!("\n{}", serde_json::to_string(&report).expect("a report has only texts and numbers"));
    machine::exit()
}
