//! Builds and sorts the findings of the doctor.

use crate::admin::{Finding, Severity};
use std::cmp::Reverse;

impl Finding {
    pub fn new(severity: Severity, problem: impl Into<String>) -> Finding {
        Finding { severity: severity.into(), problem: problem.into(), ..Finding::default() }
    }

    pub fn because(self, consequence: impl Into<String>) -> Finding {
        Finding { consequence: consequence.into(), ..self }
    }

    pub fn mend(self, remedy: impl Into<String>) -> Finding {
        Finding { remedy: remedy.into(), ..self }
    }

    /// Sets the command. Names from users must have passed `operand` or `option` of `text::quoting`.
    pub fn run(self, command: impl Into<String>) -> Finding {
        Finding { command: command.into(), ..self }
    }

    pub fn of_check(self, check: &str) -> Finding {
        Finding { check: check.into(), ..self }
    }
}

/// Puts the worst findings first, and keeps the order of the others.
pub fn sort(findings: &mut [Finding]) {
    findings.sort_by_key(|finding| Reverse(finding.severity));
}
