//! The one verdict on a cluster's health. The console, the commands, the probe and the metrics only show it.

use crate::admin::{FindProblemsResponse, Severity, Verdict};
use crate::finding;

impl Verdict {
    pub fn name(self) -> &'static str {
        match self {
            Verdict::Healthy => "healthy",
            Verdict::Degraded => "degraded",
            Verdict::Critical => "critical",
            Verdict::Unknown | Verdict::Unspecified => "unknown",
        }
    }
}

impl FindProblemsResponse {
    /// Sorts the findings, and derives the verdict from them.
    pub fn conclude(&mut self) {
        finding::sort(&mut self.findings);
        let knows_nothing = self.incomplete_checks.len() == self.checks.len();
        self.set_verdict(match self.findings.first().map(|worst| worst.severity()) {
            Some(Severity::Critical) => Verdict::Critical,
            _ if knows_nothing || self.has_silent_leader => Verdict::Unknown,
            Some(Severity::Warning) => Verdict::Degraded,
            _ if self.incomplete_checks.is_empty() => Verdict::Healthy,
            _ => Verdict::Unknown,
        });
    }

    /// Returns the worst problem, unless the cluster is healthy.
    pub fn reason(&self) -> Option<&str> {
        self.findings.first().filter(|worst| worst.severity() > Severity::Note).map(|worst| worst.problem.as_str())
    }

    /// Returns the severity of a check's worst finding.
    pub fn severity_of(&self, check: &str) -> Option<Severity> {
        self.findings.iter().filter(|finding| finding.check == check).map(|finding| finding.severity()).max()
    }
}
