//! Collects the problems of a configuration, so that a user sees all of them at once.

use super::definition::ConfigError;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// The node does not start.
    Error,
    /// A setting does less than it seems to.
    Warning,
    /// The node chose something that no setting names.
    Note,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings(Vec<(Severity, String)>);

impl Findings {
    pub fn error(&mut self, text: impl ToString) {
        self.add(Severity::Error, text.to_string());
    }

    pub fn warn(&mut self, text: impl ToString) {
        self.add(Severity::Warning, text.to_string());
    }

    pub(crate) fn note(&mut self, text: impl ToString) {
        self.add(Severity::Note, text.to_string());
    }

    /// Returns the value, or records the error.
    pub fn keep<T>(&mut self, result: Result<T, ConfigError>) -> Option<T> {
        result.map_err(|error| self.error(error)).ok()
    }

    /// Returns the texts of one severity, in the order in which they were found.
    pub fn of(&self, severity: Severity) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |(found, _)| *found == severity).map(|(_, text)| text.as_str())
    }

    pub fn has_errors(&self) -> bool {
        self.of(Severity::Error).next().is_some()
    }

    fn add(&mut self, severity: Severity, text: String) {
        let finding = (severity, text);
        if !self.0.contains(&finding) {
            self.0.push(finding);
        }
    }
}
