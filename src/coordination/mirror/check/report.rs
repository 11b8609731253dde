//! The result of a check.

use crate::sync::error::SyncError;
use highwater_text::words::{first_listed, plural};
use std::collections::BTreeSet;

/// The most kinds of findings. The first error is always listed.
const FINDINGS_MAX: usize = 200;
const NAMED_MAX: usize = 20;

#[derive(Clone, Debug, Default)]
pub struct Report {
    pub source_cluster_id: String,
    pub topics: Vec<String>,
    pub groups: Vec<String>,
    pub findings: Vec<Finding>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    Note,
    Warning,
    /// The link cannot be created.
    Error,
}

/// One problem, with all topics, groups or users that have it.
#[derive(Clone, Debug)]
pub struct Finding {
    pub severity: Severity,
    noun: &'static str,
    names: BTreeSet<String>,
    pub problem: String,
    pub remedy: String,
}

impl Finding {
    /// Returns for example "source", "topic orders" or "topics a, b and 30 more".
    pub fn subject(&self) -> String {
        match self.names.len() {
            0 => self.noun.to_string(),
            count => format!("{} {}", plural(count, self.noun), first_listed(&self.names, NAMED_MAX)),
        }
    }
}

impl Report {
    pub fn has_errors(&self) -> bool {
        self.findings.iter().any(|finding| finding.severity == Severity::Error)
    }

    /// `name` is empty for a subject that has none.
    pub fn add(
        &mut self,
        severity: Severity,
        noun: &'static str,
        name: &str,
        problem: impl Into<String>,
        remedy: &str,
    ) {
        let (problem, name) = (problem.into(), Some(name.to_string()).filter(|name| !name.is_empty()));
        if let Some(same) = self
            .findings
            .iter_mut()
            .find(|other| (other.noun, &other.problem, other.remedy.as_str()) == (noun, &problem, remedy))
        {
            same.names.extend(name);
        } else if self.findings.len() < FINDINGS_MAX || (severity == Severity::Error && !self.has_errors()) {
            self.findings.push(Finding {
                severity,
                noun,
                names: name.into_iter().collect(),
                problem,
                remedy: remedy.into(),
            });
        }
    }

    /// Adds a failed request. A denial is an error, and the link retries after any other failure.
    pub(super) fn failure(&mut self, noun: &'static str, name: &str, error: &SyncError, permission: &str) {
        if error.is_denial() {
            let remedy = format!("At the source, allow the link's principal {permission}.");
            self.add(Severity::Error, noun, name, "The link lacks a permission.", &remedy);
        } else {
            let remedy = "The link keeps trying. If the failure stays, check the source's brokers and addresses.";
            self.add(Severity::Warning, noun, name, error.to_string(), remedy);
        }
    }
}
