//! Judges the facts that a node reports about one of its directories.

use crate::admin::{DirectoryFacts, LogFolderState};

/// No other copy is stopped or dropped in favour of a disk whose canary has waited this long, although it has not failed.
const MAY_HANG_AFTER_MS: u64 = 4_000;

impl DirectoryFacts {
    pub fn refuses_records(&self) -> bool {
        matches!(self.state(), LogFolderState::Full | LogFolderState::Offline) || !self.canary_failure.is_empty()
    }

    pub fn may_hang(&self) -> bool {
        self.canary_ms >= Some(MAY_HANG_AFTER_MS)
    }

    /// Tells whether replicas that count as in sync may be lost here.
    pub fn is_failing(&self) -> bool {
        match self.state() {
            LogFolderState::Offline => false,
            // A full disk keeps its records, and dropping replicas is a way to make room.
            LogFolderState::Full => self.may_hang(),
            _ => self.may_hang() || self.refuses_records(),
        }
    }
}
