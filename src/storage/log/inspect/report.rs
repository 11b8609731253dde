//! The result of a check: good, or what is wrong, where, and what to do.

use super::entries::Entry;
use highwater_ids::Offset;
use std::path::PathBuf;

/// Problems of one file that are listed. The rest is counted.
const PROBLEMS_MAX: usize = 20;

/// The result for one file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FileReport {
    pub path: PathBuf,
    /// What the check has found out about the file, such as the number of its batches.
    pub facts: Entry,
    /// Nothing is wrong if this is empty.
    pub problems: Vec<Problem>,
    /// Number of further problems.
    pub more_problems: u64,
    /// The reason why the file was not checked.
    pub unchecked: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// Where in the file, in bytes.
    pub position: Option<u64>,
    /// The offset of the first record that is concerned.
    pub offset: Option<Offset>,
    pub reason: String,
    pub remedy: &'static str,
}

impl FileReport {
    pub(crate) fn new(path: PathBuf) -> FileReport {
        FileReport { path, ..FileReport::default() }
    }

    pub fn is_good(&self) -> bool {
        self.problems.is_empty()
    }

    pub(crate) fn add(&mut self, problem: Problem) {
        if self.problems.len() < PROBLEMS_MAX {
            self.problems.push(problem);
        } else {
            self.more_problems += 1;
        }
    }
}

pub(super) const REPAIR: &str = "if another replica is in sync, the node repairs the records from it; \
     see docs/operate/damaged-partitions.md, and test this disk";
pub(super) const COPY_AGAIN: &str = "if another replica is in sync, stop the node, move the partition's folder away \
     and start the node: it copies the partition again";
pub(super) const REMOVE_INDEXES: &str =
    "stop the node, remove the segment's .index and .timeindex, and start the node: it makes them again";
pub(super) const NOTHING: &str = "nothing: the node does without this file, and writes it again";
pub(super) const CHECK_DISK: &str = "check the path, its owner and the disk";
pub(super) const LOST_WRITES: &str = "test this disk; a start replays the intact entries, and replicas that may have \
     lost records catch up from others";
